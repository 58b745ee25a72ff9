"""Drives Salt's real scheduler through simulated time. Run it with Salt's Python and a scratch directory.

It reads one JSON request per line, and prints one JSON response per line. Times are Unix seconds. See the type
"request" in salt_test.go.
"""
import contextlib
import copy
import datetime
import functools
import json
import logging
import random
import sys
import types

import dateutil.parser
import salt.modules.test
import salt.utils.minion
import salt.utils.schedule
import salt.utils.yaml

EPOCH = datetime.datetime(1970, 1, 1)

# A minion evaluates its schedule once a second, never exactly on the full second.
TICK_FRACTION = 0.5

# The longest simulated time between two evaluations, in seconds.
MAX_STEP = 12 * 3600


class Functions(dict):
    """Stands in for Salt's module loader."""

    pack = {"__context__": {}}


@functools.lru_cache(maxsize=None)
def parse_date(text, midnight):
    return dateutil.parser.parse(text, default=midnight)


class Minion:
    """A Salt scheduler with one entry under test, a simulated wall clock and a fixed choice of splay."""

    def __init__(self, request):
        self.request = request
        self.schedule = salt.utils.yaml.safe_load(request["pillar"])["schedule"]
        self.entry = self.schedule[request["name"]]
        for key in request.get("remove", []):
            self.entry.pop(key, None)
            self.schedule.pop(key, None)
        self.entry.update(request.get("set", {}))
        self.now = 0
        self.starts = []
        self.parsed_times = set()
        self.parsed_on = None
        opts = {
            "__role": "simulation",
            "id": "minion",
            "cachedir": sys.argv[1],
            "loop_interval": 1,
            "pillar": {"schedule": self.schedule},
            "run_schedule_jobs_in_background": False,
        }
        self.functions = Functions()
        self.scheduler = salt.utils.schedule.Schedule(
            opts, self.functions, returners={}, utils={"unused": None}, new_instance=True
        )
        # No simulated start is still running, so Salt needn't read its directory of processes each time.
        salt.utils.minion.running = lambda _: []
        # Without this, dateutil would complete "5:00pm" with the real date.
        salt.utils.schedule.dateutil_parser = types.SimpleNamespace(parse=self.parse)
        salt.utils.schedule.random = types.SimpleNamespace(randint=self.choose_splay)

    def parse(self, text):
        parsed = parse_date(text, self.midnight())
        self.parsed_times.add(parsed)
        return parsed

    def choose_splay(self, low, high):
        """Returns the shortest delay, or the last second before the longest, which is the last that a job can have."""
        random.randint(low, high)  # fails on invalid bounds, as under Salt
        return max(low, high - 1) if self.request.get("latest") else low

    def wall_clock(self):
        zone = self.request["zone"]
        offset = zone["before"] if self.now < zone["change"] else zone["after"]
        return EPOCH + datetime.timedelta(seconds=self.now + offset + TICK_FRACTION)

    def midnight(self):
        return self.wall_clock().replace(hour=0, minute=0, second=0, microsecond=0)

    def record_start(self, _multiprocessing, _function, entry, _jid):
        if entry is self.entry:
            self.starts.append(self.now)

    def evaluate(self):
        """Evaluates the schedule, and reports whether Salt started the entry."""
        count = len(self.starts)
        self.scheduler.handle_func = self.record_start
        try:
            self.scheduler.eval(now=self.wall_clock())
        except Exception:  # a minion logs the exception and evaluates again a second later
            pass
        return len(self.starts) > count

    def progress(self):
        """Returns what Salt remembers about the entry from one evaluation to the next."""
        return [self.entry.get(key) for key in ("_next_fire_time", "_splay", "_run", "_run_on_start", "_last_run")]

    def next_event(self):
        """Returns the next second at which an idle scheduler can act, so that the time until then can be skipped.

        That is midnight, the clock change, a time that the entry refers to, or the second after one of these.
        """
        zone = self.request["zone"]
        if self.parsed_on != self.midnight():
            self.parse_limits()
        wall_times = [self.parsed_on + datetime.timedelta(days=1), *self.parsed_times]
        wall_times += [self.entry.get("_next_fire_time"), self.entry.get("_splay")]
        offset = zone["before"] if self.now < zone["change"] else zone["after"]
        events = [int((at - EPOCH).total_seconds()) - offset for at in wall_times if at] + [zone["change"]]
        return min([self.now + MAX_STEP] + [max(event, self.now + 1) for event in events if event >= self.now])

    def parse_limits(self):
        """Collects today's limits of ranges, which Salt itself parses only once the entry is due."""
        self.parsed_on = self.midnight()
        self.parsed_times = {at for at in self.parsed_times if at >= self.parsed_on}
        for owner in (self.schedule, self.entry):
            values = [owner.get("after"), owner.get("until")]
            for key in ("range", "skip_during_range"):
                values += owner[key].values() if isinstance(owner.get(key), dict) else []
            for text in values:
                with contextlib.suppress(TypeError, ValueError):
                    self.parse(text)


def simulate_starts(request):
    """Returns the times at which a minion starts the entry."""
    minion = Minion(request)
    minion.now = request["startup"]
    while minion.now < request["end"] and len(minion.starts) < request["max_starts"]:
        before = minion.progress()
        minion.evaluate()
        minion.now = minion.next_event() if minion.progress() == before else minion.now + 1
    return {"times": minion.starts}


def find_excluded(request):
    """Returns those of the given times at which Salt would not start the entry although it is due."""
    minion = Minion(request)
    for key in ("when", "cron", "once"):
        minion.entry.pop(key, None)
    minion.entry.update(seconds=1, splay=None, run_on_start=False, run_after_skip_range=False)
    excluded = []
    for minion.now in request["times"]:
        minion.entry["_next_fire_time"] = minion.wall_clock()
        if not minion.evaluate():
            excluded.append(minion.now)
    return {"times": excluded}


def call_test_arg(request):
    """Returns what test.arg returns when the scheduler calls it for the entry."""
    minion = Minion(request)
    results = []

    def record(*args, **kwargs):
        results.append(copy.deepcopy(salt.modules.test.arg(*args, **kwargs)))

    minion.functions["test.arg"] = record
    minion.scheduler.handle_func(False, "test.arg", dict(minion.entry, name=request["name"]))
    return {"result": results[0] if results else None}


def main():
    logging.disable(logging.CRITICAL)
    operations = {"starts": simulate_starts, "excluded": find_excluded, "arguments": call_test_arg}
    for line in sys.stdin:
        request = json.loads(line)
        print(json.dumps(operations[request["operation"]](request), default=repr), flush=True)


if __name__ == "__main__":
    main()
