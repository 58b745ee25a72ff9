"""use_client.py SOCKET RELEASE_FILE: uses the generated client, and prints the result and output of job hello."""
import datetime
import importlib
import inspect
import io
import pathlib
import pkgutil
import sys
import time

import httpx
from saltpeter_client import Client
from saltpeter_client.api import default
from saltpeter_client.api.default import (
    get_jobs,
    get_runs_run,
    get_runs_run_machines_machine_output,
    get_snapshot,
    post_exec,
    post_jobs_job_runs,
    put_snapshot,
)
from saltpeter_client.models import ExecBody, Problem, Restored, StartBody
from saltpeter_client.types import File

client = Client("http://localhost", timeout=180, httpx_args={"transport": httpx.HTTPTransport(uds=sys.argv[1])})


def wait_for(route, is_done, *args):
    """Long-polls a route until is_done accepts its answer, and returns the response."""
    response = route.sync_detailed(*args, client=client)
    deadline = time.monotonic() + 180  # only ends a test that hangs
    while not is_done(response.parsed):
        assert time.monotonic() < deadline, f"still waiting: {response}"
        polled = route.sync_detailed(*args, client=client, wait="30s", if_none_match=response.headers["ETag"])
        assert polled.status_code in (200, 304), polled
        if polled.status_code == 200:
            response = polled
    return response


def wait_for_end(run):
    return wait_for(get_runs_run, lambda r: r.ended is not None, run.id).parsed


def call_every_read_route(path_values):
    """Checks that the client can decode what each route answers."""
    queries = {"get_events": {"follow": False}, "get_search": {"q": "disk"}}
    for name in (m.name for m in pkgutil.iter_modules(default.__path__) if m.name.startswith("get_")):
        call = importlib.import_module(f"{default.__name__}.{name}").sync_detailed
        path = [p.name for p in inspect.signature(call).parameters.values() if p.kind != p.KEYWORD_ONLY]
        values = path_values | {"scope": "machine" if "name" in path else "all"}
        response = call(*(values[p] for p in path), client=client, **queries.get(name, {}))
        assert response.status_code == 200, f"{name}: {response}"


wait_for(get_jobs, lambda page: len(page.items) == 2)
run = post_jobs_job_runs.sync("hello", client=client, body=StartBody(), idempotency_key="first")
running = wait_for(get_runs_run, lambda r: "started" in r.counts, run.id)
unchanged = get_runs_run.sync_detailed(run.id, client=client, wait="10ms", if_none_match=running.headers["ETag"])
assert unchanged.status_code == 304, unchanged
pathlib.Path(sys.argv[2]).touch()
run = wait_for_end(run)
output = get_runs_run_machines_machine_output.sync(run.id, "m1", client=client)
print(f"{run.state}: {output.data}", end="")

assert isinstance(get_runs_run.sync("none", client=client), Problem)
command = wait_for_end(post_exec.sync(client=client, body=ExecBody(command="pwd", targets=["m*"], cwd="/")))
assert command.exec_.cwd == "/", command
failed = wait_for_end(post_jobs_job_runs.sync("broken", client=client, body=StartBody()))
tomorrow = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)
planned = post_jobs_job_runs.sync("broken", client=client, body=StartBody(at=tomorrow)).planned_start
call_every_read_route({"job": "broken", "run": failed.id, "machine": "m1", "name": "m1", "id": planned.id})

backup = File(payload=io.BytesIO(get_snapshot.sync_detailed(client=client).content))
restored = put_snapshot.sync(client=client, body=backup, dry_run=True)
assert isinstance(restored, Restored), restored
