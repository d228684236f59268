"""Compares the totals of all seeds with Consul's. Pure.

Both programs choose servers and backoffs at random, so Consul differs from itself in single calls and in single seeds.
The tolerances come from runs of Consul against itself, and must never be fitted to a run of proconsul.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TypedDict

SEEDS_MIN = 30
"""The totals of fewer seeds vary too much to be judged."""
STARVED_SHARE = 0.25
"""Beyond it, both programs fail calls for want of a core, and the failures of Consul would excuse any of ours."""
SETUP_FAILED = "(in the setup)"
"""The end of the error of a run whose history has not begun. Only such a run may be started again."""


class Run(TypedDict):
    """The result of one history on one program."""

    calls: dict[str, str]
    """The error of each call that was made, or "" if it was served."""
    waits: dict[str, tuple[float, bool]]
    """For each scheduled call, the seconds from its due time to its end, and whether it was served."""
    outdated: list[str]
    """The checks that have found a view outdated."""
    given_up: int
    """The writes that their caller has given up."""
    swapped: int
    """The given-up writes that were applied after their successor, but before that was read back."""
    dials: int
    attempts: int
    """The agents' requests to the servers."""
    anomalies: dict[str, str]
    """The evidence for each kind of violation of a property in `safety`."""
    exempt: dict[str, str]
    """The same for what the history allows."""
    starved: float
    """The largest share of the history's time for which a thread of a node has waited for a core."""


@dataclass(frozen=True)
class Count:
    """A total that may be `factor` times Consul's, plus `spread` times its square root, plus `_COUNT_SLACK`.

    The noise of a sum grows with its square root, so a run with more seeds is judged more strictly.
    """

    of: Callable[[Run], int]
    factor: float = 1
    spread: float = 0

    def limit(self, consuls: int) -> int:
        return int(self.factor * consuls + self.spread * math.sqrt(consuls)) + _COUNT_SLACK


_COUNT_SLACK = 5
COUNTS = {
    "failed calls": Count(lambda run: sum(map(bool, run["calls"].values())), spread=4),
    "outdated views": Count(lambda run: len(run["outdated"]), spread=4),
    "swapped writes": Count(lambda run: run["swapped"], spread=8),
    # Hedged requests and probes add load on purpose.
    "attempts": Count(lambda run: run["attempts"], factor=2),
    "dials": Count(lambda run: run["dials"], factor=2),
}

PERCENTILES = {50: 55, 90: 92, 99: 99.5}
"""Each percentile of the latency, and the percentile of Consul's latency from which its limit follows.

A call takes milliseconds, or waits for seconds. A percentile between these groups jumps when a few more calls wait, so
the tolerance applies to the rank as well as to the time.
"""
_LATENCY_FACTOR, _LATENCY_SLACK_SECONDS = 1.25, 0.05


@dataclass(frozen=True)
class Total:
    name: str
    ours: float
    consuls: float
    limit: float

    @property
    def holds(self) -> bool:
        return self.ours <= self.limit

    def __str__(self) -> str:
        return f"{self.name}: {self.ours:g}, and Consul {self.consuls:g}; the limit is {self.limit:g}"


def totals(ours: Sequence[Run], consuls: Sequence[Run]) -> Iterator[Total]:
    """Compares the runs of two programs on the same histories."""
    for name, count in COUNTS.items():
        theirs = sum(map(count.of, consuls))
        yield Total(name, sum(map(count.of, ours)), theirs, count.limit(theirs))
    for rank, reference in PERCENTILES.items():
        limit = round(_LATENCY_FACTOR * latency(consuls, reference) + _LATENCY_SLACK_SECONDS, 3)
        yield Total(f"p{rank} latency in seconds", latency(ours, rank), latency(consuls, rank), limit)


def latency(runs: Sequence[Run], percentile: float) -> float:
    """A percentile of the seconds until a response or an error, by the nearest rank."""
    waits = sorted(seconds for run in runs for seconds, _ in run["waits"].values())
    return waits[math.ceil(len(waits) * percentile / 100) - 1]
