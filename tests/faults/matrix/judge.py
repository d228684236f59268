"""Turns the attempts of probes into seconds of outage, and those into faults. Pure."""

import copy
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypedDict

from faults.matrix.plan import (
    BACK_SECONDS_MAX,
    CALM_SECONDS,
    DEADLINE,
    DEPENDENCIES,
    EXEMPTIONS,
    PERIOD,
    PROBES,
    RECORDED,
    TOTALLED,
    WORST_CASES,
)

FAILOVER_SECONDS_MAX = 15
"""For a probe that has to leave the failed part for its replacement."""
UNRELATED_SECONDS_MAX = PERIOD
"""For a probe that does not use the failed part: one call that fails at once."""
WORSE_SECONDS_MAX = DEADLINE
"""By how much a cell may exceed Consul's: one call that times out."""


@dataclass(frozen=True)
class Attempt:
    start: float
    end: float
    error: str | None


class Cell(TypedDict):
    during: float
    """Seconds of outage during the fault."""
    back: float
    """Seconds of outage after the dependency was back."""
    recovered: bool
    errors: dict[str, int]


class Row(TypedDict):
    cells: dict[str, Cell]
    began: str
    """The time of day in UTC, to find the fault in the logs."""
    victims: list[str]
    starved: float
    """The seconds in which the harness or the agent hardly got a core."""


type Rows = Mapping[str, Row]


def outage(attempts: Iterable[Attempt], start: float, end: float) -> float:
    """The seconds between `start` and `end` that failed attempts cover. Each covers at least one period."""
    total = 0.0
    covered = start
    for attempt in sorted(attempts, key=lambda attempt: attempt.start):
        until = min(max(attempt.end, attempt.start + PERIOD), end)
        if attempt.error and until > (since := max(attempt.start, covered)):
            total += until - since
            covered = until
    return round(total, 1)


def works(attempts: Sequence[Attempt], since: float) -> bool:
    """Whether attempts have finished since then, and all of them have succeeded."""
    recent = [attempt for attempt in attempts if attempt.end >= since]
    return bool(recent) and not any(attempt.error for attempt in recent)


def cell(attempts: Sequence[Attempt], began: float, back: float, ended: float) -> Cell:
    errors = Counter(attempt.error for attempt in attempts if attempt.error and attempt.end > began)
    return {
        "during": outage(attempts, began, back),
        "back": outage([attempt for attempt in attempts if attempt.start >= back], back, ended),
        "recovered": works(attempts, ended - CALM_SECONDS),
        "errors": dict(errors.most_common(3)),
    }


def limit_of(row: str, probe: str) -> float | None:
    """The seconds for which a cell may be out, during and after the fault. None: it may be out for the whole fault."""
    dependency = row.partition(":")[0]
    if (row, probe) in WORST_CASES:
        return WORST_CASES[row, probe]
    if (row, probe) in RECORDED:
        return RECORDED[row, probe] + WORSE_SECONDS_MAX
    if dependency in PROBES[probe].needs or probe in (*EXEMPTIONS.get(row, ()), *TOTALLED.get(row, ())):
        return None
    return FAILOVER_SECONDS_MAX if dependency in PROBES[probe].leaves else UNRELATED_SECONDS_MAX


def spread_faults(ours: Rows) -> list[str]:
    """The cells in which a failure did not stay where it happened, or outlasted its cause."""
    faults = []
    for name, row in ours.items():
        for probe, found in row["cells"].items():
            limit, seconds, when = limit_of(name, probe), round(found["during"] + found["back"], 1), ""
            if limit is None:
                limit = DEPENDENCIES[name.partition(":")[0]].recovery + WORSE_SECONDS_MAX
                seconds, when = found["back"], " after the fault"
            cause = next(iter(found["errors"]), "no attempt has finished")
            if not found["recovered"]:
                faults.append(f"{name} {probe}: still out {BACK_SECONDS_MAX} s after the fault ({cause})")
            elif seconds > limit:
                faults.append(f"{name} {probe}: out for {seconds:g} s{when}, and the limit is {limit:g} s ({cause})")
    return faults


def comparison_faults(ours: Rows, consuls: Rows) -> list[str]:
    """The cells that are worse than Consul's."""
    faults = []
    for name in filter(consuls.__contains__, ours):
        totalled = [probe for probe in TOTALLED.get(name, ()) if probe in ours[name]["cells"]]
        mine, theirs = (_total(rows[name], totalled) for rows in (ours, consuls))
        if round(mine - theirs, 1) > WORSE_SECONDS_MAX * len(totalled):
            faults.append(f"{name} {', '.join(totalled)}: out for {mine:g} s in total, and Consul for {theirs:g} s")
        for probe, own in ours[name]["cells"].items():
            if (name, probe) in WORST_CASES or probe in totalled:
                continue
            other = consuls[name]["cells"].get(probe, own)  # an earlier run may lack a probe
            for when, mine, theirs in (
                ("during", own["during"], other["during"]),
                ("after", own["back"], other["back"]),
            ):
                if round(mine - theirs, 1) > WORSE_SECONDS_MAX:
                    faults.append(f"{name} {probe}: out for {mine:g} s {when} the fault, and Consul for {theirs:g} s")
    return faults


def _total(row: Row, probes: Sequence[str]) -> float:
    return round(sum(found["during"] + found["back"] for probe, found in row["cells"].items() if probe in probes), 1)


def worst_of(first: Row, second: Row) -> Row:
    """Combines two runs of a row into one that has the longer outage of each cell and phase."""
    worst = copy.deepcopy(first)
    for probe, found in worst["cells"].items():
        other = second["cells"].get(probe, found)
        found["during"], found["back"] = max(found["during"], other["during"]), max(found["back"], other["back"])
    return worst


def measurement_faults(rows: Rows, wanted: Iterable[str]) -> list[str]:
    """The rows that prove nothing."""
    faults = [f"{name}: not measured" for name in wanted if name not in rows]
    for name, row in rows.items():
        dependency, _, mode = name.partition(":")
        witness = DEPENDENCIES[dependency].witness
        if mode == "silent" and witness and not row["cells"][witness]["during"]:
            faults.append(f"{name}: the fault had no effect on {witness}")
        avoidable = [found for probe, found in row["cells"].items() if dependency not in PROBES[probe].needs]
        if row["starved"] > DEADLINE and any(found["during"] or found["back"] for found in avoidable):
            faults.append(f"{name}: the machine was overloaded for {row['starved']:g} s; repeat this row")
    return faults
