"""What a seed stands for: a deployment, its latency, and the faults of one bad minute."""

import json
import math
import random
from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass, replace

MINUTE = 60
CALM_SECONDS = 14
"""How long the callers go on after the last fault."""
BEAT = 4
"""All callers begin a call at each multiple of this many seconds. Faults begin just before one, so none goes unfelt."""
LEAD_SECONDS = 0.4

# A target is the role that a server has at the start. It keeps that role, so that two faults of one role hit one server
# in both programs, wherever their callers have moved meanwhile.
_LINKS = ("agent-own", "agent-own", "agent-all", "own-leader")
KINDS: dict[str, tuple[int, float, tuple[str, ...], tuple[str, ...]]] = {
    # The kind's weight, its shortest duration, its targets, and the further targets with a second datacenter.
    "pause": (6, 0.5, ("own", "own", "own", "leader", "spare"), ("far-own", "far-own", "far-leader")),
    "stall": (4, 0.5, _LINKS, ("wan",)),
    "lossy": (2, 8, _LINKS, ("wan",)),
    "forget": (1, 20, ("agent-own",), ("wan",)),
    "refuse": (2, 2, ("agent-own", "agent-all"), ("wan",)),
    "lag": (4, 20, ("spare", "spare", "own"), ("far-spare", "far-spare")),
    "freeze": (2, 20, ("subscriber",), ()),
    "overload-reads": (2, 4, ("own", "all"), ("far-own",)),
    "overload-writes": (1, 4, ("own", "leader"), ()),
    "isolate": (2, 25, ("agent",), ()),
    "outside-wan": (4, 20, (), ("spare",)),
    "no-forward": (2, 8, ("own",), ()),
    "takeover": (2, 38, ("spare",), ()),
}
_SECONDS_MAX = 45
_ROUND_TRIP_MS_MAX = 50
_ELECTION_SECONDS = 15

CUT_OFF = "cut-off"
"""The only fault of every third seed above 1000. It ends early, just after the agent has left its server."""
_CUT_OFF_SEEDS_ABOVE = 1000
_CUT_OFF_SECONDS = 56
"""Longer than an agent stays with such a server, and than TCP's pauses within that time."""

QUICK_SEEDS = (3, 7, 12, 13, 27, 29, 314, 1002, 1007)
"""Seeds that together have every kind of fault. Seeds 314 and 1007 have stalls that deliver a given-up write late."""

RESTARTS = ("outside-wan", "takeover")
"""The kinds that kill their server, and start it again."""


@dataclass(frozen=True)
class Fault:
    number: int
    kind: str
    target: str
    start: float
    seconds: float

    @property
    def end(self) -> float:
        return self.start + self.seconds

    def __str__(self) -> str:
        return f"#{self.number} {self.kind} {self.target} at {self.start:.1f} s for {self.seconds:.1f} s"


@dataclass(frozen=True)
class History:
    seed: int
    datacenters: int
    own_leads: bool
    """Whether the server that the agents call at first is the leader."""
    faults: tuple[Fault, ...]
    round_trip_ms: int = 0
    """Of each connection to a server's RPC port."""

    @property
    def seconds(self) -> float:
        return max((fault.end for fault in self.faults), default=0) + CALM_SECONDS

    @property
    def patient_from(self) -> int:
        """The second before which all writes are given up. The failure of any other write would move the agent."""
        return max((math.ceil(fault.end) for fault in self.faults if fault.kind == CUT_OFF), default=0)

    def only(self, numbers: Collection[int]) -> History:
        """A shorter history, with some of the faults."""
        return replace(self, faults=tuple(fault for fault in self.faults if fault.number in numbers))

    def has(self, kind: str) -> bool:
        return any(fault.kind == kind for fault in self.faults)

    def to_json(self) -> str:
        return json.dumps(asdict(self))

    @staticmethod
    def from_json(text: str) -> History:
        fields = json.loads(text)
        return History(**fields | {"faults": tuple(Fault(**fault) for fault in fields["faults"])})

    def __str__(self) -> str:
        place = f"{self.datacenters} dc, agents at {'the leader' if self.own_leads else 'a follower'}"
        return "; ".join([place, f"round trip {self.round_trip_ms} ms", *map(str, self.faults)])


def generate(seed: int) -> History:
    dice = random.Random(seed)
    datacenters, own_leads = 1 + (dice.random() < 0.35), dice.random() < 0.3
    while True:
        history = History(seed, datacenters, own_leads, _draw(dice, datacenters))
        if seed > _CUT_OFF_SEEDS_ABOVE and seed % 3 == 0:
            partition = Fault(1, CUT_OFF, "own", BEAT - LEAD_SECONDS, _CUT_OFF_SECONDS)
            history = replace(history, own_leads=False, faults=(partition,))
        if all(_can_begin(fault, history) for fault in history.faults):
            # Evenly over the orders of magnitude, so that a LAN's round trips are as common as a WAN's.
            return replace(history, round_trip_ms=round(_ROUND_TRIP_MS_MAX ** dice.random()))


def _draw(dice: random.Random, datacenters: int) -> tuple[Fault, ...]:
    targets = {kind: near + far * (datacenters - 1) for kind, (_, _, near, far) in KINDS.items()}
    weights = [weight * bool(targets[kind]) for kind, (weight, *_) in KINDS.items()]
    drawn = []
    for kind in dice.choices(list(KINDS), weights, k=dice.randint(2, 4)):
        shortest = KINDS[kind][1]
        # Half of the durations are spread evenly over their orders of magnitude, so that short ones are common too.
        short = math.exp(dice.uniform(math.log(shortest), math.log(_SECONDS_MAX)))
        seconds = round(dice.choice([short, dice.uniform(shortest, _SECONDS_MAX)]), 1)
        start = BEAT * dice.randint(1, int(MINUTE - seconds) // BEAT) - LEAD_SECONDS
        drawn.append((start, kind, dice.choice(targets[kind]), seconds))
    return tuple(
        Fault(number, kind, target, start, seconds)
        for number, (start, kind, target, seconds) in enumerate(sorted(drawn), 1)
    )


def _can_begin(fault: Fault, history: History) -> bool:
    """Whether the rest of a history leaves room for a fault. A run fails if one of its faults does not begin."""
    others = [other for other in history.faults if other is not fault]
    if fault.kind in ("lag", "no-forward") and fault.target == "own" and history.own_leads:
        return False
    if fault.kind in ("lag", "freeze"):
        is_far = fault.target.startswith("far-") or (fault.kind == "freeze" and history.datacenters > 1)
        return _can_write(fault, [other for other in others if other.target.startswith("far-") == is_far])
    if fault.kind in RESTARTS and any(other.target in (fault.target, "all") for other in others):
        return False  # a process that is down takes no signal
    # The other cluster appears when both agents have seen the server fail. Before that, no agent could avoid it.
    return not (fault.kind == "takeover" and (history.has("isolate") or history.has("freeze")))


def _can_write(fault: Fault, others: Sequence[Fault]) -> bool:
    """Whether a fault that begins with a write has a moment at which its datacenter is sure to accept one."""
    kinds = ("pause", "lag", "overload-writes", *RESTARTS)
    obstacles = [other for other in others if other.kind in kinds or other.target == "own-leader"]
    moments = [fault.start, *(other.end + _ELECTION_SECONDS for other in obstacles)]
    return any(
        fault.start <= moment < fault.end - BEAT
        and not any(other.start - 1 < moment < other.end + _ELECTION_SECONDS for other in obstacles)
        for moment in moments
    )
