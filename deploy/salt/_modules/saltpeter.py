"""
Starts Saltpeter's wrapper on this machine.

Saltpeter publishes ``saltpeter.launch`` where this module is installed, and an equivalent ``cmd.run_all`` elsewhere.
The arguments are the same for all minions and contain no command: the wrapper authenticates with this minion's key and
fetches its command from a Saltpeter node.
"""

import os
import re

import salt.utils.platform
from salt.exceptions import CommandExecutionError

__virtualname__ = "saltpeter"

WRAPPER = "/usr/local/bin/sp_wrapper"
PACKAGED = "/usr/bin/sp_wrapper"  # the path in the package; either path is accepted


def __virtual__():
    if salt.utils.platform.is_linux():
        return __virtualname__
    return False, "sp_wrapper runs on Linux only"


def launch(
    launch_id, cluster, urls, token, pin, window="1m", identity="salt-key", wrapper=WRAPPER, limit=30, match=None,
    **kwargs
):
    """
    Start the wrapper for a launch. It detaches, so it outlives this job and the minion. Returns ``{"ok": True}`` at
    once, or raises an error if it can't be started. Only Saltpeter should call this.

    CLI Example:

    .. code-block:: bash

        salt web01 saltpeter.launch 20261123000000000001 UUID wss://10.0.0.5:8889 TOKEN PIN
    """
    if match and not __salt__["match.compound"](match):
        if any(re.match("[IJ].?@", term) for term in match) and __salt__["match.compound"]("I@_errors:*"):
            raise CommandExecutionError(
                "its pillar has errors, so the targets cannot be checked: "
                f"repair it, then salt {__opts__['id']} saltutil.refresh_pillar"
            )
        raise CommandExecutionError("its own data does not match the targets")
    argv = [wrapper, "launch", "--id", str(launch_id), "--token", token, "--window", window]
    _run(argv + _common_args(cluster, urls, pin, identity), limit)
    return {"ok": True}


def wait(cluster, urls, pin, place="", spread="0s", wrapper=WRAPPER, limit=30, **kwargs):
    """
    Start a standby wrapper, which waits for launches on this machine. Only Saltpeter should call this.

    CLI Example:

    .. code-block:: bash

        salt web01 saltpeter.wait UUID wss://10.0.0.5:8889 PIN
    """
    _run([wrapper, "wait", "--place", place, "--spread", spread] + _common_args(cluster, urls, pin, "salt-key"), limit)
    return {"ok": True}


def reload_grains(**kwargs):
    """
    Make the running minion reload its grains and modules, but not its pillar. Only Saltpeter should call this.

    CLI Example:

    .. code-block:: bash

        salt web01 saltpeter.reload_grains
    """
    __salt__["saltutil.refresh_modules"](**{"async": False})
    return {"retcode": 0, "stdout": ""}


def compile_pillar(**kwargs):
    """
    Make the master compile this minion's pillar, and so renew its cache. The minion keeps its own pillar, and no state
    is applied. The result's ``retcode`` is 3 if the pillar has errors. Only Saltpeter should call this.

    CLI Example:

    .. code-block:: bash

        salt web01 saltpeter.compile_pillar
    """
    if "_errors" in __salt__["pillar.ls"]():
        return {"retcode": 3, "stdout": ""}
    __salt__["state.high"]({}, queue=False, concurrent=True)  # only this updates the cached pillar of Salt 3008
    return {"retcode": 0, "stdout": ""}


def _common_args(cluster, urls, pin, identity):
    """Return the arguments that every wrapper needs, including this minion's id and paths."""
    argv = ["--machine", str(__opts__["id"]), "--cluster", cluster, "--urls", urls]
    argv += ["--pin", pin, "--identity", identity]
    if identity == "salt-key":
        argv += ["--key", os.path.join(__opts__["pki_dir"], "minion.pem")]
    state = __opts__.get("sp_wrapper_state")
    if state:
        argv += ["--state", str(state)]
    return argv


def _describe_minion():
    """Return the environment variables from which the wrapper finds this minion's salt-call and configuration."""
    values = {
        "CONFIG_DIR": __opts__.get("config_dir"),
        "PYTHON": __grains__.get("pythonexecutable"),
        "SCRIPT_DIR": (__grains__.get("pythonpath") or [""])[0],
        "MODULE_DIRS": ":".join(__opts__.get("module_dirs") or []),
        "SUDO_USER": __opts__.get("sudo_user"),
        "EVENTS": __opts__.get("tcp_pub_port" if __opts__.get("ipc_mode") == "tcp" else "sock_dir"),
    }
    return {"SP_MINION_" + name: str(value or "") for name, value in values.items()}


def version(wrapper=WRAPPER):
    """
    Return the version of the wrapper on this machine.

    CLI Example:

    .. code-block:: bash

        salt '*' saltpeter.version
    """
    return _run([wrapper, "version"], 10).split(" ", 1)[-1]


def _is_executable(path):
    return os.access(path, os.X_OK) and not os.path.isdir(path)


def _run(argv, limit):
    """Run the wrapper in the environment of cmd.run, and return its output."""
    wrapper = argv[0]
    if not _is_executable(wrapper) and wrapper in (WRAPPER, PACKAGED):
        other = PACKAGED if wrapper == WRAPPER else WRAPPER
        if _is_executable(other):
            wrapper = other
            argv = [other] + argv[1:]
    if not _is_executable(wrapper):
        apply = f"salt {__opts__['id']} state.apply saltpeter.wrapper"
        if os.path.isdir(wrapper):
            raise CommandExecutionError(f"{wrapper} is a directory: remove it, then {apply}")
        if os.path.exists(wrapper):
            raise CommandExecutionError(f"{wrapper} has no mode that lets it be executed: {apply}")
        raise CommandExecutionError(f"sp_wrapper is not at {wrapper}: {apply}")
    try:
        got = __salt__["cmd.run_all"](
            argv, env=_describe_minion(), python_shell=False, shell="/bin/sh", cwd="/", timeout=limit,
            output_loglevel="quiet",
        )
    except CommandExecutionError:  # its message may contain the minion's whole environment
        raise CommandExecutionError(f"{wrapper} can't be executed here: is it for another architecture?") from None
    if got["retcode"]:
        raise CommandExecutionError(got["stderr"] or got["stdout"] or f"{wrapper} ended with code {got['retcode']}")
    return got["stdout"]
