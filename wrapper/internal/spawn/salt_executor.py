"""A Salt executor that makes salt-call treat a job's function as the minion would.

sp_wrapper embeds this file, and writes it and settings.json to a temporary directory for each job. salt-call then calls
execute() instead of the function. The file runs in the Python of any supported Salt, which can be as old as 3.6.
"""

import glob
import json
import os
import sys
import time
from typing import Any, Callable, Dict, List

import salt.cli.caller
import salt.config
import salt.payload
import salt.utils.args
import salt.utils.minion

Mapping = Dict[str, Any]

# The file on which the wrapper reads how far a state run has come. Each line is a saltstate.Progress, or the
# result of a state.
PROGRESS_FD = 3
POLL_SECONDS = 0.5


def execute(opts: Mapping, data: Mapping, func: Callable, args: list, kwargs: Mapping) -> Any:
    """Calls the function, unless the minion would refuse it or is applying other states."""
    directory = os.path.dirname(os.path.dirname(__file__))
    with open(os.path.join(directory, "settings.json"), encoding="utf-8") as file:
        settings = json.load(file)
    function = data["fun"]
    progress = _Progress(settings["progress_inode"])

    if settings["minion_id"] not in ("", str(opts["id"])):
        _refuse(opts, "nothing was run, because {} belongs to the minion {}".format(opts["conf_file"], opts["id"]))
    for source in ("pillar", "grains"):
        if _is_in_blackout(opts.get(source) or {}, function):
            _refuse(opts, "nothing was run, because the minion is in blackout: see minion_blackout in its " + source)
    if settings["needs_test_argument"] and not kwargs.get("test"):
        _refuse(opts, "nothing was run, because salt-call took the dry run's test argument for an option's value")
    if settings["waits"]:
        _yield_to_other_state_runs(opts, progress)

    # The options that load this executor replace two settings of the minion.
    configured = salt.config.minion_config(opts["conf_file"])
    _restart_if_module_dirs_are_missing(opts, configured)
    executors = salt.utils.args.yamlify_arg(configured.get("module_executors")) or "direct_call"
    # Load nothing else from the directory. If a state cleaned up /tmp, any user could create it again.
    opts["module_dirs"][:] = [path for path in opts["module_dirs"] if path != directory]

    _add_success_to_return()
    progress.follow_states()
    result = None
    for name in [executors] if isinstance(executors, str) else executors:
        result = __executors__[name + ".execute"](opts, data, func, args, kwargs)  # noqa: F821 (Salt defines it)
        if result is not None:
            break
    progress.report("returning")
    if result is False and settings["fails_on_false"]:
        _refuse(opts, function + " returned False")
    return result


def _refuse(opts: Mapping, message: str) -> None:
    """Ends salt-call with an error, and returns nothing to the master."""
    _unregister(opts)
    print(json.dumps({"local": [message]}) if opts.get("output") == "json" else "error: " + message)
    sys.exit(1)


def _is_in_blackout(pillar_or_grains: Mapping, function: str) -> bool:
    allowed = pillar_or_grains.get("minion_blackout_whitelist") or []
    is_allowed = function == "saltutil.refresh_pillar" or function in allowed
    return bool(pillar_or_grains.get("minion_blackout")) and not is_allowed


def _yield_to_other_state_runs(opts: Mapping, progress: "_Progress") -> None:
    """Returns if no other state run is active. Otherwise it waits for their end, and ends salt-call as busy.

    The wrapper then starts salt-call again, because the other runs may have changed the grains, the pillar or Salt.
    A registered run blocks all others, so this one unregisters first. Salt's own queue doesn't, and can deadlock.
    """
    others = _other_state_runs(opts)
    if not others:
        return

    _unregister(opts)
    while others:
        other = others[0]
        progress.report("waiting", other["fun"], "PID {}".format(other["pid"]))
        time.sleep(POLL_SECONDS)
        others = _other_state_runs(opts)
    _refuse(opts, 'The function "{}" is running as PID {}'.format(other["fun"], other["pid"]))


def _other_state_runs(opts: Mapping) -> List[Mapping]:
    # Without "multiprocessing", Salt would delete the records of all other processes instead of listing them.
    jobs = salt.utils.minion.running({"cachedir": opts["cachedir"], "multiprocessing": True})
    return [job for job in jobs if str(job.get("fun")).startswith("state.")]


def _unregister(opts: Mapping) -> None:
    """Removes this process from the minion's list of running jobs."""
    for path in glob.glob(os.path.join(glob.escape(opts["cachedir"]), "proc", "*")):
        try:
            with open(path, "rb") as file:
                job = salt.payload.loads(file.read())
            if job["pid"] == os.getpid():
                os.remove(path)
        except Exception:  # another job's record, which is being written or has just been removed
            continue


