"""What a run owns and gives back at its end: child processes, ports and a temporary directory."""

import contextlib
import ctypes
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

type Stream = int | IO[bytes] | None

_PR_SET_PDEATHSIG = 1
_NICE = -5
_children: list[subprocess.Popen[bytes]] = []
_reservations: list[socket.socket] = []
_directory: Path | None = None


def work_dir() -> Path:
    """The temporary directory of this run."""
    global _directory
    if _directory is None:
        _directory = Path(tempfile.mkdtemp(prefix="faults."))
    return _directory


def environment(more: Mapping[str, str]) -> dict[str, str]:
    """This process's environment with `more`, and without the variables that would point a child at another cluster."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("CONSUL", "PROCONSUL"))}
    return {**inherited, "CHECKPOINT_DISABLE": "1", **more}


def run(*command: object, stdin: str = "", cwd: Path | None = None) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    words = [str(word) for word in command]
    return subprocess.run(words, input=stdin, stdout=subprocess.PIPE, text=True, cwd=cwd, check=True).stdout


def spawn(
    command: Sequence[object],
    *,
    stdin: Stream = subprocess.DEVNULL,
    stdout: Stream = None,
    stderr: Stream = None,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    group: int | None = None,
) -> subprocess.Popen[bytes]:
    """Starts a child. `clean_up` kills it, and so does the kernel when the calling thread ends.

    `env` holds variables to add; see `environment`.
    """
    prctl = ctypes.CDLL(None).prctl
    child = subprocess.Popen(
        [str(word) for word in command],
        stdin=stdin,
        stdout=stdout,
        stderr=stderr,
        cwd=cwd,
        env=environment(env or {}),
        group=group,
        preexec_fn=lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGKILL),
    )
    _children.append(child)
    return child


def raise_priority() -> None:
    """Lets this thread and its later threads and children run ahead of a build, if that is permitted.

    Linux may share the cores among sessions first. So a process that has begun its own session raises that too.
    """
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, _NICE)
        if os.getsid(0) == os.getpid():
            Path("/proc/self/autogroup").write_text(str(_NICE))


def core_waits(pid: int) -> dict[Path, float]:
    """For each thread of a process, by its directory in /proc, the seconds so far in which it waited for a core."""
    waits = {}
    for thread in Path(f"/proc/{pid}/task").glob("*"):
        with contextlib.suppress(OSError):  # the thread has ended
            waits[thread] = int((thread / "schedstat").read_bytes().split()[1]) / 1e9
    return waits


def free_ports(count: int) -> list[int]:
    """Loopback ports that the operating system picks, free for both TCP and UDP.

    Each stays bound, without listening, until the run ends. A server can still listen on it (SO_REUSEADDR), but no
    outgoing connection takes it while that server is down.
    """
    ports: list[int] = []
    while len(ports) < count:
        tcp = socket.socket()
        _reservations.append(tcp)
        tcp.bind(("127.0.0.1", 0))
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                udp.bind(tcp.getsockname())
            except OSError:
                continue
        ports.append(tcp.getsockname()[1])
    return ports


def clean_up(keep: bool) -> None:
    """Kills all children, and removes the temporary directory unless it is to be kept."""
    global _directory
    for child in _children:
        child.kill()
    while _children:
        _children.pop().wait()
    while _reservations:
        _reservations.pop().close()
    if _directory and keep:
        print(f"logs and data are kept in {_directory}", file=sys.stderr)
    elif _directory:
        shutil.rmtree(_directory, ignore_errors=True)
    _directory = None
