"""The surroundings of the server's process: signals and paths."""

import signal
import time

from faults.lab import Server, until, verdict
from faults.options import Options


def sigusr2(options: Options) -> int:
    """SIGUSR2, whose default action terminates a process, must leave the server running."""
    server = Server(options.binary).ready()
    server.settle()
    server.p.send_signal(signal.SIGUSR2)
    time.sleep(1)
    return verdict(until(lambda: server.put("later"), 5), f"a write after SIGUSR2; {server.status()}")


def long_data_dir(options: Options) -> int:
    """A server starts in a data_dir whose path is longer than the 108 bytes of a Unix socket's address."""
    server = Server(options.binary, start=False)
    server.conf["data_dir"] = str(server.dir / ("pipelines/nightly-integration/" * 4) / "data")
    server.start().ready()
    return verdict(server.get("ready"), f"a write is read back with a data_dir of {len(str(server.data))} bytes")
