"""The applications of a bad minute. They use the client agents, and note each call with its outcome.

A call is named after its caller and the second at which it is due, so that it can be found in the other program's run.
It is made at that second, whether or not the caller's earlier calls have ended. Only a lock's calls are sequential.
"""

import base64
import contextlib
import json
import math
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace

from faults.lab import CALL_ERRORS, Json, until
from faults.lab.agents import Response
from faults.lab.bed import Node, gossip_key, instance
from faults.minutes import safety
from faults.minutes.deployment import SERVICE, Datacenter, responds
from faults.minutes.history import BEAT, LEAD_SECONDS
from faults.minutes.safety import NEW, OLD, Call, Exemptions, Finding, LockCall, Overwrite, Replica, Tenure

PATIENCE_SECONDS = 90
"""Longer than any history, so that only `ImpatientWriter` gives up calls."""
GIVE_UP_SECONDS = 2
OUTDATED_SECONDS = 12
"""A view is outdated if it lacks a change that was acknowledged this long ago."""

_READ_BACK_SECONDS = 0.5
"""From an acknowledgement to the read. By then a server has applied both of two writes that arrived together."""
_PERIOD = BEAT // 2
_THREADS_MAX = 1000

type Send = Callable[[Node, str, str, Json, float], Response]
"""Makes a request to an agent, with a method, a path, a body and a timeout in seconds."""


def send(agent: Node, method: str, path: str, body: Json, timeout: float) -> Response:
    return agent.http(method, path, body, token="", timeout=timeout)


