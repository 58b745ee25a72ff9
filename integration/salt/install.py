"""Installs a pinned Salt version from PyPI into its own virtual environment, which all clones share.

The dependencies come from the lock file in the release's sdist, because no other way of resolving them produces a
working set. Each version takes about a minute and 230 MB.
"""
import fcntl
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path

# The release that the tests were written against, for each supported major version. Any other full version number
# can be installed too.
PINNED_VERSIONS = {"3006": "3006.30", "3007": "3007.17", "3008": "3008.7"}

# Packages whose entries in the lock file are ignored. This includes certifi, because a registry may not have the
# newest CA bundle yet.
UNLOCKED_PACKAGES = ("setuptools", "pip", "wheel", "certifi")


class InstallError(Exception):
    """An installation step failed. If the step was a command, the message ends with its last lines of output."""


def cache_dir() -> Path:
    """Returns the directory that contains one virtual environment for each installed version."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "saltpeter" / "salt"


def install(version: str, log=print) -> Path:
    """Returns the virtual environment for a Salt version, and creates it first if necessary.

    A file lock makes other processes wait until the installation is complete.
    """
    venv = cache_dir() / version
    if (venv / "ok").exists():
        return venv
    venv.parent.mkdir(parents=True, exist_ok=True)
    with open(venv.parent / ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (venv / "ok").exists():
            start = time.monotonic()
            log(f"installing salt {version} into {venv}")
            _create_venv(venv, version)
            log(f"installed salt {version} in {time.monotonic() - start:.0f} s")
    return venv


def newest_version(major: str) -> str:
    """Returns the newest final release of a major version, such as 3008, according to pip's package index."""
    with tempfile.TemporaryDirectory() as directory:
        venv = Path(directory)
        _run(venv, _find_python(), "-m", "venv", venv)
        _run(venv, venv / "bin/python", "-m", "pip", "--disable-pip-version-check", "index", "versions", "salt")
        listing = (venv / "install.log").read_text().partition("Available versions:")[2].partition("\n")[0]
    versions = [version for version in re.split(r"[,\s]+", listing) if version.startswith(f"{major}.")]
    if not versions:
        raise InstallError(f"pip lists no release of Salt {major}")
    return versions[0]  # pip lists the newest first, and omits prereleases


def _create_venv(venv: Path, version: str) -> None:
    shutil.rmtree(venv, ignore_errors=True)
    venv.mkdir()
    pip = [venv / "bin/python", "-m", "pip", "--disable-pip-version-check"]
    _run(venv, _find_python(), "-m", "venv", venv)
    _run(venv, *pip, "install", "setuptools<69", "wheel")
    _run(venv, *pip, "download", "--no-deps", "--no-build-isolation", "--no-binary", "salt", "-d", "sdist",
         f"salt=={version}")
    sdist = next(venv.glob("sdist/salt-*.tar.gz"))
    (venv / "lock.txt").write_text("\n".join(_locked_requirements(venv, sdist, version)) + "\n")
    # Most modules of the dependencies are never imported. Optimizing timelib's C takes longer than all other steps.
    _run(venv, "env", "CFLAGS=-O0", *pip, "install", "--no-compile", "--prefer-binary", "-r", "lock.txt")
    # Salt's setup.py drops environment markers, so without --no-deps it would require Windows-only packages.
    _run(venv, *pip, "install", "--no-deps", "--no-build-isolation", sdist)
    _run(venv, venv / "bin/salt", "--version")
    shutil.rmtree(venv / "sdist")
    (venv / "ok").touch()


def _find_python() -> str:
    """Returns the path of Python 3.11 or 3.10.

    For these, all three major versions of Salt have a lock file and no known problems.
    """
    if sys.version_info[:2] in ((3, 10), (3, 11)):
        return sys.executable
    for name in ("python3.11", "python3.10"):
        path = shutil.which(name)
        if path:
            return path
    raise InstallError(f"Salt needs Python 3.11 or 3.10 here; this is {sys.version.split()[0]} and neither is in PATH")


def _locked_requirements(venv: Path, sdist: Path, version: str) -> list[str]:
    """Returns the pinned requirements that the release was tested with, except those in UNLOCKED_PACKAGES."""
    python_tag = subprocess.run(
        [venv / "bin/python", "-c", "import sys; print('py%d.%d' % sys.version_info[:2])"],
        stdout=subprocess.PIPE, text=True, check=True,
    ).stdout.strip()
    with tarfile.open(sdist) as tar:
        # The lock file is named linux.txt or linux.lock.
        lock_files = [name for name in tar.getnames() if f"requirements/static/pkg/{python_tag}/linux." in name]
        if not lock_files:
            raise InstallError(f"salt {version} has no lock file for {python_tag}")
        lines = tar.extractfile(lock_files[0]).read().decode().splitlines()
    pinned = [line for line in lines if "==" in line and not line.lstrip().startswith("#")]
    return [line for line in pinned if line.split("==")[0].strip() not in UNLOCKED_PACKAGES]


def _run(venv: Path, *command) -> None:
    """Runs a command in venv and appends its output to install.log. Raises InstallError if the command fails."""
    args = [str(arg) for arg in command]
    log_path = venv / "install.log"
    with open(log_path, "ab") as log_file:
        result = subprocess.run(args, stdin=subprocess.DEVNULL, stdout=log_file, stderr=log_file, cwd=venv)
    if result.returncode:
        log_tail = "".join(log_path.read_text(errors="replace").splitlines(True)[-15:])
        raise InstallError(f"{' '.join(args)} ended with {result.returncode}:\n{log_tail}")
