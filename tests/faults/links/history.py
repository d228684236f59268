"""What a seed draws, and its run on one RPC system."""

import math
import random
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TypedDict

from faults.links.link import Shape
from faults.links.rig import ENDLESS_BYTES, THROTTLE_PERIOD_MS, Call, Keepalive, Pair, Rig, beside, throttle

KINDS = ("download", "upload", "reply", "request")
OUTAGE_SECONDS_MAX = 25
_TRANSFER_SECONDS = 8
_MESSAGE_BYTES_MAX = 3 << 20
"""Below gRPC's default limit."""
_SEGMENT_BYTES = 1448
_CONGESTED = Shape(round_trip_ms=60, bytes_per_second=32e3, queue_ms=1000)
_CONGESTION_SECONDS = 15


@dataclass(frozen=True)
class History:
    seed: int
    kind: str
    shape: Shape
    outage_seconds: int
    throttled: str
    """`client`, `server`, or empty."""
    paused_ms: int
    has_competitor: bool
    """Whether another connection's endless transfer shares the link, in the same direction."""
    idle_seconds: int
    """The pause before each large request, after which TCP begins with its slow start again."""
    crowd: int
    """The number of clients that in the end share a narrow link with a long queue, each with one transfer."""
    keepalive: Keepalive

    def size(self) -> int:
        """The bytes that TCP moves in about `_TRANSFER_SECONDS`. Loss limits its rate by Mathis's formula."""
        rate = self.shape.bytes_per_second / (2 if self.has_competitor else 1)
        if self.shape.loss:
            round_trip = (self.shape.round_trip_ms + self.shape.jitter_ms) / 1000
            rate = min(rate, _SEGMENT_BYTES / round_trip * math.sqrt(1.5 / self.shape.loss))
        return int(rate * _TRANSFER_SECONDS)

    def __str__(self) -> str:
        link = self.shape
        parts = {
            f"{self.kind}, {link.round_trip_ms} ms, {link.bytes_per_second / 1e3:.0f} kB/s": True,
            f"queue {link.queue_ms} ms": True,
            f"loss {link.loss:.2%}": link.loss > 0,
            f"jitter {link.jitter_ms} ms": link.jitter_ms > 0,
            f"{self.throttled} paused {self.paused_ms} of {THROTTLE_PERIOD_MS} ms": bool(self.throttled),
            "competing flow": self.has_competitor,
            f"outage {self.outage_seconds} s": self.outage_seconds > 0,
            f"idle for {self.idle_seconds} s": self.idle_seconds > 0,
            f"crowd of {self.crowd}": self.crowd > 0,
            f"keepalive {self.keepalive}": self.keepalive is not None,
        }
        return ", ".join(part for part, applies in parts.items() if applies)


class Run(TypedDict):
    bytes_per_second: float
    wait_seconds: float
    """The mean time of the small calls beside the transfer."""
    failures: dict[str, str]
    """The calls that have failed, by name."""


def generate(seed: int) -> History:
    """The rates are low enough that the link, and not the CPU of a debug build, limits a transfer."""
    draw = random.Random(seed)

    def between(low: float, high: float) -> float:
        return low * math.pow(high / low, draw.random())

    shape = Shape(
        round_trip_ms=round(between(10, 200)),
        bytes_per_second=round(between(125e3, 2.5e6)),
        queue_ms=round(between(50, 500)),
        loss=draw.choice([0, round(between(0.0005, 0.01), 4)]),
        jitter_ms=draw.choice([0, round(between(10, 200))]),
    )
    kind = KINDS[seed % len(KINDS)]
    outage_seconds = draw.choice([0, 0, draw.randint(1, OUTAGE_SECONDS_MAX)])
    paused_ms, has_competitor = draw.randint(50, 150), draw.random() < 0.25
    crowd = draw.randint(10, 40) if seed // len(KINDS) % 8 == 1 else 0
    # A user who sets a keepalive allows for the outages of the link, and for TCP's backoff after them.
    keepalive = (draw.choice([1, 5, 30]), draw.choice([10, 15, 60]) + 3 * outage_seconds)
    return History(
        seed,
        kind,
        shape,
        outage_seconds,
        throttled=("client", "", "", "server", "", "")[seed // len(KINDS) % 6],
        paused_ms=paused_ms,
        has_competitor=has_competitor,
        idle_seconds=draw.choice([0, 2]) if kind == "request" else 0,
        crowd=crowd,
        keepalive=keepalive if not crowd and draw.random() < 0.4 else None,
    )


def play(history: History, peer: Path, system: str) -> Run:
    """Measures a transfer and the small calls beside it. Then come an outage within a second transfer, and a crowd.

    Only the failures of those later calls count, because TCP's backoff decides when a connection resumes.
    """
    rig = Rig(history.shape, history.seed)
    pair = Pair(rig, peer, system, client_keepalive=history.keepalive, server_keepalive=history.keepalive)
    pair.begin().require()
    competitor = None
    if history.has_competitor:
        # tonic's windows are larger than what these links hold, so TCP alone limits this flow.
        competitor = Pair(rig, peer, "tonic")
        competitor.begin("upload" if history.kind in ("upload", "request") else "download", ENDLESS_BYTES)
    if history.throttled:
        throttle(pair.client if history.throttled == "client" else pair.server, history.paused_ms)

    size = history.size()
    count = 1 if history.kind in ("download", "upload") else math.ceil(size / _MESSAGE_BYTES_MAX)
    transfers: list[Call] = []
    small_calls: list[Call] = []
    for _ in range(count):
        time.sleep(history.idle_seconds)
        transfers.append(pair.begin(history.kind, size // count))
        small_calls += beside(transfers[-1], pair.begin, every=0.25)
    waits = [call.outcome().seconds for call in small_calls or [pair.begin()]]
    calls = {"transfer": transfers, "small call": small_calls}

    if history.outage_seconds:
        # Even at the link's full rate, the transfer is only half over when the outage begins.
        after_seconds = size / count / history.shape.bytes_per_second / 2
        interrupted = pair.begin(history.kind, size // count)
        threading.Thread(target=_drop_out, args=(rig, after_seconds, history.outage_seconds), daemon=True).start()
        calls["interrupted transfer"] = [interrupted]
        calls["small call beside the interrupted transfer"] = beside(interrupted, pair.begin, every=1)

    if history.crowd:
        if competitor:
            competitor.client.kill()
        each_bytes = int(_CONGESTED.bytes_per_second * _CONGESTION_SECONDS / history.crowd)
        calls["transfer in the crowd"] = pair.crowd(rig, _CONGESTED, history.crowd, history.kind, each_bytes)

    outcomes = {f"{name} {number}": call.outcome() for name in calls for number, call in enumerate(calls[name], 1)}
    return Run(
        bytes_per_second=size / sum(transfer.outcome().seconds for transfer in transfers),
        wait_seconds=sum(waits) / len(waits),
        failures={name: str(outcome) for name, outcome in outcomes.items() if outcome.error},
    )


def _drop_out(rig: Rig, after_seconds: float, seconds: float) -> None:
    time.sleep(after_seconds)
    rig.link.is_down = True
    time.sleep(seconds)
    rig.link.is_down = False
