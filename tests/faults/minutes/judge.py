"""Whether a seed fails. Pure.

An anomaly, which is a violation of a property in `safety`, fails the seed at its first sighting.

Counts and times are compared with Consul's. Neither program is deterministic, and the machine may be busy. So a history
with such a difference is run again on both, and the difference counts if proconsul shows it `SIGHTINGS` times within
`ROUNDS_MAX` rounds, against the worst of Consul's runs.
"""

import re
from collections.abc import Iterator, Sequence
from typing import TypedDict

SIGHTINGS, ROUNDS_MAX = 3, 4
STARVED_SHARE = 0.25
"""Beyond it, both programs fail calls for want of a core, and the failures of Consul would excuse any of ours."""
SETUP_FAILED = "(in the setup)"
"""The end of the error of a run whose history has not begun. Only such a run may be started again."""
FACTOR = 2
LATENCY_SECONDS = 3
"""A call may take this much longer than `FACTOR` times Consul's."""
DIALS_MIN = 6
"""Consul counts as having made this many dials: one for each agent and server. It often makes none at all."""
ATTEMPTS_MIN = 30
"""The same for attempts: about one for each caller and subscription. Those that wait at a paused server make none."""


class Load(TypedDict):
    calls: int
    """The callers' requests to the agents."""
    dials: int
    attempts: int
    """The agents' requests to the servers."""


class Run(TypedDict):
    calls: dict[str, str]
    """The error of each call that was made, or "" if it was served."""
    waits: dict[str, tuple[float, bool]]
    """For each scheduled call, the seconds from its due time to its end, and whether it was served."""
    queued: list[str]
    """Those of `waits` that fell due behind an earlier call of their caller, and stand for the rest of its wait."""
    views: dict[str, int]
    """For each check of a view in `calls`, the second of the latest change that the view has."""
    anomalies: dict[str, str]
    """The evidence for each kind of anomaly."""
    exempt: dict[str, str]
    """The same for what the history allows."""
    load: dict[str, Load]
    """During the whole history, and during each fault."""
    starved: float
    """The largest share of the history's time for which a thread of a node has waited for a core."""


def differences(run: Run, references: Sequence[Run]) -> Iterator[tuple[str, str]]:
    """Yields the name and the evidence of each count and time that is worse than in each of Consul's runs."""
    if not references:
        return
    for name, (seconds, is_served) in run["waits"].items():
        if name in run["queued"]:
            continue  # the call before it is judged, with its whole time
        waits = [reference["waits"][name] for reference in references if name in reference["waits"]]
        # A response that comes late is no worse than an error.
        if waits and not (is_served and not all(served for _, served in waits)):
            longest = max(other for other, _ in waits)
            if seconds > FACTOR * longest + LATENCY_SECONDS:
                yield name.replace(" at ", " is slow at "), f"{seconds:g} s, and with Consul {longest:g} s"
    for name, error in run["calls"].items():
        made = [reference for reference in references if name in reference["calls"]]
        # A view is also current if its program has acknowledged no change meanwhile. That makes it no better than ours.
        is_as_new = name in run["views"] and any(other["views"][name] <= run["views"][name] for other in made)
        if error and {reference["calls"][name] for reference in made} == {""} and not is_as_new:
            yield name, error
    for span, load in run["load"].items():
        theirs = [reference["load"][span] for reference in references]
        dials = max(other["dials"] for other in theirs)
        if load["dials"] > FACTOR * max(dials, DIALS_MIN):
            yield f"too many dials during {span}", f"{load['dials']}, and Consul {dials}"
        attempts = max(_attempts_for(load["calls"], other) for other in theirs)
        if load["attempts"] > FACTOR * max(attempts, ATTEMPTS_MIN):
            yield f"too many attempts during {span}", f"{load['attempts']}, and Consul {attempts:.0f} for as many calls"


def _attempts_for(calls: int, load: Load) -> float:
    """Callers that wait make fewer calls. So Consul's attempts are scaled up to the calls of the other run."""
    return max(load["attempts"], load["calls"], 1) * max(1, calls / max(load["calls"], 1))


def sightings(runs: Sequence[Run], references: Sequence[Run]) -> dict[str, list[str]]:
    """The evidence for each difference, from each run that shows it."""
    found: dict[str, list[str]] = {}
    for run in runs:
        for name, evidence in differences(run, references):
            found.setdefault(name, []).append(evidence)
    return found


def verdict(runs: Sequence[Run], references: Sequence[Run]) -> dict[str, str] | None:
    """The anomalies or the differences that count, with their evidence, or None if another round has to decide."""
    if anomalies := {kind: evidence for run in runs for kind, evidence in run["anomalies"].items()}:
        return anomalies
    found = sightings(runs, references)
    counted = {name: seen[0] for name, seen in found.items() if len(seen) >= SIGHTINGS}
    is_open = any(len(seen) + ROUNDS_MAX - len(runs) >= SIGHTINGS for seen in found.values())
    return None if is_open and not counted else counted


def summary(found: dict[str, str]) -> list[str]:
    """One line for each kind of difference, with the seconds of all its calls and the evidence of the first."""
    kinds: dict[str, tuple[list[str], str]] = {}
    for name, evidence in found.items():
        call = re.fullmatch(r"(.*) at (\d+)", name)
        seconds, _ = kinds.setdefault(call[1] if call else name, ([], evidence))
        seconds += [call[2]] if call else []
    lines = []
    for kind, (seconds, evidence) in kinds.items():
        verb = "" if kind.endswith(" is slow") else " fails"
        lines.append(f"{kind}{verb} at {', '.join(seconds)}: {evidence}" if seconds else f"{kind}: {evidence}")
    return lines
