"""Measures a server's CPU time per operation, and judges how that grows with the size of the state store."""

import statistics
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial

from faults.lab import Server, flood

_GROWTH_FACTOR_MAX = 3


@dataclass(frozen=True)
class Row:
    name: str
    linear: bool = False
    """Whether the work itself grows with the size, as a list of all nodes does."""
    noise: float = 100
    """Values up to this one are never flagged."""

    def is_flagged(self, small: float, large: float, size_ratio: float) -> bool:
        """Whether the cost grew by more than three times what the work explains."""
        return large > self.noise and large > small * _GROWTH_FACTOR_MAX * (size_ratio if self.linear else 1)


class Meter:
    """Collects the rows for one server. Times are in µs, without what the server uses when idle."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.values: dict[Row, float] = {}
        self._idle = 0.0

    def record(self, row: Row, value: float) -> None:
        self.values[row] = value
        print(f"  {row.name}: {value:,.0f}", file=sys.stderr)

    def calibrate(self) -> None:
        self.server.settle()
        self._idle = statistics.median(self.time_us(partial(time.sleep, 1)) for _ in range(5)) / 1e6
        self.record(Row("idle, per second", linear=True), self._idle * 1e6)

    def time_us(self, work: Callable[[], object]) -> float:
        began, before = time.monotonic(), self.server.cpu()
        work()
        return max(0.0, self.server.cpu() - before - self._idle * (time.monotonic() - began)) * 1e6

    def measure(self, name: str, requests: Iterable[bytes], conns: int = 8, linear: bool = False) -> None:
        """Records the median of three parts, so that a snapshot or a garbage collection in one does not count."""
        encoded = list(requests)
        third = len(encoded) // 3
        parts = [encoded[part * third : (part + 1) * third] for part in range(3)]
        times = [self.time_us(partial(flood, self.server.addr, part, conns)) for part in parts]
        self.record(Row(name, linear), statistics.median(times) / third)