def _restart_if_module_dirs_are_missing(opts: Mapping, configured: Mapping) -> None:
    """Starts salt-call again with the minion's module_dirs, if the wrapper didn't pass them."""
    missing = ["--module-dirs=" + path for path in configured["module_dirs"] if path not in opts["module_dirs"]]
    if missing:
        _unregister(opts)
        os.execv(sys.executable, [sys.executable, sys.argv[0]] + missing + sys.argv[1:])


def _add_success_to_return() -> None:
    """Adds "success" to the return that the master gets. Job caches and dashboards take its absence for a failure."""
    caller_class = salt.cli.caller.ZeroMQCaller
    return_pub = caller_class.return_pub
    caller_class.return_pub = lambda caller, ret: return_pub(caller, dict(ret, success=ret.get("retcode") == 0))


class _Progress:
    """Reports what a state run is waiting for, and what it has done."""

    def __init__(self, inode: int) -> None:
        try:
            # A script that stands in for salt-call may have closed the file, and the number may have been reused.
            self._is_open = os.fstat(PROGRESS_FD).st_ino == inode
        except OSError:
            self._is_open = False
        self._last_line = ""
        self._handles_failures = False
        self._running: List[Mapping] = []  # the states in progress, innermost last
        self._parallel: Mapping = {}  # the states that run in other processes, by their key in the results

    def report(self, stage: str, function: str = "", state_id: str = "", is_id_name: bool = False) -> None:
        record = {"stage": stage, "function": function, "id": state_id, "is_id_name": is_id_name}
        self._write(json.dumps(dict(record, handles_failures=self._handles_failures)))

    def _report_result(self, key: str, result: Mapping) -> None:
        """Reports a state that has changed or failed. Salt itself returns no results if the run is interrupted."""
        if result.get("result") is True and not result.get("changes"):
            return
        if result.get("result") is not False:  # the wrapper doesn't need the diffs
            result = dict(result, changes={"omitted": True})
        try:
            self._write(json.dumps({key: result}, default=str)[1:-1])
        except (TypeError, ValueError):  # the changes have keys that JSON doesn't allow
            self._write(json.dumps({key: {"result": result.get("result"), "changes": {"omitted": True}}})[1:-1])

    def _write(self, line: str) -> None:
        if not self._is_open or line == self._last_line:
            return
        self._last_line = line
        try:
            os.write(PROGRESS_FD, (line + "\n").encode())
        except OSError:  # a full disk must not stop the states
            pass

    def follow_states(self) -> None:
        """Reports each state from now on. Salt's log has only their names, and its events only their ends."""
        if not self._is_open:
            return
        import salt.state  # takes a while, and other functions don't need it

        os.set_inheritable(PROGRESS_FD, False)
        self.report("rendering")
        state_class = salt.state.State
        call, reconcile_procs = state_class.call, state_class.reconcile_procs

        def follow_call(state: Any, low: Mapping, *args: Any, **kwargs: Any) -> Any:
            self._handles_failures = self._handles_failures or low.get("onfail_stop") is False
            depth = len(self._running)
            self._running.append(low)
            self._report_state()
            result = call(state, low, *args, **kwargs)
            del self._running[depth:]
            if low.get("parallel") and _is_unfinished(result):
                self._parallel[salt.state._gen_tag(low)] = low
            elif depth == 0 and not low.get("__prereq__") and isinstance(result, dict):  # prereq only tests the state
                self._report_result(salt.state._gen_tag(low), result)
            self._report_state()
            return result

        def follow_parallel_states(state: Any, results: Mapping) -> Any:
            are_done = reconcile_procs(state, results)
            for key in [key for key in self._parallel if key in results and not _is_unfinished(results[key])]:
                del self._parallel[key]
                self._report_result(key, results[key])
                self._report_state()
            return are_done

        state_class.call, state_class.reconcile_procs = follow_call, follow_parallel_states

    def _report_state(self) -> None:
        candidates = self._running[-1:] + list(self._parallel.values())
        if not candidates:
            self.report("between states")
            return
        low = candidates[0]
        function, state_id = "{}.{}".format(low.get("state"), low.get("fun")), low.get("__id__", "")
        self.report("applying", function, str(state_id), state_id == low.get("name"))


def _is_unfinished(result: Mapping) -> bool:
    return result.get("result") is None and "in a separate process" in str(result.get("comment"))
