"""What a seed stands for: a deployment, and the faults of one bad minute."""

import math
import random
from collections.abc import Collection
from dataclasses import dataclass, replace

MINUTE = 60
CALM_SECONDS = 14
"""How long the callers go on after the last fault."""
BEAT = 4
"""All callers begin a call at each multiple of this many seconds. Faults begin just before one, so none goes unfelt."""
_LEAD_SECONDS = 0.4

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
}
_SECONDS_MAX = 45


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

    @property
    def seconds(self) -> float:
        return max((fault.end for fault in self.faults), default=0) + CALM_SECONDS

    def only(self, numbers: Collection[int]) -> "History":
        """A shorter history, with some of the faults."""
        return replace(self, faults=tuple(fault for fault in self.faults if fault.number in numbers))

    def __str__(self) -> str:
        place = f"{self.datacenters} dc, agents at {'the leader' if self.own_leads else 'a follower'}"
        return "; ".join([place, *map(str, self.faults)])


def generate(seed: int) -> History:
    dice = random.Random(seed)
    datacenters, own_leads = 1 + (dice.random() < 0.35), dice.random() < 0.3
    drawn = []
    for kind in dice.choices(list(KINDS), [row[0] for row in KINDS.values()], k=dice.randint(2, 4)):
        _, shortest, near, far = KINDS[kind]
        # Half of the durations are spread evenly over their orders of magnitude, so that short ones are common too.
        short = math.exp(dice.uniform(math.log(shortest), math.log(_SECONDS_MAX)))
        seconds = round(dice.choice([short, dice.uniform(shortest, _SECONDS_MAX)]), 1)
        start = BEAT * dice.randint(1, int(MINUTE - seconds) // BEAT) - _LEAD_SECONDS
        drawn.append((start, kind, dice.choice(near + far * (datacenters - 1)), seconds))
    faults = [
        Fault(number, kind, target, start, seconds)
        for number, (start, kind, target, seconds) in enumerate(sorted(drawn), 1)
    ]
    return History(seed, datacenters, own_leads, tuple(faults))
