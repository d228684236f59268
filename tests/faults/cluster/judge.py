"""Turns what a run has recorded into faults and figures. Pure; the history itself is checked by `client/judge.go`."""

import itertools
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from faults.lab import Json

OPERATIONS_MIN = 200
"""A cluster that refuses everything loses nothing, so a run needs this many writes, and as many consistent reads."""

_ANOMALIES = {
    "lost": "acknowledged writes are lost",
    "revived": "refused writes were applied",
    "backwards": "consistent reads went back in time",
    "invented": "reads returned what nobody had written",
    "misjudged": "CAS writes failed without cause",
    "not_linearizable": "registers are not linearizable",
    "undecided_keys": "the search for a linearization timed out",
}


@dataclass
class Report:
    """The result of a run, which has passed if it has no faults."""

    faults: list[str] = field(default_factory=list)
    figures: dict[str, Json] = field(default_factory=dict)


@dataclass
class Event:
    """An injected fault, with Unix times."""

    what: str
    start: float
    end: float | None = None


@dataclass(frozen=True)
class Write:
    """One of the writes that go to every server at a steady rate, with Unix times."""

    start: float
    end: float
    acknowledged: bool
    server: str = ""

    def is_late(self, limit_ms: float) -> bool:
        return not self.acknowledged or (self.end - self.start) * 1000 >= limit_ms


def history_faults(verdict: dict[str, Json]) -> list[str]:
    """The faults in the output of `client judge`."""
    faults = [f"{text}: {verdict[key]}" for key, text in _ANOMALIES.items() if verdict[key]]
    for key in ("acked_writes", "consistent_reads"):
        if verdict[key] < OPERATIONS_MIN:
            faults.append(f"only {verdict[key]} {key}; a run needs {OPERATIONS_MIN} to be judged")
    return faults


def store_faults(differences: dict[str, Json]) -> list[str]:
    return [f"the servers' stores differ ({kind}): {difference}" for kind, difference in differences.items()]


def differing_lines(dumps: Sequence[str]) -> list[str]:
    """The lines that are not equally often in all dumps."""
    if all(dump == dumps[0] for dump in dumps):
        return []
    counts = [Counter(dump.splitlines()) for dump in dumps]
    return sorted(line for line in set().union(*counts) if len({count[line] for count in counts}) > 1)


def latency_faults(writes: Sequence[Write], p99_ms_max: float) -> list[str]:
    """A fault if more than 1 % of the writes failed or took `p99_ms_max` or longer."""
    late = sum(write.is_late(p99_ms_max) for write in writes)
    if writes and late * 100 <= len(writes):
        return []
    return [f"{late} of {len(writes)} writes failed or took {p99_ms_max:g} ms or more; the limit is 1 %"]


def latency_ms(writes: Iterable[Write]) -> dict[str, float]:
    """Percentiles of the acknowledged writes."""
    took = sorted((write.end - write.start) * 1000 for write in writes if write.acknowledged)
    return {f"p{percent}": round(took[len(took) * percent // 100], 1) for percent in (50, 99) if took}


def availability(writes: Iterable[Write], events: Sequence[Event], began: float) -> dict[str, Json]:
    """Gaps, which are times without an acknowledged write on any server.

    For each event: the longest gap until the next event, and how long after its end the first write was acknowledged.
    """
    acks = sorted([began, *(write.end for write in writes if write.acknowledged)])
    gaps: dict[str, list[float]] = {}
    first_writes: dict[str, list[float]] = {}
    for event, until in zip(events, [*(event.start for event in events[1:]), acks[-1]], strict=False):
        during = [event.start, *(ack for ack in acks if event.start < ack <= until)]
        gaps.setdefault(event.what, []).append(_longest_gap([*during, until]))
        if event.end and (first := next((ack for ack in during if ack > event.end), None)):
            first_writes.setdefault(event.what, []).append(round(first - event.end, 2))
    return {"longest_gap_s": _longest_gap(acks), "gaps_s": gaps, "first_write_after_end_s": first_writes}


def _longest_gap(times: Sequence[float]) -> float:
    return round(max((later - earlier for earlier, later in itertools.pairwise(times)), default=0.0), 2)
