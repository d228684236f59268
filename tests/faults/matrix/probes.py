"""The probes. Each makes an attempt every second, whether or not its earlier attempts have finished."""

import contextlib
import functools
import itertools
import subprocess
import threading
import time
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import IO

from faults.lab import CALL_ERRORS, Json, Refused, dns, spawn, until
from faults.lab.agents import PORTS
from faults.lab.processes import core_waits
from faults.matrix import judge, xds
from faults.matrix.deployment import PEER, Deployment, instance
from faults.matrix.plan import DEADLINE, PERIOD, PROBES
from faults.matrix.watches import Beacon, Watch, background, blocking_query

type Call = Callable[[], object]
"""An attempt, which fails by raising one of `CALL_ERRORS`."""

_BEACON_TIMEOUT = 6
_WAITING_SHARE_MAX = 0.75
_WITH_PEERING = ("query-failover", "query-dns", "peer-read", "peer-watch")
"""The secondary has no peering, and so lacks these probes."""


class Probes:
    """Starts at once, and runs until the process exits."""

    def __init__(self, deployment: Deployment, rust_client: Path) -> None:
        self._deployment = deployment
        self._agent = deployment.agent
        self._session = ""
        self._session_creation = threading.Lock()
        self._ports = itertools.count(1)
        self.starved = 0.0
        """The seconds in which the harness or the agent hardly got a core. The reader resets it."""
        self.resting: Collection[str] = ()
        """The probes that make no attempt at present."""
        self.attempts: dict[str, list[judge.Attempt]] = {
            name: [] for name in PROBES if not (deployment.in_secondary and name in _WITH_PEERING)
        }
        calls = self._calls() | self._watches(rust_client)
        background(self._pace, {name: call for name, call in calls.items() if name in self.attempts})
        background(self._count_starvation)
        background(self._keep_toggling_maintenance)

    def failing(self, seconds: float) -> dict[str, str]:
        """The probes that have not worked throughout the last seconds, with their last errors."""
        since = time.monotonic() - seconds
        return {
            name: next((attempt.error for attempt in reversed(attempts) if attempt.error), "no attempt")
            for name, attempts in self.attempts.items()
            if not judge.works(attempts[-30:], since)
        }

    def _calls(self) -> dict[str, Call]:
        remote = self._deployment.remote_datacenter
        return {
            "read": lambda: self._get("kv/constant"),
            "stale-read": lambda: self._get("kv/constant?stale"),
            "leaf": lambda: self._get("agent/connect/ca/leaf/web"),
            "write": lambda: _require(self._put("kv/written", str(time.time()))),
            "register": lambda: self._put("agent/service/register", {"Name": "moving", "Port": next(self._ports)}),
            "dns": lambda: self._resolve("near.service.consul"),
            "dns-recursion": lambda: self._resolve(f"{time.time_ns()}.example"),
            "query": lambda: _require(self._get("query/near/execute")["Nodes"]),
            "query-failover": lambda: _require(self._get("query/far/execute?stale")["Nodes"]),
            "query-dns": lambda: self._resolve("far.query.consul"),
            "lock": self._confirm_lock,
            "remote-read": lambda: self._get(f"catalog/service/far?dc={remote}"),
            "remote-cached": lambda: self._get(f"health/service/far?cached&dc={remote}"),
            "peer-read": lambda: self._get(f"health/service/far?stale&peer={PEER}"),
        }

    def _watches(self, rust_client: Path) -> dict[str, Call]:
        deployment = self._deployment

        def write(path: str, body: Json) -> None:
            deployment.healthy_server().http("PUT", path, body, timeout=_BEACON_TIMEOUT)

        def query(path: str) -> Callable[[], Iterable[bytes]]:
            return functools.partial(blocking_query, self._agent, path, deployment.token)

        key = _beacon(lambda value: write("kv/beacon", value))
        service = _beacon(lambda value: write("catalog/register", instance("beacon", value, Connect={"Native": True})))
        exported = _beacon(lambda value: deployment.peer.http("PUT", "catalog/register", instance("beacon", value)))
        return {
            "watch": _watch(key, query("kv/beacon?raw")),
            "stale-watch": _watch(key, query("kv/beacon?raw&stale")),
            "health-watch": _watch(service, query("health/service/beacon?passing")),
            "peer-watch": _watch(exported, query(f"health/service/beacon?peer={PEER}")),
            "xds": _watch(service, lambda: xds.endpoints(self._agent, "proxy", deployment.token)),
            "client-watch": self._start_rust_client(rust_client, key).require_current,
        }

    def _pace(self, calls: dict[str, Call]) -> None:
        due = time.monotonic()
        for name, call in itertools.cycle(calls.items()):
            due += PERIOD / len(calls)
            time.sleep(max(0, due - time.monotonic()))
            background(self._attempt, name, call)

    def _count_starvation(self) -> None:
        while True:
            start = time.monotonic()
            before = core_waits(self._agent.process.pid)
            time.sleep(PERIOD)
            waits = [total - before.get(thread, 0) for thread, total in core_waits(self._agent.process.pid).items()]
            elapsed = time.monotonic() - start
            if max([elapsed - PERIOD, *waits]) > PERIOD * _WAITING_SHARE_MAX:
                self.starved += elapsed

    def _attempt(self, name: str, call: Call) -> None:
        if name in self.resting:
            return
        start = time.monotonic()
        failure = None
        try:
            call()
        except Exception as error:  # a malformed response is an outage too
            failure = str(error) or repr(error)
        self.attempts[name].append(judge.Attempt(start, time.monotonic(), failure))

    def _get(self, path: str) -> Json:
        return _require(self._agent.call("GET", path, None, self._deployment.token, DEADLINE))

    def _put(self, path: str, body: Json = None) -> Json:
        return self._agent.call("PUT", path, body, self._deployment.token, DEADLINE)

    def _resolve(self, name: str) -> None:
        dns.resolve((self._agent.host.ip, PORTS["dns"]), name, DEADLINE)

    def _confirm_lock(self) -> None:
        """Acquires the lock again as its holder. After a lost session, the lock delay counts as an outage."""
        with self._session_creation:
            self._session = session = self._session or self._put("session/create")["ID"]
        try:
            _require(self._put(f"kv/lock?acquire={session}"))
        except Refused as error:
            if "invalid session" in str(error) and self._session == session:
                self._session = ""
            raise

    def _keep_toggling_maintenance(self) -> None:
        """Unlike the other probes, an attempt undoes the last one, and so has to wait for it."""
        while True:
            start = time.monotonic()
            self._attempt("maintenance", self._toggle_maintenance)
            time.sleep(max(0, start + PERIOD - time.monotonic()))

    def _toggle_maintenance(self) -> None:
        """Succeeds when the catalog shows the change, whatever the status of the request is."""

        def drained() -> bool:
            return bool(self._deployment.healthy_server().call("GET", "health/checks/drained?stale", timeout=DEADLINE))

        def request() -> None:
            with contextlib.suppress(*CALL_ERRORS):
                self._put(f"agent/service/maintenance/drained?enable={str(wanted).lower()}")

        wanted = not drained()
        background(request)
        time.sleep(0.2)
        if not until(lambda: drained() == wanted, DEADLINE - 0.2, pause=0.2):
            raise Refused(f"the catalog does not show the {'start' if wanted else 'end'} of maintenance")

    def _start_rust_client(self, program: Path, key: Beacon) -> Watch:
        deployment = self._deployment
        files = deployment.authority.files("client", deployment.datacenter)
        env = {
            "CONSUL_CACERT": files["ca_file"],
            "CONSUL_CLIENT_CERT": files["cert_file"],
            "CONSUL_CLIENT_KEY": files["key_file"],
            "CONSUL_HTTP_TOKEN": deployment.token,
        }
        servers = ",".join(server.rpc_address for server in deployment.servers)
        command = [*deployment.client_host.enter, program, servers, "beacon", deployment.datacenter]
        watch = Watch(key)
        background(self._read_rust_client, spawn(command, stdout=subprocess.PIPE, env=env).stdout, watch)
        return watch

    def _read_rust_client(self, lines: IO[bytes], watch: Watch) -> None:
        for line in lines:
            match line.decode().strip().split(maxsplit=2):
                case ["watch", value]:
                    watch.show(value.encode())
                case ["read" | "write" as kind, seconds, outcome]:
                    now = time.monotonic()
                    attempt = judge.Attempt(now - float(seconds), now, None if outcome == "ok" else outcome)
                    self.attempts[f"client-{kind}"].append(attempt)


def _beacon(write: Callable[[str], object]) -> Beacon:
    beacon = Beacon()
    background(beacon.keep_writing, write)
    return beacon


def _watch(beacon: Beacon, responses: Callable[[], Iterable[bytes]]) -> Call:
    watch = Watch(beacon)
    background(watch.follow, responses)
    return watch.require_current


def _require(result: Json) -> Json:
    if not result:
        raise Refused(f"the result is {result!r}")
    return result
