"""Timed HTTP calls, and the patterns in which they are made. All results are seconds."""

import asyncio
import contextlib
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from statistics import mean, median

from faults.lab import Failure
from faults.lab.agents import PORTS, Agent

_CALL_SECONDS_MAX = 30
_PROBE_SECONDS = 0.1
"""The period at which a leader probes an idle follower."""
_PHASES = 5


@dataclass(frozen=True)
class Call:
    """A request with a short response. With `http.client` and threads, 64 callers would mostly wait for each other."""

    agent: Agent
    method: str
    path: str
    size: int = 0

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[Callable[[], Awaitable[float]]]:
        """Yields a function that makes the call on one connection, and returns its latency."""
        reader, writer = await asyncio.open_connection(self.agent.host.ip, PORTS["http"])
        head = f"{self.method} /v1/{self.path} HTTP/1.1\r\nHost: agent\r\nContent-Length: {self.size}\r\n\r\n"

        async def call() -> float:
            began = time.monotonic()
            writer.write(head.encode() + bytes(self.size))
            async with asyncio.timeout(_CALL_SECONDS_MAX):
                response = await reader.readuntil(b"\r\n\r\n")
                if not (accepted := re.match(rb"(?is)HTTP/1.1 200 .*content-length: (\d+)", response)):
                    raise Failure(f"{self.method} {self.path} on {self.agent.name}: {response!r}")
                await reader.readexactly(int(accepted[1]))
            return time.monotonic() - began

        with contextlib.closing(writer):
            yield call

    def repeat(self, callers: int, calls: int, spread: float = 0, pause: float = 0) -> float:
        """The median latency of callers that begin evenly within `spread`, and make their calls one after another."""
        latencies: list[float] = []

        async def caller(number: int) -> None:
            async with self.connect() as call:
                await asyncio.sleep(spread * number / callers)
                for _ in range(calls):
                    latencies.append(await call())
                    await asyncio.sleep(pause)

        async def run_all() -> None:
            await asyncio.gather(*map(caller, range(callers)))

        asyncio.run(run_all())
        return median(latencies)

    def once(self) -> float:
        return self.repeat(callers=1, calls=1)


def when_idle(measure: Callable[[], float], round_trip: float) -> float:
    """The mean of measurements on an idle cluster, which begin at different phases of the leader's probes."""
    results = []
    for phase in range(_PHASES):
        time.sleep((round_trip + _PROBE_SECONDS) * (1 + phase / _PHASES))
        results.append(measure())
    return mean(results)
