"""The measurements. Each part sets up its agents, and then yields the seconds of its rows, once for each repeat."""

import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from faults.distance.callers import Call, when_idle
from faults.distance.deployment import Deployment
from faults.lab import ACL, ROOT, Failure, is_consul, wait_for
from faults.lab.agents import PORTS, SETUP_SECONDS, Agent
from faults.lab.bed import instance

Repeats = Iterator[dict[str, float]]

_LONE_WRITE = "a lone write at the leader"
_AMONG_8, _AMONG_64 = "a write among 8 writers", "a write among 64 writers"
_AGENT_REPLY, _WAN_REPLY = "client agent: a later reply of 3 MiB", "other datacenter: a later reply of 3 MiB"
GOALS = {_LONE_WRITE: 1.1, _AMONG_8: 1.1, _AMONG_64: 1.1, _AGENT_REPLY: 2.0, _WAN_REPLY: 2.0}
"""The most round trips of a row."""

_SMALL, _LARGE = 100, 256 << 10
_PACKET_WITH_DATA_BYTES = 2000
"""Heartbeats, probes and health checks are shorter."""


def _writes(deployment: Deployment) -> Repeats:
    (leader, follower, _), trip = deployment.datacenter(3), deployment.round_trip
    write, large = Call(leader, "PUT", "kv/small", _SMALL), Call(leader, "PUT", "kv/large", _LARGE)
    while True:
        yield {
            _LONE_WRITE: when_idle(write.once, trip),
            "a lone write at a follower": when_idle(Call(follower, "PUT", "kv/small", _SMALL).once, trip),
            "a write 5 ms after another": write.repeat(callers=1, calls=9, pause=0.005),
            _AMONG_8: write.repeat(callers=8, calls=15, spread=trip),
            _AMONG_64: write.repeat(callers=64, calls=15, spread=trip),
            "a write, while five begin in each round trip": write.repeat(callers=50, calls=1, spread=10 * trip),
            "a lone write of 256 KiB": when_idle(large.once, trip),
            "a write of 256 KiB among 8 writers": large.repeat(callers=8, calls=5, spread=trip),
        }


def _reads(deployment: Deployment) -> Repeats:
    (leader, follower, _), trip = deployment.datacenter(3), deployment.round_trip
    read = Call(leader, "GET", "kv/small?consistent")

    def watch() -> float:
        index = follower.http("GET", "kv/small?stale").index
        with ThreadPoolExecutor(1) as pool:
            pool.submit(leader.call, "PUT", "kv/small", str(index))
            return _get(follower, f"kv/small?stale&index={index}")

    while True:
        yield {
            "a lone consistent read": when_idle(read.once, trip),
            "a consistent read among 8 readers": read.repeat(callers=8, calls=15, spread=trip),
            "from a write to a watcher at a follower": when_idle(watch, trip),
        }


def _log(deployment: Deployment) -> Repeats:
    servers = deployment.datacenter(3)
    while True:
        yield {"a follower catches up with 3,000 writes": _catch_up(deployment, servers, writes=3000)}


def _snapshot(deployment: Deployment) -> Repeats:
    # Consul's WAL keeps serving truncated entries, and would send no snapshot.
    store = {"raft_logstore": {"backend": "boltdb"}} if is_consul(deployment.binary) else {}
    servers = deployment.datacenter(
        3, raft_trailing_logs=30, raft_snapshot_threshold=100, raft_snapshot_interval="500ms", **store
    )
    _store(servers[0], mebibytes=20)
    while True:
        yield {"a follower installs a snapshot of 20 MiB": _catch_up(deployment, servers, 200, snapshot_bytes=20 << 20)}


def _catch_up(deployment: Deployment, servers: list[Agent], writes: int, snapshot_bytes: int = 0) -> float:
    """Cuts a follower off during some writes. Returns the time from its first data until it serves the last write."""
    leader, follower, mark = servers[0], servers[-1], uuid.uuid4().hex
    packets: list[tuple[float, int]] = []

    def observe(receiver: str, size: int) -> None:
        if receiver == follower.host.ip and size >= _PACKET_WITH_DATA_BYTES:
            packets.append((time.monotonic(), size))

    with deployment.network.resetting([leader.host], [follower.host], PORTS["server"]):
        Call(leader, "PUT", "kv/missed", _SMALL).repeat(callers=200, calls=writes // 200)
        leader.call("PUT", f"kv/{mark}", "")
        index = leader.http("GET", f"kv/{mark}").index
        time.sleep(3 if snapshot_bytes else 0)  # for the leader's snapshot
        deployment.line.observer = observe

    def serves_last_write() -> bool:
        follower.http("GET", f"kv/{mark}?stale")
        # A follower that holds a snapshot back forwards that read to its leader.
        return int(follower.call("GET", "agent/self")["Stats"]["raft"]["applied_index"]) >= index

    wait_for("the follower has caught up", serves_last_write, SETUP_SECONDS, pause=0.02)
    if sum(size for _, size in packets) <= snapshot_bytes / 2:
        raise Failure("the follower has caught up without the transfer that is to be measured")
    return time.monotonic() - packets[0][0]


def _agent(deployment: Deployment) -> Repeats:
    [server] = deployment.datacenter(1, acl=ACL)
    _store(server, mebibytes=3)
    for service in ("web", "db"):
        server.call("PUT", "catalog/register", instance(service))
    token = server.application_token()
    while True:
        yield _calls_of_a_new_agent(deployment, server, token)


def _calls_of_a_new_agent(deployment: Deployment, server: Agent, token: str) -> dict[str, float]:
    agent = deployment.agent(acl=ACL, retry_join=[server.host.ip])
    agent.start()
    agent.insist("GET", "kv/small")
    rows = {
        "client agent: a small read": _get(agent, "kv/small"),
        "client agent: a local endpoint with a new token": _get(agent, "agent/services", token),
        "client agent: the first streaming health query": _get(agent, "health/service/web?index=1"),
        "client agent: a later streaming health query": _get(agent, "health/service/db?index=1"),
        "client agent: the first reply of 3 MiB": _get(agent, "kv/large?recurse"),
        _AGENT_REPLY: _get(agent, "kv/large?recurse"),
    }
    agent.stop()
    return rows


def _wan(deployment: Deployment) -> Repeats:
    [far] = deployment.datacenter(1, datacenter="dc2", primary_datacenter="dc2")
    [near] = deployment.datacenter(1, primary_datacenter="dc2", retry_join_wan=[far.host.ip])
    _store(far, mebibytes=3)
    near.insist("GET", "kv/large?recurse&dc=dc2")
    while True:
        yield {
            "other datacenter: a small read": _get(near, "kv/small?dc=dc2"),
            _WAN_REPLY: _get(near, "kv/large?recurse&dc=dc2"),
        }


def _store(server: Agent, mebibytes: int) -> None:
    keys = [f"kv/large/{number}" for number in range((mebibytes << 20) // _LARGE)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda key: server.call("PUT", key, "x" * _LARGE), keys))


def _get(agent: Agent, path: str, token: str = ROOT) -> float:
    began = time.monotonic()
    agent.http("GET", path, token=token, timeout=SETUP_SECONDS)
    return time.monotonic() - began


PARTS: dict[str, Callable[[Deployment], Repeats]] = {
    "writes": _writes,
    "reads": _reads,
    "log": _log,
    "snapshot": _snapshot,
    "agent": _agent,
    "wan": _wan,
}
