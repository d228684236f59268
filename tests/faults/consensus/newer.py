"""Fields of Consul 1.22 and 2.0, and one that no version has yet, come from an agent and from a leader.

None may be dropped silently.
"""

import gzip
from pathlib import Path

from faults.lab import Checks, Failure, Json, Refused, Server, entry, kv, raft
from faults.options import Options

_REGISTER, _TOKEN_SET, _AUTH_METHOD_SET, _KVS = 0, 17, 27, 2  # message types in the log
_PORTS = [{"Name": "http", "Port": 8080, "Default": True}, {"Name": "metrics", "Port": 9090, "Default": False}]
_WITH_PORTS = {"Node": "n1", "Address": "127.0.0.1", "Service": {"ID": "web", "Service": "web", "Ports": _PORTS}}
_WITH_UNKNOWN_FIELD = {
    "Node": "n2",
    "Address": "127.0.0.1",
    "Service": {"ID": "later", "Service": "later", "FieldOfTomorrow": "value-of-tomorrow"},
}


def main(options: Options) -> int:
    checks = Checks()
    _as_leader(checks, options.binary)
    _as_follower(checks, options.binary)
    return checks.exit_code()


def _as_leader(checks: Checks, binary: Path) -> None:
    server = Server(binary, "leader").ready()

    def service(name: str) -> Json:
        return server.call("Health.ServiceNodes", {"ServiceName": name})["Nodes"][0]["Service"]

    server.call("Catalog.Register", _WITH_PORTS)
    checks.check(service("web").get("Ports") == _PORTS, "as leader: a service keeps its Ports")

    name = {"Kind": "service-defaults", "Name": "web"}
    server.call("ConfigEntry.Apply", entry({**name, "Protocol": "http", "MaxRequestHeadersKB": 96}))
    encoded = server.call("ConfigEntry.Get", name)
    checks.check("MaxRequestHeadersKB" in encoded, "as leader: service-defaults keep MaxRequestHeadersKB")

    try:
        server.call("Catalog.Register", _WITH_UNKNOWN_FIELD)
        accounted_for = "FieldOfTomorrow" in service("later")
    except Refused as error:
        accounted_for = "FieldOfTomorrow" in str(error)
    checks.check(accounted_for, "as leader: an unknown field with a value is kept, or refused by name")
    server.stop()


def _as_follower(checks: Checks, binary: Path) -> None:
    follower = Server(binary, "follower", node_id=raft.FOLLOWER_ID, bootstrap_expect=0)
    token = {
        "AccessorID": raft.FOLLOWER_ID,
        "SecretID": raft.LEADER_ID,
        "Name": "name-of-token",
        "Description": "known-field",
    }
    commands: list[tuple[int, Json]] = [
        (_REGISTER, _WITH_PORTS),
        (_REGISTER, _WITH_UNKNOWN_FIELD),
        (_TOKEN_SET, {"Tokens": [token]}),
        (_AUTH_METHOD_SET, {"AuthMethods": [{"Name": "m", "Type": "jwt", "TokenNameFormat": "format-of-name"}]}),
        (_KVS, kv("set", "last")),
    ]
    if not raft.commit(follower, commands, lambda: follower.get("last", AllowStale=True)):
        raise Failure("the follower did not apply the log")
    snapshot = gzip.decompress(follower.save(stale=True))
    for what, value in (
        ("a known field", b"known-field"),
        ("Ports", b"metrics"),
        ("a token's Name", b"name-of-token"),
        ("TokenNameFormat", b"format-of-name"),
        ("an unknown field", b"value-of-tomorrow"),
    ):
        checks.check(value in snapshot, f"as follower: its snapshot has {what}")
