"""The applications of a bad minute. They use the client agents, and note each call's outcome and each anomaly.

A call is named after its caller and the second at which it is due, so that it can be found in the other program's run.
A caller makes one call after another, and leaves out those that fall due while it waits.
"""

import contextlib
import json
import math
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from faults.lab import CALL_ERRORS, Json
from faults.lab.agents import Response
from faults.lab.bed import Node, gossip_key, instance
from faults.minutes.deployment import SERVICE, Datacenter
from faults.minutes.history import BEAT

PATIENCE_SECONDS = 90
"""Longer than any history, so that no caller gives up a call by itself."""
CURRENT_SECONDS, OUTDATED_SECONDS = 4, 12
"""The ages of the oldest acknowledged change that a view lacks. Between these two, a check has no outcome."""

_PERIOD = BEAT // 2


@dataclass
class Call:
    name: str
    began: float
    ended: float = math.inf
    error: str = "no reply by the end of the history"


class Journal:
    """The clock of a history, and what its callers have seen."""

    def __init__(self, seconds: float) -> None:
        self.origin = time.monotonic()
        self.seconds = seconds
        self.calls: list[Call] = []
        self.checks: dict[str, str] = {}
        """Outcomes that belong to no single request, in the form of `Call.error`."""
        self.views: dict[str, int] = {}
        self.anomalies: dict[str, str] = {}

    def now(self) -> float:
        return time.monotonic() - self.origin

    def sleep_until(self, second: float) -> None:
        time.sleep(max(0, second - self.now()))

    def every(self, period: int, first: int = 0) -> Iterator[int]:
        for second in range(first, int(self.seconds), period):
            if self.now() < second + period / 2:
                self.sleep_until(second)
                yield second

    def call(self, name: str, agent: Node, method: str, path: str, body: Json = None) -> Response | None:
        self.calls.append(call := Call(name, self.now()))
        try:
            response = agent.http(method, path, body, token="", timeout=PATIENCE_SECONDS)
        except CALL_ERRORS as error:
            call.ended, call.error = self.now(), f"{error} after {self.now() - call.began:.1f} s"
            return None
        call.ended, call.error = self.now(), ""
        return response

    def outcomes(self) -> dict[str, str]:
        """The error of each call and check by its name, or "" for a success.

        The calls of a watch have no schedule, and all have one name. Each counts for the beats in which it was open.
        """
        outcomes = dict(self.checks)
        for call in list(self.calls):
            # A keyring's query travels by gossip, which in both programs misses a node now and then. And only Consul
            # repeats a change of the keyring that may have run, which is how a removed key returns.
            if " a key at " in call.name and ("nodes reported success" in call.error or ": EOF" in call.error):
                continue
            if call.name.rpartition(" at ")[2].isdecimal():
                outcomes[call.name] = call.error
            elif call.ended < math.inf:
                for second in range(int(call.began) // BEAT * BEAT, int(call.ended) + 1, BEAT):
                    name = f"{call.name} at {second}"
                    outcomes[name] = outcomes.get(name) or call.error
        return outcomes

    def anomaly(self, kind: str, evidence: str) -> None:
        self.anomalies.setdefault(kind, evidence)


class Writer:
    """Successive writes. Each has a key of its own, whose index shows in the end when it was applied."""

    def __init__(self, journal: Journal, agent: Node, datacenter: Datacenter) -> None:
        self._journal, self._agent, self._datacenter = journal, agent, datacenter
        self._acknowledged: list[int] = []

    def run(self) -> None:
        name = self._datacenter.name
        for second in self._journal.every(_PERIOD):
            if self._journal.call(
                f"write to {name} at {second}", self._agent, "PUT", f"kv/log/{second}?dc={name}", "x"
            ):
                self._acknowledged.append(second)

    def audit(self) -> None:
        acknowledged = list(self._acknowledged)
        entries = self._datacenter.leader().insist("GET", "kv/?recurse&consistent")
        applied = {int(e["Key"][4:]): e["CreateIndex"] for e in entries if e["Key"].startswith("log/")}
        for kind, evidence in write_anomalies(acknowledged, applied).items():
            self._journal.anomaly(f"{kind} in {self._datacenter.name}", evidence)


def write_anomalies(acknowledged: list[int], applied: dict[int, int]) -> dict[str, str]:
    """Judges one caller's writes, which are named by their seconds. `applied` has the Raft index of each."""
    found = {}
    for second in acknowledged:
        if second not in applied:
            found["an acknowledged write is lost"] = f"the write at {second}"
        elif late := [early for early, index in applied.items() if early < second and index > applied[second]]:
            found["a write is applied after a newer, acknowledged one"] = f"that at {late[0]} after that at {second}"
    return found


class Locks:
    """Agents take turns at one lock. They also create sessions, which unlike keys show a write that ran twice."""

    def __init__(self, journal: Journal, agents: list[Node], datacenter: Datacenter) -> None:
        self._journal, self._datacenter = journal, datacenter
        self._sessions = {agent: agent.insist("PUT", "session/create", _session(agent.name))["ID"] for agent in agents}
        self._holders: set[Node] = set()

    def contend(self, agent: Node, first: int) -> None:
        for second in self._journal.every(_PERIOD, first):
            held = agent in self._holders
            self._holders.discard(agent)
            verb = "release" if held else "acquire"
            path = f"kv/lock?{verb}={self._sessions[agent]}"
            response = self._journal.call(f"lock by {agent.name} at {second}", agent, "PUT", path)
            granted = response and json.loads(response.body)
            if held and granted is False:
                self._journal.anomaly("a lock is taken from its holder", f"{agent.name} at {second}")
            if verb == "acquire" and granted:
                if self._holders:
                    self._journal.anomaly("two sessions hold one lock", f"at {self._journal.now():.0f}")
                self._holders.add(agent)

    def create_sessions(self, agent: Node) -> None:
        for second in self._journal.every(BEAT):
            self._journal.call(f"session at {second}", agent, "PUT", "session/create", _session(f"at {second}"))

    def audit(self) -> None:
        names = Counter(session["Name"] for session in self._datacenter.leader().insist("GET", "session/list"))
        if twice := [name for name, count in names.items() if count > 1]:
            self._journal.anomaly("a write is applied twice", f"the session {twice[0]}")


def _session(name: str) -> Json:
    return {"Name": name, "NodeChecks": [], "LockDelay": "1ms"}


class Keyring:
    """Installs a new gossip key and removes it again."""

    def __init__(self, journal: Journal, agent: Node) -> None:
        self._journal, self._agent = journal, agent
        self._removed: dict[str, int] = {}

    def run(self) -> None:
        for second in self._journal.every(BEAT):
            key = gossip_key(second + 1)
            if all(
                self._journal.call(f"{verb} a key at {second}", self._agent, method, "operator/keyring", {"Key": key})
                for verb, method in (("install", "POST"), ("remove", "DELETE"))
            ):
                self._removed[key] = second

    def audit(self, server: Node) -> None:
        removed = dict(self._removed)
        for pool in server.insist("GET", "operator/keyring"):
            for key in removed.keys() & pool["Keys"]:
                self._journal.anomaly("a removed gossip key returns", f"the key of second {removed[key]}")


class Beacon:
    """Changes the port of a datacenter's service to the current second, directly at the leader."""

    def __init__(self, journal: Journal, datacenter: Datacenter) -> None:
        self._journal, self.datacenter = journal, datacenter
        self._acknowledged: dict[int, float] = {}

    def run(self) -> None:
        for second in self._journal.every(BEAT, first=3):
            with contextlib.suppress(*CALL_ERRORS):
                self.datacenter.leader().call("PUT", "catalog/register", instance(SERVICE, Port=second), timeout=2)
                self._acknowledged[second] = self._journal.now()

    def age(self, port: int) -> float:
        """For how long a view with this port has lacked an acknowledged change."""
        now = self._journal.now()
        return now - min((at for later, at in list(self._acknowledged.items()) if later > port), default=now)


class View:
    """What one caller knows of a beacon, by successive reads or by a watch."""

    def __init__(self, journal: Journal, agent: Node, beacon: Beacon, name: str, query: str) -> None:
        self._journal, self._agent, self._beacon = journal, agent, beacon
        self._name = f"{name} of {beacon.datacenter.name}"
        self._path = f"{query}dc={beacon.datacenter.name}"
        self._index = self._port = 0

    def read(self) -> None:
        for second in self._journal.every(_PERIOD):
            if response := self._journal.call(f"{self._name} at {second}", self._agent, "GET", self._path):
                self._see(response)

    def watch(self) -> None:
        """Follows a blocking query as consul-template does."""
        index = 1
        while True:
            path = f"{self._path}&index={index}&wait=60s"
            if response := self._journal.call(self._name, self._agent, "GET", path):
                index = response.index
                self._see(response)
            time.sleep(0.1 if response else 1)

    def check(self, second: int) -> None:
        age = self._beacon.age(self._port)
        if not CURRENT_SECONDS < age < OUTDATED_SECONDS:
            outdated = f"it lacks a change that is {age:.0f} s old" if age > CURRENT_SECONDS else ""
            name = f"freshness of the {self._name} at {second}"
            self._journal.views[name], self._journal.checks[name] = self._port, outdated

    def _see(self, response: Response) -> None:
        at = f"at {self._journal.now():.0f}"
        entries = json.loads(response.body)
        if not entries:
            self._journal.anomaly(f"the {self._name} has no instance, with status 200", at)
            return
        service = entries[0].get("Service", entries[0])
        index = service["ModifyIndex"]
        if index < self._index:
            self._journal.anomaly(f"the {self._name} goes back", f"from index {self._index} to {index} {at}")
        self._index, self._port = index, max(self._port, service.get("Port") or service["ServicePort"])
