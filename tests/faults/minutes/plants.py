"""Deliberate faults between the callers and the agents, which show that the judge of `bad-minutes` can fail."""

import contextlib
import socket
import threading
import time
from collections import Counter
from collections.abc import Collection
from typing import NoReturn

from faults.lab import CALL_ERRORS, Json, Refused
from faults.lab.agents import PORTS, Response
from faults.lab.bed import Node
from faults.minutes.callers import send
from faults.minutes.safety import OLD

VIOLATIONS = {
    "drop-write": "an acknowledged write is lost",
    "late-write": "a write is applied after a newer",
    "undo-write": "a given-up write undoes its successor",
    "drop-session": "an acknowledged session is lost",
    "repeat-write": "a write is applied twice",
    "grant-lock": "two sessions hold one lock",
    "steal-lock": "a lock is taken from its holder",
    "old-view": "the stale read of dc1 goes back",
    "empty-view": "the read of dc1 has no instance",
    "keep-key": "a removed gossip key returns",
    "drop-key": "an installed gossip key is on no member",
}
"""The plants that break a safety property, each with the beginning of the line that must report it."""

FURTHER_VIOLATIONS = {
    "drop-release": "an acknowledged release is lost",
    "stay-down": "an agent does not recover",
}
"""More of them, for a second run. `grant-lock` would hide the refusal that shows a lost release."""

DIFFERENCES = {
    "stall-writes": "p99 latency",
    "fail-sessions": "failed calls",
    "freeze-watch": "outdated views",
    "swap-writes": "swapped writes",
    "repeat-reads": "attempts",
    "redial": "dials",
}
"""The same for the plants that only a comparison shows."""

_STALL_SECONDS = 12
_TRUE = Response(b"true", 0)


class FaultyAgent:
    """Sends the callers' requests as an agent with these faults would."""

    def __init__(self, plants: Collection[str]) -> None:
        self._plants = plants
        self._counts: Counter[str] = Counter()
        self._first: Response | None = None
        self._stall_end: float | None = None

    def __call__(self, agent: Node, method: str, path: str, body: Json, timeout: float) -> Response:
        def forward() -> Response:
            return send(agent, method, path, body, timeout)

        if path.startswith("kv/log/"):
            if self._strikes("stay-down") and self._counts["stay-down"] > 1:
                raise Refused("500 No known Consul servers")
            if self._strikes("drop-write", 10):
                return _TRUE
            if self._strikes("late-write", 7):
                threading.Timer(5, forward).start()
                raise Refused("given up")
            if self._strikes("stall-writes"):
                self._stall_end = self._stall_end or time.monotonic() + _STALL_SECONDS
                time.sleep(max(0, self._stall_end - time.monotonic()))
        elif path.startswith("kv/overwritten/"):
            if body == OLD and self._strikes("undo-write", 7):
                threading.Timer(timeout + 3, forward).start()
                _time_out(timeout)
            if self._strikes("swap-writes"):
                if body == OLD:
                    _time_out(timeout)
                forward()
                return send(agent, method, path, OLD, timeout)
        elif path == "session/create":
            if self._strikes("drop-session", 3):
                return _TRUE
            if self._strikes("fail-sessions"):
                raise Refused("500 No known Consul servers")
            if self._strikes("repeat-write", 3):
                forward()
        elif "?acquire" in path and self._strikes("grant-lock"):
            forward()
            return _TRUE
        elif "?release" in path and self._strikes("steal-lock", 3):
            forward()
        elif self._drops(method, path):
            return _TRUE
        elif "?stale" in path:
            self._first = self._first or forward()
            if self._strikes("old-view", 10):
                return self._first
            for _ in range(25 * self._strikes("repeat-reads")):
                forward()
            for _ in range(2 * self._strikes("redial")):
                _dial_a_server(agent)
        elif path.startswith("health/") and self._strikes("freeze-watch", 2):
            threading.Event().wait()
        elif path.startswith("catalog/") and "index=" not in path and self._strikes("empty-view", 10):
            return Response(b"[]", 1)
        return forward()

    def _drops(self, method: str, path: str) -> bool:
        """Whether a release or a change of the keyring is acknowledged, and not sent."""
        if path == "operator/keyring":
            return self._strikes("keep-key", 3) if method == "DELETE" else self._strikes("drop-key", 4)
        return "?release" in path and self._strikes("drop-release", 3)

    def _strikes(self, plant: str, one_in: int = 1) -> bool:
        self._counts[plant] += 1
        return plant in self._plants and self._counts[plant] % one_in == 0


def _time_out(seconds: float) -> NoReturn:
    time.sleep(seconds)
    raise TimeoutError("timed out")


def _dial_a_server(agent: Node) -> None:
    with contextlib.suppress(*CALL_ERRORS):
        socket.create_connection((agent.conf["retry_join"][0], PORTS["server"]), 1, (agent.ip, 0)).close()
