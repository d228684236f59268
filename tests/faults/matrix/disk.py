"""A small file system that can be full, frozen or slow."""

import contextlib
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from faults.lab import Failure
from faults.lab.processes import run

# Freezes $1 for $2 seconds at a time until the standard input closes. Not even SIGKILL ends a process that waits for
# a frozen file system, so this script outlives the harness and thaws it, however the harness ends.
_FREEZER = """
while mountpoint -q "$1" && fsfreeze --freeze "$1"; do
    read -r -t "$2"
    status=$?
    fsfreeze --unfreeze "$1"
    [ $status -gt 128 ] || exit 0
    sleep 0.05
done
exit 1
"""


class Disk:
    """Mounts ext4 on a new directory. Call `isolate_mounts` first."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        image = directory.with_suffix(".image")
        directory.mkdir()
        run("truncate", "--size", "8M", image)
        run("mkfs.ext4", "-qF", "-m", "0", image)
        run("mount", "-o", "loop,nodelalloc", image, directory)

    @contextlib.contextmanager
    def full(self) -> Iterator[None]:
        """Leaves no space, and takes what the agent frees, as a growing log file would."""
        ballast = self._directory / "ballast"
        over = threading.Event()

        def fill() -> None:
            with ballast.open("wb", buffering=0) as file:
                while not over.is_set():
                    try:
                        file.write(bytes(1024))
                    except OSError:
                        over.wait(0.01)

        filler = threading.Thread(target=fill)
        filler.start()
        try:
            yield
        finally:
            over.set()
            filler.join()
            ballast.unlink()

    @contextlib.contextmanager
    def stalling(self, seconds: float) -> Iterator[None]:
        """Blocks all writes, except for a moment after every `seconds`."""
        command = ["bash", "-c", _FREEZER, "freezer", str(self._directory), str(seconds)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as freezer:
            yield
        if freezer.returncode:
            raise Failure(f"{self._directory} cannot be frozen")
