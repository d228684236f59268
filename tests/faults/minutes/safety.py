"""The safety properties of a bad minute. Pure.

One violation fails a seed, whatever Consul does. An exemption follows from the faults of the history alone.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from faults.minutes.history import RESTARTS, Fault

TIMEOUT_SECONDS = 10
"""The shortest stall that may end a call which was sent: the time that a keepalive waits for its response."""
KEEPALIVE_SECONDS = 40
"""The longest time until a keepalive finds a lost connection."""
REDIAL_SECONDS = 5
"""The longest pause between two dials of a server."""
REJOIN_SECONDS = 30
"""The interval in which gossip looks for a failed member."""

_BREAKS = ("refuse", "no-forward", *RESTARTS)
_STALLS = ("pause", "stall", "lossy", "isolate", "forget")


@dataclass
class Call:
    name: str
    began: float
    ended: float = math.inf
    error: str = "no reply by the end of the history"
    is_given_up: bool = False


@dataclass(frozen=True)
class Finding:
    kind: str
    evidence: str
    exemption: str = ""
    """Why the history allows it, or "" for a violation."""


class Exemptions:
    """What the faults of a history allow. `roles` has the names of the nodes that each target stands for."""

    def __init__(self, faults: Iterable[Fault], roles: Mapping[str, Sequence[str]]) -> None:
        self._faults, self._roles = sorted(faults, key=lambda fault: fault.start), roles

    def cut_off(self, call: Call, is_far: bool = False) -> bool:
        """Whether a call has failed while a fault broke a connection on its way, or stalled one beyond a timeout."""
        faults = [
            fault for fault in self._faults if is_far or not (fault.target.startswith("far-") or fault.target == "wan")
        ]
        if not call.error:
            return False
        if any(fault.kind in _BREAKS and _overlaps(fault, call.began, call.ended) for fault in faults):
            return True
        stalls = _merged((fault.start, _end(fault)) for fault in faults if fault.kind in _STALLS)
        return any(call.began <= end and start + TIMEOUT_SECONDS <= min(end, call.ended) for start, end in stalls)

    def unreachable(self, call: Call) -> set[str]:
        """The servers that the agent could not read from, at some time in the last seconds of a call."""
        since = max(call.began, call.ended - TIMEOUT_SECONDS) - REDIAL_SECONDS
        names: set[str] = set()
        for fault in self._faults:
            if not _overlaps(fault, since, call.ended):
                continue
            if fault.kind in ("pause", "overload-reads", *RESTARTS):
                names.update(self._roles[fault.target])
            elif fault.kind == "isolate":
                names.update(self._roles["all"])
            elif fault.kind in ("stall", "forget", "refuse") and fault.target != "own-leader":
                names.update(self._roles["far-all" if fault.target == "wan" else fault.target.removeprefix("agent-")])
        return names

    def outside_gossip(self, began: float, ended: float) -> set[str]:
        """The members that gossip may have counted as failed between two times, and that a change of keys may miss.

        A server outside the WAN pool knows no other member of it, so its changes reach no other server's WAN keyring.
        """
        names: set[str] = set()
        for fault in self._faults:
            if fault.kind in ("pause", "freeze", "isolate", *RESTARTS) and _overlaps(
                fault, began - REJOIN_SECONDS * (fault.seconds > 1), ended
            ):
                for role in ("all", "far-all") if fault.kind == "outside-wan" else (fault.target,):
                    names.update(self._roles[role])
        return names


def _end(fault: Fault) -> float:
    """A forgotten connection stays silent until it is closed."""
    return fault.start + KEEPALIVE_SECONDS if fault.kind == "forget" else fault.end


def _overlaps(fault: Fault, began: float, ended: float) -> bool:
    return fault.start <= ended and began <= _end(fault)


def _merged(spans: Iterable[tuple[float, float]]) -> list[tuple[float, float]]:
    merged: list[tuple[float, float]] = []
    for start, end in spans:
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((start, end))
    return merged


_CUT_OFF = "the history has cut off the failed write"


def write_findings(
    writes: Mapping[int, Call], applied: Mapping[int, int], exemptions: Exemptions, is_far: bool = False
) -> Iterator[Finding]:
    """Judges one caller's writes, which are named by their seconds. `applied` has the Raft index of each."""
    acknowledged = {second: call for second, call in writes.items() if not call.error}
    for second in acknowledged.keys() - applied.keys():
        yield Finding("an acknowledged write is lost", f"the write at {second}")
    for second in sorted(writes.keys() & applied.keys()):
        call = writes[second]
        for later, newer in acknowledged.items():
            if call.ended < newer.began and applied.get(later, math.inf) < applied[second]:
                evidence = f"the write at {second} ({call.error or 'acknowledged'}) after the write at {later}"
                exemption = _CUT_OFF if exemptions.cut_off(call, is_far) else ""
                yield Finding("a write is applied after a newer, acknowledged one", evidence, exemption)
                break


OLD, NEW = "old", "new"


