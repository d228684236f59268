"""The server's output is a pipe, and its reader fails, as when journald restarts or a log shipper hangs."""

import contextlib
import os
import signal
import time
from pathlib import Path

from faults.lab import Server, bootstrap, until, verdict
from faults.options import Options


def reader_gone(options: Options) -> int:
    """The reading end of three servers' output is closed, and the leader is killed. The others must elect a new one."""
    reader, writer = os.pipe()
    servers, leader = _cluster(options, writer)
    os.close(reader)
    return _fail_over(servers, leader)


def reader_stalled(options: Options) -> int:
    """The pipe of three servers' output is full, and the leader is killed. The others must elect a new one."""
    _, writer = os.pipe()
    servers, leader = _cluster(options, writer)
    # A second description of the pipe, so that the servers' writes remain blocking ones.
    filler = os.open(Path("/proc/self/fd") / str(writer), os.O_WRONLY | os.O_NONBLOCK)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(filler, b"\n")
    return _fail_over(servers, leader)


def reader_gone_sighup(options: Options) -> int:
    """The reading end of a server's output is closed, and the server gets SIGHUP. It must keep running."""
    reader, writer = os.pipe()
    server = Server(options.binary, start=False).start(writer).ready()
    server.settle()
    os.close(reader)
    server.p.send_signal(signal.SIGHUP)
    time.sleep(4)
    return verdict(until(lambda: server.put("later"), 5), f"a write after SIGHUP; {server.status()}")


def _cluster(options: Options, output: int) -> tuple[list[Server], Server]:
    servers = [Server(options.binary, f"s{n}", start=False, performance={"raft_multiplier": 2}) for n in (1, 2, 3)]
    return servers, bootstrap(servers, output)


def _fail_over(servers: list[Server], leader: Server) -> int:
    leader.stop(signal.SIGKILL)
    survivors = [server for server in servers if server is not leader]
    written = until(lambda: all(server.put("later") for server in survivors), 45)
    return verdict(written, f"writes after the leader's death; {', '.join(server.status() for server in survivors)}")
