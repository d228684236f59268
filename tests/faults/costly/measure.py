"""Measures what simultaneous calls cost a cluster, and judges that by the rule."""

import select
import signal
import socket
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from faults.costly.calls import Call
from faults.costly.case import Response
from faults.costly.datacenter import Datacenter
from faults.lab import CALL_ERRORS, Conn, Server, until

PING_SECONDS_MAX = 0.05
"""CPU time that the server may spend while a ping waits."""
MEMORY_MIB_MAX = 512
"""Resident memory that a call may add on any server."""
CPU_SECONDS_MAX = 5
"""CPU time that a call may take on any server."""

_RUNAWAY_FACTOR = 4
"""The cluster is killed at this multiple of the memory or CPU bound, to protect the machine."""
_RESIDENT, _PEAK = "VmRSS", "VmHWM"


@dataclass(frozen=True)
class Cost:
    """The cost of one call on the server where it is highest."""

    HEADING: ClassVar[str] = "CPU ms  +MiB  ping ms"

    cpu_seconds: float = 0
    memory_mib: float = 0
    ping_seconds: float = 0
    total_memory_mib: float = 0
    """Like `memory_mib`, but counted from the start of the cluster: a call may reuse memory that others have freed."""
    election: bool = False
    stopped: bool = False

    def __str__(self) -> str:
        return f"{self.cpu_seconds * 1000:6.0f} {self.memory_mib:5.0f} {self.ping_seconds * 1000:8.0f}"

    @staticmethod
    def highest(costs: Sequence[Cost]) -> Cost:
        return Cost(*map(max, zip(*(vars(cost).values() for cost in costs), strict=True)))

    def violations(self) -> list[str]:
        checks = [
            (self.ping_seconds >= PING_SECONDS_MAX, f"a ping waited for {self.ping_seconds * 1000:.0f} ms of CPU time"),
            (self.total_memory_mib > MEMORY_MIB_MAX, f"{self.total_memory_mib:.0f} MiB of memory"),
            (self.cpu_seconds > CPU_SECONDS_MAX, f"{self.cpu_seconds:.1f} s of CPU time"),
            (self.election, "an election"),
            (self.stopped, "a server stopped or had to be killed"),
        ]
        return [text for is_violated, text in checks if is_violated]


def measure(datacenter: Datacenter, calls: Sequence[Call]) -> tuple[Cost, list[Response]]:
    """Runs the calls at once, and pings the called server until all servers have applied their writes."""
    meters = [Meter(server, len(calls)) for server in datacenter.servers]
    longest_ping, stopped = 0.0, False
    with ThreadPoolExecutor(len(calls) + 1) as threads, datacenter.called.conn() as conn:
        running = [threads.submit(call.run) for call in calls]
        finished = threads.submit(_wait_for_effects, running, datacenter)
        try:
            while not finished.done():
                longest_ping = max(longest_ping, _ping(datacenter.called, conn, meters))
                time.sleep(0.002)
            for meter in meters:
                meter.update()
        except (*CALL_ERRORS, StopIteration, Runaway):  # an ended process has no figures
            stopped = True
            for server in datacenter.servers:
                server.stop(signal.SIGKILL)
    cost = Cost(
        cpu_seconds=max(meter.cpu_seconds for meter in meters),
        memory_mib=max(meter.peak - meter.resident_before for meter in meters) / len(calls),
        ping_seconds=longest_ping,
        total_memory_mib=max(meter.peak - datacenter.filled_mib[meter.server] for meter in meters) / len(calls),
        election=not stopped and until(datacenter.latest_term, 10) != datacenter.term,
        stopped=stopped,
    )
    return cost, [call.result() for call in running]


def _wait_for_effects(calls: Sequence[Future[Response]], datacenter: Datacenter) -> None:
    wait(calls)
    datacenter.wait_until_applied()


class Runaway(Exception):
    """A server is far beyond a bound."""


class Meter:
    """CPU time for each call, and peak memory, of one server from now on."""

    def __init__(self, server: Server, calls: int) -> None:
        Path(f"/proc/{server.pid}/clear_refs").write_text("5")  # resets the peak
        self.server, self._calls, self._cpu_before = server, calls, server.cpu()
        self.resident_before = self.peak = server.mb(_RESIDENT)
        self.cpu_seconds = 0.0

    def update(self) -> None:
        self.peak = self.server.mb(_PEAK)
        self.cpu_seconds = (self.server.cpu() - self._cpu_before) / self._calls
        memory_mib = (self.peak - self.resident_before) / self._calls
        if max(memory_mib / MEMORY_MIB_MAX, self.cpu_seconds / CPU_SECONDS_MAX) > _RUNAWAY_FACTOR:
            raise Runaway


def _ping(server: Server, conn: Conn, meters: Sequence[Meter]) -> float:
    conn.send("Status.Ping", {}, "")
    waited = cpu_until_readable(server, conn.s, meters)
    conn.reply()
    return waited


def cpu_until_readable(server: Server, pinged: socket.socket, meters: Sequence[Meter]) -> float:
    """Returns the CPU time that the server spent while a ping was certainly unanswered.

    The clock is read after the ping is sent, and before each look that finds no response. So the result does not grow
    when this process has to wait for a core.
    """
    sent, waited = server.cpu(), 0.0
    while True:
        for meter in meters:
            meter.update()
        select.select([pinged], [], [], 0.002)
        now = server.cpu()
        if select.select([pinged], [], [], 0)[0]:
            return waited
        waited = now - sent