@dataclass
class Overwrite:
    """A write of `OLD` that its caller gave up, and the acknowledged write of `NEW` to the same key that followed."""

    given_up: Call
    successor: Call
    read_back: str | None = None
    """The key's value soon after the acknowledgement, if it could be read."""
    final: str | None = None
    """The key's value after the history, if the key exists."""

    @property
    def is_swapped(self) -> bool:
        """Two writes that a stall releases together can be applied in either order, in Consul too."""
        return self.final == OLD and self.read_back != NEW


def overwrite_findings(
    overwrites: Iterable[Overwrite], exemptions: Exemptions, is_far: bool = False
) -> Iterator[Finding]:
    """Judges given-up writes. Such a write stays in flight, so faults count until its successor is acknowledged."""
    for each in overwrites:
        if each.final is None:
            yield Finding("an acknowledged write is lost", f"the {each.successor.name}")
        elif each.final == OLD and each.read_back == NEW:
            is_cut_off = exemptions.cut_off(replace(each.given_up, ended=each.successor.ended), is_far)
            evidence = f"the {each.given_up.name}, whose successor was acknowledged at {each.successor.ended:.1f}"
            yield Finding("a given-up write undoes its successor", evidence, _CUT_OFF if is_cut_off else "")


@dataclass
class Tenure:
    """The time for which an agent believes that it holds the lock: from the grant until it sends the release."""

    holder: str
    began: float
    ended: float = math.inf
    is_lost: bool = False
    """The release was told that the session did not hold the lock."""


def lock_findings(
    tenures: Sequence[Tenure], releases: Iterable[tuple[str, Call]], exemptions: Exemptions
) -> Iterator[Finding]:
    """Judges a lock. A release that was cut off may land late, and then ends one later tenure of its session."""
    unspent = [(holder, call) for holder, call in releases if exemptions.cut_off(call)]
    excused: list[Tenure] = []

    def exemption(*suspects: Tenure) -> str:
        if any(tenure in excused for tenure in suspects):
            return _CUT_OFF
        for tenure in suspects:
            for holder, call in unspent:
                if holder == tenure.holder and call.ended <= tenure.began:
                    unspent.remove((holder, call))
                    excused.append(tenure)
                    return _CUT_OFF
        return ""

    for tenure in tenures:
        if tenure.is_lost:
            evidence = f"{tenure.holder} between {tenure.began:.0f} and {tenure.ended:.0f}"
            yield Finding("a lock is taken from its holder", evidence, exemption(tenure))
    for first in tenures:
        for second in tenures:
            if first.holder != second.holder and first.began <= second.began < first.ended:
                yield Finding("two sessions hold one lock", f"at {second.began:.0f}", exemption(first, second))


@dataclass
class LockCall:
    contender: str
    is_release: bool
    call: Call
    is_refused: bool = False


def release_findings(calls: Sequence[LockCall], exemptions: Exemptions) -> Iterator[Finding]:
    """Judges the calls of two contenders. After one's release, the other gets the lock, until the first asks again."""
    for refused in (each for each in calls if each.is_refused and not each.is_release):
        others = [it for it in calls if it.contender != refused.contender and it.call.began <= refused.call.ended]
        last = max(others, key=lambda it: it.call.began, default=None)
        if last and last.is_release and not last.call.error and last.call.ended < refused.call.began:
            may_land_late = any(not it.is_release and exemptions.cut_off(it.call) for it in others)
            evidence = f"by {last.contender} at {last.call.began:.0f}"
            yield Finding("an acknowledged release is lost", evidence, _CUT_OFF if may_land_late else "")


@dataclass(frozen=True)
class Replica:
    """The index that a server had at a time."""

    server: str
    at: float
    index: int


def view_findings(
    name: str, reads: Sequence[tuple[Call, int]], replicas: Sequence[Replica], exemptions: Exemptions
) -> Iterator[Finding]:
    """Judges the indexes that one caller has read. No read may be older than one that had ended before it began."""
    since = 0.0
    for call, index in sorted(reads, key=lambda read: read[0].began):
        seen = max((other for earlier, other in reads if since <= earlier.ended <= call.began), default=0)
        if index < seen:
            current = {replica.server for replica in replicas if replica.index >= seen and replica.at < call.ended}
            reachable = sorted(current - exemptions.unreachable(call))
            evidence = f"from index {seen} to {index} at {call.ended:.0f}"
            if reachable:
                yield Finding(f"the {name} goes back", f"{evidence}, although {reachable[0]} had the newer index")
            else:
                yield Finding(f"the {name} goes back", evidence, "no reachable server had its index")
            since = call.ended


def key_findings(
    second: int, calls: Sequence[Call], holders: Iterable[str], exemptions: Exemptions
) -> Iterator[Finding]:
    """Judges the members that still have a gossip key, although its installation and its removal have succeeded."""
    outside = exemptions.outside_gossip(calls[0].began, calls[-1].ended)
    for holder in holders:
        exemption = "the history had taken that member out of gossip" if holder in outside else ""
        yield Finding("a removed gossip key returns", f"the key of second {second} on {holder}", exemption)
