"""Linux namespaces, which keep a scenario's mounts and networks away from the rest of the machine.

The kernel removes a namespace with its last process, so nothing is left even if the harness is killed.
"""

import contextlib
import ctypes
import errno
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from faults.lab.processes import run, spawn

_CLONE_NEWNS, _CLONE_NEWUSER, _CLONE_NEWNET = 0x00020000, 0x10000000, 0x40000000


def isolate_mounts() -> None:
    """Moves this process into a new mount namespace; without the privilege for that, into a user namespace too."""
    try:
        _unshare(_CLONE_NEWNS)
    except PermissionError:
        uid, gid = os.geteuid(), os.getegid()
        _unshare(_CLONE_NEWUSER | _CLONE_NEWNS)
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"0 {uid} 1")
        Path("/proc/self/gid_map").write_text(f"0 {gid} 1")
    run("mount", "--make-rprivate", "/")


def isolate_network() -> None:
    """Moves this process into a new network namespace, which has only a loopback interface."""
    _unshare(_CLONE_NEWNET)
    run("ip", "link", "set", "lo", "up")


class NetworkNamespace:
    """A further network namespace, held open by an idle child until the run ends."""

    def __init__(self) -> None:
        holder = spawn(["unshare", "--net", "sh", "-c", "echo ready; exec sleep infinity"], stdout=subprocess.PIPE)
        assert holder.stdout
        with holder.stdout:
            if not holder.stdout.readline():
                raise OSError("unshare --net failed")
        self.pid = holder.pid
        self.enter = ["nsenter", f"--net=/proc/{self.pid}/ns/net"]
        """The words before a command that is to run in the namespace."""


@contextlib.contextmanager
def small_disk(directory: Path, megabytes: int) -> Iterator[None]:
    """Mounts a tmpfs on a new directory. Call `isolate_mounts` first."""
    directory.mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "none", directory)
    try:
        yield
    finally:
        run("umount", "--lazy", directory)


def fill_disk(directory: Path) -> None:
    """Writes a file into the directory, which is on a `small_disk`, until no space is left."""
    with (directory / "ballast").open("wb", buffering=0) as ballast:
        try:
            while True:
                ballast.write(bytes(1 << 20))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def _unshare(flags: int) -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(flags) != 0:
        code = ctypes.get_errno()
        raise OSError(code, f"unshare: {os.strerror(code)}")