class Journal:
    """The clock of a history, and what its callers have seen."""

    def __init__(self, seconds: float, sender: Send = send, patient_from: int = 0) -> None:
        self.origin = time.monotonic()
        self.seconds = seconds
        self.patient_from = patient_from
        """The second at which the callers begin that wait for their writes."""
        self.calls: list[Call] = []
        self.outdated: list[str] = []
        """The checks that have found a view outdated."""
        self.queued: dict[str, Call] = {}
        """For each call that fell due behind an earlier call, that earlier call."""
        self.tasks: list[Future[None]] = []
        self._pool = ThreadPoolExecutor(_THREADS_MAX)
        self._send = sender

    def now(self) -> float:
        return time.monotonic() - self.origin

    def sleep_until(self, second: float) -> None:
        time.sleep(max(0, second - self.now()))

    def start(self, task: Callable[..., None], *arguments: object) -> Future[None]:
        self.tasks.append(future := self._pool.submit(task, *arguments))
        return future

    def every(self, period: int, first: int = 0) -> Iterator[int]:
        for second in range(first, int(self.seconds), period):
            self.sleep_until(second)
            yield second

    def repeat(self, period: int, task: Callable[[int], None], first: int = 0) -> None:
        """Starts a task at each due second, and does not wait for it."""
        for second in self.every(period, first):
            self.start(task, second)

    def call(
        self, name: str, agent: Node, method: str, path: str, body: Json = None, timeout: float = PATIENCE_SECONDS
    ) -> tuple[Call, Response | None]:
        self.calls.append(call := Call(name, self.now()))
        try:
            response = self._send(agent, method, path, body, timeout)
        except CALL_ERRORS as error:
            call.ended, call.error = self.now(), f"{error} after {self.now() - call.began:.1f} s"
            call.is_given_up = isinstance(error, TimeoutError) and timeout < PATIENCE_SECONDS
            return call, None
        call.ended, call.error = self.now(), ""
        return call, response

    def outcomes(self, exemptions: Exemptions) -> dict[str, str]:
        """The error of each call by its name, or "" for a success.

        The calls of a watch have no schedule, and all have one name. Each counts for the beats in which it was open.
        """
        outcomes: dict[str, str] = {}
        for call in self._comparable(exemptions):
            if _due(call.name) is not None:
                outcomes[call.name] = call.error
            elif call.ended < math.inf:
                for second in range(int(call.began) // BEAT * BEAT, int(call.ended) + 1, BEAT):
                    name = f"{call.name} at {second}"
                    outcomes[name] = outcomes.get(name) or call.error
        return outcomes

    def waits(self, exemptions: Exemptions) -> dict[str, tuple[float, bool]]:
        """For each scheduled call, the seconds from its due time to its end, and whether it was served."""
        calls = self.queued | {call.name: call for call in self._comparable(exemptions)}
        return {
            name: (round(min(call.ended, self.now()) - due, 3), not call.error)
            for name, call in calls.items()
            if (due := _due(name)) is not None
        }

    def _comparable(self, exemptions: Exemptions) -> Iterator[Call]:
        """All calls, but for given-up writes, and the changes of the keyring that the history has made fail.

        Such a change waits for each member that gossip has not yet given up, which takes a random time in both
        programs. And only Consul repeats a change that was cut off, at the risk of bringing a removed key back.
        """
        for call in list(self.calls):
            lacks_member = "nodes reported success" in call.error and exemptions.outside_gossip(call.began, call.ended)
            was_cut_off = ": EOF" in call.error and exemptions.cut_off(call, is_far=True)
            if not call.is_given_up and not (" a key at " in call.name and (lacks_member or was_cut_off)):
                yield call


def _due(name: str) -> float | None:
    _, at, second = name.rpartition(" at ")
    return float(second) if at else None


class Writer:
    """Successive writes. Each has a key of its own, whose index shows in the end when it was applied."""

    def __init__(self, journal: Journal, agent: Node, datacenter: Datacenter) -> None:
        self._journal, self._agent, self._datacenter = journal, agent, datacenter
        self._ended: dict[int, Call] = {}

    def run(self) -> None:
        self._journal.repeat(_PERIOD, self._write, self._journal.patient_from)

    def _write(self, second: int) -> None:
        name = self._datacenter.name
        path = f"kv/log/{second}?dc={name}"
        self._ended[second], _ = self._journal.call(f"write to {name} at {second}", self._agent, "PUT", path, "x")

    def audit(self, exemptions: Exemptions) -> Iterator[Finding]:
        writes, name = dict(self._ended), self._datacenter.name
        entries = _keys(self._datacenter)
        applied = {int(e["Key"][4:]): e["CreateIndex"] for e in entries if e["Key"].startswith("log/")}
        for finding in safety.write_findings(writes, applied, exemptions, is_far=name != "dc1"):
            yield replace(finding, kind=f"{finding.kind} in {name}")


class ImpatientWriter:
    """Gives up a write that takes too long, writes another value to the same key, and reads that value back."""

    def __init__(self, journal: Journal, agent: Node, datacenter: Datacenter) -> None:
        self._journal, self._agent, self._datacenter = journal, agent, datacenter
        self._overwrites: dict[str, Overwrite] = {}
        self.swapped = 0
        """Known after the audit."""

    def run(self) -> None:
        self._journal.repeat(_PERIOD, self._write)

    def _write(self, second: int) -> None:
        # After a fault's start and ahead of the other callers, so that the agent has had no sign of the fault.
        due = second + _PERIOD - LEAD_SECONDS / 2
        self._journal.sleep_until(due)
        key, name = f"overwritten/{second}", self._datacenter.name
        request = (self._agent, "PUT", f"kv/{key}?dc={name}")
        first, _ = self._journal.call(f"impatient write to {name} at {due:g}", *request, OLD, GIVE_UP_SECONDS)
        if not first.is_given_up:
            return
        successor = first
        while successor.is_given_up:
            due += GIVE_UP_SECONDS
            patience = GIVE_UP_SECONDS if due < self._journal.patient_from else PATIENCE_SECONDS
            successor, _ = self._journal.call(f"overwrite in {name} at {due:g}", *request, NEW, patience)
        if not successor.error:
            self._overwrites[key] = overwrite = Overwrite(first, successor)
            time.sleep(_READ_BACK_SECONDS)
            overwrite.read_back = until(lambda: self._read(key), PATIENCE_SECONDS, pause=_READ_BACK_SECONDS)

    def _read(self, key: str) -> str:
        """Reads at the leader, because a read through the agent could wait until both writes have been applied."""
        return self._datacenter.leader().http("GET", f"kv/{key}?raw&consistent", timeout=2).body.decode()

    def audit(self, exemptions: Exemptions) -> Iterator[Finding]:
        overwrites, name = dict(self._overwrites), self._datacenter.name
        values = {entry["Key"]: base64.b64decode(entry["Value"] or "").decode() for entry in _keys(self._datacenter)}
        audited = [replace(overwrite, final=values.get(key)) for key, overwrite in overwrites.items()]
        self.swapped = sum(overwrite.is_swapped for overwrite in audited)
        for finding in safety.overwrite_findings(audited, exemptions, is_far=name != "dc1"):
            yield replace(finding, kind=f"{finding.kind} in {name}")


def _keys(datacenter: Datacenter) -> Json:
    # A list without any key is an error.
    datacenter.leader().insist("PUT", "kv/audit", "x")
    return datacenter.leader().insist("GET", "kv/?recurse&consistent")


class Locks:
    """Agents take turns at one lock. They also create sessions, which unlike keys show a write that ran twice."""

    def __init__(self, journal: Journal, agents: list[Node], datacenter: Datacenter) -> None:
        self._journal, self._datacenter = journal, datacenter
        self._sessions = {agent: agent.insist("PUT", "session/create", _session(agent.name))["ID"] for agent in agents}
        self._tenures: list[Tenure] = []
        self._calls: list[LockCall] = []
        self._created: list[str] = []

    def contend(self, agent: Node, first: int) -> None:
        """Each call depends on the one before. A call that falls due meanwhile counts as waiting for that one."""
        tenure: Tenure | None = None
        call = Call("", 0, 0)
        for second in self._journal.every(_PERIOD, self._journal.patient_from + first):
            name = f"lock by {agent.name} at {second}"
            if call.ended > second + _PERIOD / 2:
                self._journal.queued[name] = call
                continue
            if tenure:
                tenure.ended = self._journal.now()
            path = f"kv/lock?{'release' if tenure else 'acquire'}={self._sessions[agent]}"
            # A call that never ends may be applied too, so it is noted before it is sent.
            self._calls.append(noted := LockCall(agent.name, bool(tenure), Call(name, self._journal.now())))
            call, response = self._journal.call(name, agent, "PUT", path)
            granted = response and json.loads(response.body)
            noted.call, noted.is_refused = call, granted is False
            if tenure:
                tenure.is_lost, tenure = granted is False, None
            elif granted:
                self._tenures.append(tenure := Tenure(agent.name, call.ended))

    def create_sessions(self, agent: Node) -> None:
        def create(second: int) -> None:
            name = f"session at {second}"
            if self._journal.call(name, agent, "PUT", "session/create", _session(name))[1]:
                self._created.append(name)

        self._journal.repeat(BEAT, create, self._journal.patient_from)

    def audit(self, exemptions: Exemptions) -> Iterator[Finding]:
        if not self._tenures:
            yield Finding("the lock is never granted", "although no fault begins before the first call")
        calls = list(self._calls)
        releases = [(each.contender, each.call) for each in calls if each.is_release]
        yield from safety.lock_findings(list(self._tenures), releases, exemptions)
        yield from safety.release_findings(calls, exemptions)
        created = list(self._created)
        names = Counter(each["Name"] for each in self._datacenter.leader().insist("GET", "session/list?consistent"))
        yield from (Finding("a write is applied twice", f"the {name}") for name, count in names.items() if count > 1)
        yield from (Finding("an acknowledged session is lost", f"the {name}") for name in created if name not in names)


def _session(name: str) -> Json:
    return {"Name": name, "NodeChecks": [], "LockDelay": "1ms"}


class Keyring:
    """Installs a new gossip key and removes it again."""

    def __init__(self, journal: Journal, agent: Node, members: list[Node]) -> None:
        self._journal, self._agent, self._members = journal, agent, members
        self._never_installed: list[int] = []
        self._removed: dict[int, list[Call]] = {}

    def run(self) -> None:
        self._journal.repeat(BEAT, self._rotate, self._journal.patient_from)

    def _rotate(self, second: int) -> None:
        calls, body = [], {"Key": gossip_key(second + 1)}
        for verb, method in (("install", "POST"), ("remove", "DELETE")):
            call, _ = self._journal.call(f"{verb} a key at {second}", self._agent, method, "operator/keyring", body)
            if call.error:
                return
            if verb == "install" and not any(body["Key"] in text for text in self._rings().values()):
                self._never_installed.append(second)
            calls.append(call)
        self._removed[second] = calls

    def _rings(self) -> dict[str, str]:
        """Reads the members' files, because a listing of the keys only counts their holders."""
        return {it.name: "".join(file.read_text() for file in it.data.glob("serf/*.keyring")) for it in self._members}

    def audit(self, exemptions: Exemptions) -> Iterator[Finding]:
        removed, rings = dict(self._removed), self._rings()
        for second in list(self._never_installed):
            yield Finding("an installed gossip key is on no member", f"the key of second {second}")
        for name, text in rings.items():
            if gossip_key(0) not in text:
                yield Finding("the primary gossip key is lost", f"on {name}")
        for second, calls in removed.items():
            holders = [name for name, text in rings.items() if gossip_key(second + 1) in text]
            yield from safety.key_findings(second, calls, holders, exemptions)


class Beacon:
    """Changes the port of a datacenter's service to the current second, directly at the leader."""

    def __init__(self, journal: Journal, datacenter: Datacenter) -> None:
        self._journal, self.datacenter = journal, datacenter
        self._acknowledged: dict[int, float] = {}
        self.replicas: list[Replica] = []

    def run(self) -> None:
        for second in self._journal.every(BEAT, first=3):
            with contextlib.suppress(*CALL_ERRORS):
                self.datacenter.leader().call("PUT", "catalog/register", instance(SERVICE, Port=second), timeout=2)
                self._acknowledged[second] = self._journal.now()

    def follow(self, server: Node) -> None:
        """Notes which change a server has, shortly before each call of the readers."""
        for second in self._journal.every(_PERIOD, first=1):
            self._journal.sleep_until(second + 0.5)
            with contextlib.suppress(*CALL_ERRORS):
                if responds(server):
                    for entry in server.call("GET", f"catalog/service/{SERVICE}?stale", timeout=1):
                        self.replicas.append(Replica(server.name, self._journal.now(), entry["ModifyIndex"]))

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
        self._port = 0
        self._reads: list[tuple[Call, int]] = []
        self._empty: list[Call] = []

    def read(self) -> None:
        self._journal.repeat(_PERIOD, self._read)

    def _read(self, second: int) -> None:
        self._get(f"{self._name} at {second}", self._path)

    def watch(self) -> None:
        """Follows a blocking query as consul-template does."""
        index = 1
        while True:
            if response := self._get(self._name, f"{self._path}&index={index}&wait=60s"):
                index = response.index
            time.sleep(0.1 if response else 1)

    def check(self, second: int) -> None:
        if self._beacon.age(self._port) >= OUTDATED_SECONDS:
            self._journal.outdated.append(f"{self._name} at {second}")

    def audit(self, exemptions: Exemptions) -> Iterator[Finding]:
        for call in list(self._empty):
            yield Finding(f"the {self._name} has no instance, with status 200", f"at {call.ended:.0f}")
        yield from safety.view_findings(self._name, list(self._reads), list(self._beacon.replicas), exemptions)

    def _get(self, name: str, path: str) -> Response | None:
        call, response = self._journal.call(name, self._agent, "GET", path)
        if response and (entries := json.loads(response.body)):
            service = entries[0].get("Service", entries[0])
            self._reads.append((call, service["ModifyIndex"]))
            self._port = max(self._port, service.get("Port") or service["ServicePort"])
        elif response:
            self._empty.append(call)
        return response
