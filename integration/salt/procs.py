"""Starts the rig's processes, and finds and stops them along with all their descendants.

Each daemon leads its own session. Its PID and start time are recorded in a file, and it gets a marker environment
variable that its children inherit.

A process belongs to the rig if it is in one of these sessions, has the marker, or has one of the rig's configuration
directories on its command line. No single test is enough. Daemons lose the marker when they change their process
title, wrappers that Salt starts leave the session, and the PID files may have been deleted.
"""
import ctypes
import os
import signal
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

MARKER_VARIABLE = "SALTPETER_SALT_RIG"


class ProcessStat(NamedTuple):
    """The fields of /proc/PID/stat that the rig uses."""

    state: str
    session: int
    start_time: str


def read_stat(pid) -> ProcessStat | None:
    """Returns the state, session and start time of a process, or None if it does not exist."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return None
    return ProcessStat(state=fields[0], session=int(fields[3]), start_time=fields[19])


def is_alive(pid, start_time: str) -> bool:
    """Reports whether a process is still running. It also compares the start time, because PIDs are reused."""
    stat = read_stat(pid)
    return stat is not None and stat.state != "Z" and stat.start_time == start_time


def become_subreaper() -> None:
    """Makes this process the parent of its orphaned descendants. A container may have no init to reap them."""
    pr_set_child_subreaper = 36
    ctypes.CDLL(None).prctl(pr_set_child_subreaper, 1, 0, 0, 0)


def reap_children() -> None:
    """Reaps all child processes that have exited."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        pass


class ProcessManager:
    """Manages the daemons of one rig by name. The file root/pids/NAME contains a daemon's PID and start time."""

    def __init__(self, root: Path):
        self.root = root
        self.pid_dir = root / "pids"
        self.marker = f"{MARKER_VARIABLE}={root}"

    def names(self) -> list[str]:
        """Returns the names of the daemons that the rig has started and not yet stopped or killed."""
        return sorted(path.name for path in self.pid_dir.glob("*"))

    def _read_pid_file(self, name: str) -> tuple[int, str] | None:
        """Returns the recorded PID and start time of a daemon, or None if there are none."""
        try:
            pid, start_time = (self.pid_dir / name).read_text().split()
        except (OSError, ValueError):
            return None
        return int(pid), start_time

    def pid(self, name: str) -> int | None:
        """Returns the PID of the named daemon, or None if it is not running."""
        record = self._read_pid_file(name)
        return record[0] if record and is_alive(*record) else None

    def session_pids(self, names: list[str]) -> list[int]:
        """Returns the PIDs of all live processes in the sessions of the named daemons."""
        records = [self._read_pid_file(name) for name in names]
        sessions = {record[0] for record in records if record}
        return [pid for pid, stat in _live_processes() if stat.session in sessions]

    def marked_pids(self) -> list[int]:
        """Returns the PIDs of all other live processes that have the rig's marker or use its configuration."""
        return [pid for pid, _ in _live_processes() if pid != os.getpid() and self._is_marked(pid)]

    def _is_marked(self, pid: int) -> bool:
        try:
            if self.marker.encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                return True
            command_line = Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ")
        except OSError:
            return False
        return b"-c %s/" % str(self.root).encode() in command_line

    def start(self, name: str, argv: list, log: Path, env: dict[str, str]) -> bool:
        """Starts a daemon unless it is running, and reports whether it did.

        Processes that remain from an earlier daemon with the same name are killed first.
        """
        if self.pid(name):
            return False
        self.kill([name])
        self.pid_dir.mkdir(parents=True, exist_ok=True)
        with open(log, "ab") as log_file:
            process = subprocess.Popen(
                [str(arg) for arg in argv],
                stdin=subprocess.DEVNULL,
                stdout=log_file,
                stderr=log_file,
                cwd="/",
                start_new_session=True,
                env={**env, MARKER_VARIABLE: str(self.root)},
            )
        (self.pid_dir / name).write_text(f"{process.pid} {read_stat(process.pid).start_time}\n")
        return True

    def signal(self, names: list[str], sig: int) -> None:
        """Sends a signal to every process in the sessions of the named daemons."""
        for pid in self.session_pids(names):
            _send_signal(pid, sig)

    def stop(self, names: list[str], timeout: float = 20) -> None:
        """Sends SIGTERM to the named daemons, and kills whatever remains of their sessions after timeout seconds."""
        for name in names:
            pid = self.pid(name)
            if pid:
                _send_signal(pid, signal.SIGTERM)
                _send_signal(pid, signal.SIGCONT)
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline and self.session_pids(names):
            time.sleep(0.1)
        self.kill(names)

    def kill(self, names: list[str]) -> None:
        """Kills every process in the sessions of the named daemons, and deletes their PID files."""
        # Repeat until none are left, because the processes may be forking.
        while remaining := self.session_pids(names):
            for pid in remaining:
                _send_signal(pid, signal.SIGKILL)
            time.sleep(0.02)
        for name in names:
            (self.pid_dir / name).unlink(missing_ok=True)

    def kill_marked(self) -> None:
        """Kills every process that has the rig's marker or uses its configuration."""
        while remaining := self.marked_pids():
            for pid in remaining:
                _send_signal(pid, signal.SIGKILL)
            time.sleep(0.02)


def _live_processes():
    """Yields the PID and ProcessStat of every process that is not a zombie."""
    for entry in os.listdir("/proc"):
        if not entry.isdigit():
            continue
        stat = read_stat(entry)
        if stat and stat.state != "Z":
            yield int(entry), stat


def _send_signal(pid: int, sig: int) -> None:
    try:
        os.kill(pid, sig)
    except ProcessLookupError:
        pass
