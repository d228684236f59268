"""One log must give one state on proconsul and on Consul, and neither may damage the other.

Without --consul, a scripted leader stands in for Consul's, and refusals are shown to leave the log unchanged. With
--consul, the same cases are also run in a cluster of both.
"""

import contextlib
import json
from pathlib import Path

from faults.lab import Checks, Failure, Json, Refused, Server, flood, leader, raft, until, wait_for
from faults.load.datacenter import set_keys
from faults.options import Options

_TXN = 8  # the message type of a transaction in the log
_KEYS = 8400
_READS = 127  # of all those keys: over a million results, which proconsul's own leader would refuse
_REFUSED_TRANSACTIONS: dict[str, list[Json]] = {
    "a write beside the deletion of an unknown intention": [
        {"KV": {"Verb": "set", "DirEnt": {"Key": "refused"}}},
        {"Intention": {"Op": "delete", "Intention": {"ID": "11111111-1111-1111-1111-111111111111"}}},
    ],
    "an intention operation without an intention": [{"Intention": {"Op": "delete"}}],
}


def main(options: Options) -> int:
    checks = Checks()
    _as_follower(checks, options.binary)
    stopped = _as_leader(checks, options.binary)
    if options.consul:
        _beside_consul(checks, options.binary, options.consul)
        intruder = Server(options.consul, stopped.name, data_dir=str(stopped.data))
        checks.check(until(lambda: not intruder.running, 10), "Consul refuses to start on proconsul's data directory")
    return checks.exit_code()


def _as_follower(checks: Checks, binary: Path) -> None:
    follower = Server(binary, "follower", node_id=raft.FOLLOWER_ID, bootstrap_expect=0)
    fill = [{"KV": {"Verb": "set", "DirEnt": {"Key": f"tree/{number}"}}} for number in range(_KEYS)]
    large = [{"KV": {"Verb": "set", "DirEnt": {"Key": "acknowledged", "Value": "x"}}}]
    large += [{"KV": {"Verb": "get-tree", "DirEnt": {"Key": "tree/"}}}] * _READS
    commands = [(_TXN, {"Ops": fill}), (_TXN, {"Ops": large})]
    applied = raft.commit(follower, commands, lambda: follower.get("acknowledged", AllowStale=True))
    checks.check(applied, "a committed transaction with a million results is applied")
    follower.stop()


def _as_leader(checks: Checks, binary: Path) -> Server:
    """Returns the server, stopped."""
    server = Server(binary, "alone", connect={"enabled": False}).ready()
    server.settle()
    for name, operations in _REFUSED_TRANSACTIONS.items():
        # The leader's own tasks write now and then, so one attempt without a new entry is the proof.
        unlogged = any(_is_refused_before_log(server, operations) for _ in range(3))
        checks.check(unlogged, f"refused before the log: {name}")
    server.stop()
    checks.check((server.data / "mdb").exists(), "the data directory has `mdb`, on which Consul refuses to start")
    return server


def _is_refused_before_log(server: Server, operations: list[Json]) -> bool:
    before = server.last_index()
    try:
        refused = bool(server.call("Txn.Apply", {"Ops": operations})["Errors"])
    except Refused:
        refused = True
    return refused and server.last_index() == before


def _beside_consul(checks: Checks, binary: Path, consul_binary: Path) -> None:
    common: Json = {"performance": {"raft_multiplier": 5}, "autopilot": {"server_stabilization_time": "1s"}}
    consul = Server(consul_binary, "consul", admin=True, **common).ready()
    server = Server(binary, "proconsul", bootstrap_expect=0, retry_join=[consul.serf], **common)
    wait_for("both are voters", lambda: consul.voters() == 2, 90)

    def agree(key: str, barrier: str) -> bool:
        """Compares a key once both have applied a later write."""
        caught_up = until(
            lambda: server.put(barrier) and all(s.get(barrier, AllowStale=True) for s in (consul, server)), 60, 1
        )
        return bool(caught_up) and consul.keys(key, AllowStale=True) == server.keys(key, AllowStale=True)

    flood(consul.addr, set_keys("tree/", _KEYS, "", per_transaction=1200))
    large = [{"KV": {"Verb": "set", "Key": "acknowledged", "Value": "eA=="}}]
    large += [{"KV": {"Verb": "get-tree", "Key": "tree/"}}] * _READS
    status, body = consul.http("PUT", "/v1/txn", json.dumps(large))
    if status != 200:
        raise Failure(f"Consul did not commit the large transaction: {status} {body[:200]!r}")
    checks.check(
        agree("acknowledged", "barrier/large"), "a large transaction that Consul's leader committed is applied"
    )

    def proconsul_leads() -> bool:
        if leader([consul, server]) is consul:
            consul.cli("operator", "raft", "transfer-leader")
        return leader([consul, server]) is server

    wait_for("proconsul leads", proconsul_leads, 90, pause=1)
    server.ready()
    for number, (name, operations) in enumerate(_REFUSED_TRANSACTIONS.items()):
        with contextlib.suppress(Refused):
            server.call("Txn.Apply", {"Ops": operations})
        checks.check(agree("refused", f"barrier/{number}"), f"Consul keeps running, with the same keys, after {name}")
    server.stop()
    consul.stop()
