"""Writes that name one record and would change another. With default deny, each must leave the state store unchanged.

One permitted write shows that a change would be seen.
"""

import contextlib
import uuid
from dataclasses import dataclass
from pathlib import Path

from faults.lab import ACL, Checks, Failure, Json, Refused, Server, kv
from faults.options import Options

_IMPORTED = Path(__file__).parent / "imported.snap"
"""A snapshot of Consul 1.21.4, in which the peer `p` has exported its node `mine` with the service `api`."""
_NODE_ID = str(uuid.uuid4())
_RULES = {
    "no token": None,
    "service web": 'service "web" { policy = "write" }',
    "node mine": 'node "mine" { policy = "write" }',
}


@dataclass(frozen=True)
class Case:
    caller: str
    """A key of `_RULES`."""
    text: str
    method: str
    args: Json
    permitted: bool = False


def main(options: Options) -> int:
    server, checks = Server(options.binary, acl=ACL, connect={"enabled": False}).ready(), Checks()
    session = _populate(server)
    tokens = {caller: server.token(rules)["SecretID"] if rules else "" for caller, rules in _RULES.items()}
    snapshot = server.save()
    for case in _cases(session):
        server.restore(snapshot)
        before = _state(server.ready())
        if not all(before):
            raise Failure(f"the records to protect are missing: {before}")
        with contextlib.suppress(Refused):
            server.call(case.method, case.args, tokens[case.caller])
        checks.check((_state(server) != before) == case.permitted, f"{case.caller}: {case.text}")
    return checks.exit_code()


def _cases(session: str) -> list[Case]:
    def txn(kind: str, verb: str, **fields: Json) -> tuple[str, Json]:
        return "Txn.Apply", {"Ops": [{kind: {"Verb": verb, **fields}}]}

    def service(verb: str, id: str, name: str) -> tuple[str, Json]:
        return txn("Service", verb, Node="n1", Service={"ID": id, "Service": name})

    check = {"Node": "n1", "CheckID": "db-up", "Name": "x"}
    failed = {**check, "ServiceID": "db", "ServiceName": "web", "Status": "critical"}
    moved = {"Node": "n1", "SkipNodeUpdate": True, "Checks": [{**check, "ServiceID": "web", "Status": "passing"}]}
    renamed = {"ID": _NODE_ID, "Node": "mine", "Address": "127.0.0.6"}
    imported = {"Node": "mine", "PeerName": "p"}
    return [
        Case("service web", "web is deleted", *service("delete", "web", "web"), permitted=True),
        Case("no token", "db is not deregistered", "Catalog.Deregister", {"Node": "n1", "ServiceID": "db"}),
        Case("no token", "db is not deleted under the name consul", *service("delete", "db", "consul")),
        Case("no token", "no service named consul is added", *service("set", "x", "consul")),
        Case("no token", "a session is not destroyed", *txn("Session", "delete", Session={"ID": session})),
        Case("service web", "db is not deleted under the name web", *service("delete", "db", "web")),
        Case("service web", "db's check is not failed", *txn("Check", "set", Check=failed)),
        Case("service web", "db's check is not taken over", "Catalog.Register", moved),
        Case("node mine", "n1 is not taken over by its id", "Catalog.Register", renamed),
        Case("node mine", "a peer's node is not deregistered", "Catalog.Deregister", imported),
        Case("node mine", "a peer's node is not deleted", *txn("Node", "delete", Node=imported)),
    ]


def _populate(server: Server) -> str:
    """Stores a peer's node, a node with the services db and web, and a session with a lock. Returns the session."""
    server.restore(_IMPORTED.read_bytes())
    server.ready()
    node = {"ID": _NODE_ID, "Node": "n1", "Address": "127.0.0.5"}
    checks = [
        {"Node": "n1", "CheckID": "db-up", "Name": "up", "ServiceID": "db", "Status": "passing"},
        {"Node": "n1", "CheckID": "alive", "Name": "alive", "Status": "passing"},
    ]
    server.call("Catalog.Register", {**node, "Service": {"ID": "db", "Service": "db", "Port": 5432}, "Checks": checks})
    server.call("Catalog.Register", {**node, "Service": {"ID": "web", "Service": "web", "Port": 80}})
    settings = {"Node": "n1", "Behavior": "delete", "NodeChecks": ["alive"], "LockDelay": 0}
    session: str = server.call("Session.Apply", {"Op": "create", "Session": settings})
    server.call("KVS.Apply", kv("lock", "locked", Session=session))
    return session


def _state(server: Server) -> list[Json]:
    return [
        server.call("Catalog.NodeServices", {"Node": "n1"})["NodeServices"],
        server.call("Health.NodeChecks", {"Node": "n1"})["HealthChecks"],
        server.call("Session.List")["Sessions"],
        server.call("Catalog.ServiceNodes", {"ServiceName": "api", "PeerName": "p"})["ServiceNodes"],
    ]
