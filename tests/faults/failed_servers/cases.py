"""The cases. Each gets an empty bed, and returns whether its rule holds, and what it saw."""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from faults.failed_servers.followers import distant_follower, slow_follower
from faults.lab import ACL, CALL_ERRORS, ROOT, Failure, Json, until, wait_for
from faults.lab.agents import PORTS, SETUP_SECONDS
from faults.lab.bed import Bed, Node, between, dialled_by, federate, leader_first
from faults.lab.network import delay_on_loopback
from faults.lab.relay import YAMUX

type Finding = tuple[bool, str]

_ROUND_TRIP_SECONDS = 0.01
_RETRANSMISSION_GAP_SECONDS = 0.04
"""TCP retransmits one segment, and the cancellation behind it only a round trip later."""
_FORGIVING_SECONDS = 12
"""The other servers refuse an agent while it is steered. After this time it has found them working again."""
_QUICK_RAFT = {"raft_multiplier": 1}
_STEADY_RAFT = {"raft_multiplier": 3}
_SLOW_RAFT = {"raft_multiplier": 10}
_QUICK_GOSSIP = {"probe_interval": "300ms", "probe_timeout": "150ms", "suspicion_mult": 2}


@dataclass(frozen=True)
class _Outcome:
    error: str
    seconds: float

    def __str__(self) -> str:
        return f"{self.error or 'a success'} after {self.seconds:.1f} s"


def given_up_write(bed: Bed, servers_binary: Path | None = None) -> Finding:
    """An agent's link stalls for 3.5 s. A write that its caller gives up must not undo a later one that was read back.

    Without latency, the cancellation would reach the server together with the write, and hide the fault.
    """
    agent, follower, (leader, *_) = _agent_at_a_follower(bed, servers_binary)
    bed.relays.round_trip = _ROUND_TRIP_SECONDS
    time.sleep(_FORGIVING_SECONDS)
    with ThreadPoolExecutor(1) as pool, bed.relays.stalling(between([agent], [follower])):
        _give_up_a_write(agent)
        read_back = pool.submit(_overwrite, agent, leader, timeout=15)
        time.sleep(1.5)
    return _stays(leader, read_back.result(), seconds=4)


def given_up_write_at_a_cut_off_follower(bed: Bed) -> Finding:
    """The agent's follower forwards a write while its packets are lost for 20 s. Another write's error moves the agent.

    A firewall makes the fault, because a relay that stalls would acknowledge the packets. Consul applies the given-up
    write late, but then also the caller's given-up attempts to overwrite it. So only the final value counts.
    """
    agent, follower, (leader, *_) = _agent_at_a_follower(bed)
    delay_on_loopback(f"from {leader.ip} ipproto tcp sport {PORTS['server']}", _ROUND_TRIP_SECONDS)
    time.sleep(_FORGIVING_SECONDS)
    agent.http("PUT", "kv/config", "first")
    with ThreadPoolExecutor(2) as pool, bed.cutting_off(follower):
        _give_up_a_write(agent)
        read_back = pool.submit(_overwrite, agent, leader, timeout=2)
        time.sleep(3)
        pool.submit(_outcome, agent, "PUT", "kv/other", "x")
        time.sleep(15)
    return _stays(leader, read_back.result(), seconds=12)  # TCP retransmits 26 to 29 s after the write.


def impatient_clients_at_a_cut_off_follower(bed: Bed) -> Finding:
    """All writes are given up, so no error moves the agent. They work again within 32 s, and none arrives late."""
    seconds, stays, seen = _outlast_a_partition(bed, is_far=False)
    return stays and seconds < 32, seen


def given_up_write_for_another_datacenter(bed: Bed) -> Finding:
    """The same with writes for dc2. The follower's TCP repeats those for longer, and the agent has to wait for that."""
    _, stays, seen = _outlast_a_partition(bed, is_far=True)
    return stays, seen


def large_writes_at_a_paused_follower(bed: Bed) -> Finding:
    """The agent's follower pauses until gossip has lost it, and one client gives up a write. Large writes succeed.

    They close the connection's window. With the bed's small buffers they also block the agent's writing, which
    Consul's yamux allows for 10 s, so the pause ends before that.
    """
    agent, follower, _ = _agent_at_a_follower(bed, gossip_lan={**_QUICK_GOSSIP, "suspicion_mult": 12})
    time.sleep(_FORGIVING_SECONDS)
    with ThreadPoolExecutor(8) as pool, follower.paused():
        _give_up_a_write(agent)
        time.sleep(0.2)
        writes = [pool.submit(_outcome, agent, "PUT", f"kv/large/{number}", "x" * 250_000) for number in range(8)]
        wait_for("gossip loses the follower", lambda: follower.name in agent.failed_members(), 6, pause=0.2)
        agent.http("PUT", "kv/elsewhere", "x")
        time.sleep(3)
    errors = [error for write in writes if (error := write.result().error)]
    return not errors, f"{len(errors)} of 8 writes fail{f', the first with {errors[0]}' if errors else ''}"


def given_up_write_at_a_lost_follower(bed: Bed) -> Finding:
    """Gossip loses the agent's follower, which moves the agent. TCP must not deliver the write when it returns."""
    agent, follower, (leader, *_) = _agent_at_a_follower(bed, gossip_lan=_QUICK_GOSSIP)
    delay_on_loopback(f"from {follower.ip} ipproto tcp sport {PORTS['server']}", _RETRANSMISSION_GAP_SECONDS)
    time.sleep(_FORGIVING_SECONDS)
    agent.http("PUT", "kv/config", "first")
    began = time.monotonic()
    with follower.deaf_to(agent):
        with follower.unplugged():
            _give_up_a_write(agent)
            read_back = _overwrite(agent, leader, timeout=2)
        follower.insist("PUT", "kv/other", "x")  # From here on it would forward the write at once.
    return _stays(leader, read_back, seconds=time.monotonic() - began + 3)  # TCP doubles its pauses.


def given_up_write_at_a_former_leader(bed: Bed) -> Finding:
    """A follower's packets to its leader are lost, and another server takes over before the link heals."""
    leader, follower, successor = leader_first(bed.servers(performance=_STEADY_RAFT))
    successor_id = successor.call("GET", "agent/self")["Config"]["NodeID"]
    delay_on_loopback(f"from {leader.ip} ipproto tcp sport {PORTS['server']}", _RETRANSMISSION_GAP_SECONDS)
    follower.insist("PUT", "kv/config", "first")
    with leader.deaf_to(follower):
        _give_up_a_write(follower)
        leader.insist("POST", f"operator/raft/transfer-leader?id={successor_id}")
        read_back = _overwrite(follower, successor, timeout=1)
    return _stays(successor, read_back, seconds=8)


def deaf_server(bed: Bed) -> Finding:
    """An agent's packets to its server are lost. That server's pings must not postpone the keepalive of 40 s."""
    agent, follower, _ = _agent_at_a_follower(bed)
    return _writes_resume(agent, follower.deaf_to(agent))


def deaf_leader(bed: Bed) -> Finding:
    """The same between a follower and its leader, whose heartbeats still arrive."""
    agent, follower, (leader, *_) = _agent_at_a_follower(bed)
    return _writes_resume(agent, leader.deaf_to(follower))


def server_without_new_tokens(bed: Bed, servers_binary: Path | None = None) -> Finding:
    """Each job registers with a new token, which a lagging follower lacks. After `ACL not found` an agent leaves it."""
    agent, follower, (leader, *_) = _agent_at_a_follower(bed, servers_binary, acl=ACL)

    def register() -> _Outcome:
        token = leader.call("PUT", "acl/token", {"Policies": [{"Name": "global-management"}]})["SecretID"]
        time.sleep(0.5)  # for the other follower
        return _outcome(agent, "PUT", "agent/service/register", {"Name": "job"}, token=token)

    with bed.lagging(follower, leader):
        return _few_fail(12, register)


def reused_address(bed: Bed) -> Finding:
    """An agent calls no server that gossip has lost, so none of its writes lands in a cluster that has the address."""
    *live, dead = leader_first(bed.servers(performance=_STEADY_RAFT, autopilot={"min_quorum": 3}))
    agent = _agent_of(bed, live)
    dead.stop()
    wait_for("the agent sees the server fail", lambda: dead.name in agent.failed_members(), SETUP_SECONDS, pause=0.5)
    with bed.taken_over(dead):
        time.sleep(8)  # for an agent that tries failed servers in the background
        acknowledged = []
        for number, server in enumerate(live * 2):
            with bed.relays.refusing(dialled_by([agent], [server])):
                _outcome(agent, "GET", "catalog/nodes")
            time.sleep(1)
            acknowledged += [] if _outcome(agent, "PUT", f"kv/order/{number}", "paid").error else [f"order/{number}"]
        lost = set(acknowledged) - set(live[0].insist("GET", "kv/?keys&consistent"))
    return bool(acknowledged) and not lost, f"{len(lost)} of {len(acknowledged)} acknowledged writes are missing"


def isolated_agent(bed: Bed) -> Finding:
    """Once gossip has lost all servers, a read fails at once. So a lock's holder learns that it has to stop."""
    servers = leader_first(bed.servers(performance=_STEADY_RAFT))
    agent = _agent_of(bed, servers, gossip_lan=_QUICK_GOSSIP)
    with agent.unplugged():
        wait_for("the agent loses all servers", lambda: len(agent.failed_members()) == len(servers), 60, pause=0.5)
        time.sleep(1)
        read = _outcome(agent, "GET", "kv/first?consistent")
    return "No known Consul servers" in read.error and read.seconds < 2, f"the read gets {read}"


def server_outside_the_wan(bed: Bed) -> Finding:
    """After `No path to datacenter` an agent takes another server, so only its first call for dc2 fails."""
    far, inside = bed.server(datacenter="dc2"), bed.server(bootstrap_expect=2, performance=_STEADY_RAFT)
    outside = bed.server(bootstrap_expect=2, performance=_STEADY_RAFT, retry_join=[inside.ip])
    with outside.without_wan_gossip():
        agent = _agent_of(bed, leader_first([inside, outside]))
        inside.insist("PUT", f"agent/join/{far.registered().ip}?wan=1")
        inside.insist("PUT", "kv/far?dc=dc2", "x")
        if not _outcome(outside, "GET", "kv/far?dc=dc2").error:
            raise Failure(f"{outside.name} has a path to dc2")
        _steer(bed, agent, outside, [inside, outside])
        return _few_fail(20, lambda: _outcome(agent, "GET", "kv/far?dc=dc2"))


def follower_that_cannot_forward(bed: Bed) -> Finding:
    """A follower loses each call to the leader, and Raft goes on. After one failed write, an agent leaves it."""
    agent, follower, servers = _agent_at_a_follower(bed)
    with bed.losing_forwards(follower, servers):
        return _few_fail(10, lambda: _outcome(agent, "PUT", "kv/config", "x"))


def renewal_at_a_dying_server(bed: Bed) -> Finding:
    """A session's renewal may run twice, so it is repeated at another server when its follower dies."""
    agent, follower, servers = _agent_at_a_follower(bed)
    session = agent.insist("PUT", "session/create", {"TTL": "60s"})["ID"]
    _steer(bed, agent, follower, servers)
    with ThreadPoolExecutor(1) as pool, follower.paused():
        renewal = pool.submit(_outcome, agent, "PUT", f"session/renew/{session}")
        time.sleep(0.3)
        follower.stop()
    return not renewal.result().error, f"the renewal gets {renewal.result()}"


def abandoned_destroy(bed: Bed) -> Finding:
    """A script gives up the destruction of its session after 1 s without a leader. The lock is freed all the same."""
    servers = _two_servers(bed)
    agent = _agent_of(bed, servers)
    session = agent.insist("PUT", "session/create", {"Name": "job"})["ID"]
    agent.insist("PUT", f"kv/lock?acquire={session}", "x")
    with _no_leader(bed, servers):
        if "timed out" not in (destroy := _outcome(agent, "PUT", f"session/destroy/{session}", timeout=1)).error:
            raise Failure(f"the request did not wait for a leader, but got {destroy}")
    agent.insist("PUT", "kv/after", "x")
    is_free = until(lambda: not agent.call("GET", "kv/lock")[0].get("Session"), 15, pause=0.2)
    return bool(is_free), f"after the election, the lock is {'free' if is_free else 'still held'}"


def abandoned_deletion_of_a_peering(bed: Bed) -> Finding:
    """Clients give up the deletion of a peering while the leader is over its limit. A newer token keeps its peering."""
    leader, *_ = servers = leader_first(
        bed.servers(performance=_STEADY_RAFT, connect={"enabled": True}, ports={"grpc_tls": 8503})
    )
    agent = _agent_of(bed, servers)
    with _leader_over_its_limit(leader):
        deletions = [_outcome(node, "DELETE", "peering/east", timeout=1) for node in (*servers, agent, agent)]
        if not any("timed out" in deletion.error for deletion in deletions):
            raise Failure(f"no request was held: they got {', '.join(map(str, deletions))}")
        time.sleep(0.5)
    leader.insist("POST", "peering/token", {"PeerName": "east"})
    is_gone = until(lambda: "404" in _outcome(leader, "GET", "peering/east").error, 10, pause=0.5)
    return not is_gone, f"the peering {'is gone' if is_gone else 'stays'}"


def watch_at_a_server(bed: Bed) -> Finding:
    """A blocking query at a server's own HTTP API outlasts 12 s without a leader."""
    servers = _two_servers(bed)
    servers[0].insist("PUT", "kv/config", "old")
    index = servers[0].http("GET", "kv/config").index
    with ThreadPoolExecutor(1) as pool:
        with _no_leader(bed, servers):
            watch = pool.submit(_outcome, servers[0], "GET", f"kv/config?index={index}&wait=60s", timeout=50)
            time.sleep(12)
        servers[0].insist("PUT", "kv/config", "new")
    return not watch.result().error, f"the blocking query gets {watch.result()}"


def long_election(bed: Bed) -> Finding:
    """Consul's last attempt comes at a random time after its hold time of 7 s. So most writes outlast 8 s."""
    servers = _two_servers(bed)
    agent = _agent_of(bed, servers)
    with ThreadPoolExecutor(100) as pool:
        with _no_leader(bed, servers):
            writes, end = [], time.monotonic() + 8.6
            while (now := time.monotonic()) < end:
                writes.append((now, pool.submit(_outcome, agent, "PUT", "kv/config", "x")))
                time.sleep(0.1)
        wait_for("a leader", lambda: any(each.call("GET", "status/leader") for each in servers), 6)
        elected = time.monotonic()
    errors = [write.result().error for began, write in writes if 7.3 <= elected - began <= 8.5]
    if len(errors) < 5:
        raise Failure(f"only {len(errors)} writes have waited for 7.3 to 8.5 s")
    failed = sum(map(bool, errors))
    return failed <= len(errors) * 2 // 3, f"{failed} of {len(errors)} writes fail that wait for 7.3 to 8.5 s"


def lost_leader(bed: Bed) -> Finding:
    """A follower sends no write to a paused leader that gossip has lost, where it would wait for the keepalive."""
    leader, follower, _ = leader_first(bed.servers(performance=_SLOW_RAFT, gossip_lan=_QUICK_GOSSIP))
    with _lost_in_gossip(leader, follower):
        write = _outcome(follower, "PUT", "kv/config", "x", timeout=25)
    return "timed out" not in write.error, f"the write gets {write}"


def lost_leader_without_a_quorum(bed: Bed) -> Finding:
    """Gossip has lost the leader and one of its two followers. Calls fail at once, also through an agent."""
    servers = leader_first(bed.servers(performance=_SLOW_RAFT, gossip_lan=_QUICK_GOSSIP, autopilot={"min_quorum": 3}))
    leader, follower, spare = servers
    agent = _agent_of(bed, servers, gossip_lan=_QUICK_GOSSIP)
    spare.stop()
    wait_for("gossip loses a follower", lambda: all(spare.name in each.failed_members() for each in (agent, follower)))
    with _lost_in_gossip(leader, follower):
        wait_for("the agent loses the leader", lambda: leader.name in agent.failed_members())
        calls = [_outcome(node, verb, "kv/first", timeout=3) for verb in ("PUT", "GET") for node in (follower, agent)]
    is_reported = all("Raft leader not found" in call.error for call in calls)
    return is_reported, f"the calls get {', and '.join(sorted(set(map(str, calls))))}"


def paused_leader_and_follower(bed: Bed) -> Finding:
    """The leader and the agent's follower pause, and only the follower returns. A write from that time is served.

    Consul's agent sends it to its follower. An agent that avoids this follower must not lose the write at the leader.
    """
    servers = leader_first(bed.servers())
    agent = _agent_of(bed, servers)
    leader, follower, spare = servers
    _steer(bed, agent, follower, servers)
    spare.insist("PUT", "kv/config", "old")
    with ThreadPoolExecutor(2) as pool, leader.paused():
        with follower.paused():
            pool.submit(_outcome, agent, "GET", "kv/first?stale")
            time.sleep(2.5)
            write = pool.submit(_outcome, agent, "PUT", "kv/config", "new", timeout=30)
            time.sleep(14)
        return not write.result().error, f"the write gets {write.result()}"


def paused_follower_and_refusing_servers(bed: Bed) -> Finding:
    """The agent's follower pauses, and the other servers close its connections. Writes wait for that follower."""
    agent, follower, servers = _agent_at_a_follower(bed)
    time.sleep(_FORGIVING_SECONDS)
    others = [server for server in servers if server is not follower]
    with ThreadPoolExecutor(3) as pool, bed.relays.refusing(dialled_by([agent], others)), follower.paused():
        writes = []
        for _ in range(3):
            writes.append(pool.submit(_outcome, agent, "PUT", "kv/config", "x"))
            time.sleep(1.5)
    outcomes = [write.result() for write in writes]
    return not any(each.error for each in outcomes), f"the writes get {', '.join(map(str, outcomes))}"


def cut_off_follower(bed: Bed) -> Finding:
    """A follower's links to its leader stall for 19 s. Early renewals and writes, and reads of peerings, succeed."""
    leader, follower, _ = leader_first(bed.servers())
    renewal = f"session/renew/{follower.registered().insist('PUT', 'session/create', {'TTL': '60s'})['ID']}"
    schedule = ((0, "PUT", renewal), (3, "PUT", renewal), (0, "PUT", "kv/config"), (4, "GET", "peerings"))
    with ThreadPoolExecutor(len(schedule)) as pool, bed.relays.stalling(between([leader], [follower])):
        calls = []
        for delay, method, path in schedule:
            time.sleep(delay)
            calls.append(pool.submit(_outcome, follower, method, path))
        time.sleep(12)
    outcomes = [call.result() for call in calls]
    return not any(each.error for each in outcomes), f"the calls get {', '.join(map(str, outcomes))}"


def peerings_at_a_limited_follower(bed: Bed) -> Finding:
    """A follower is beyond its limit of reads. Its HTTP API reads the peerings from another server."""
    _, follower, _ = leader_first(bed.servers(performance=_STEADY_RAFT))
    with follower.over_limit("read"):
        wait_for("the limit is in force", lambda: "rate limit" in _outcome(follower, "GET", "catalog/nodes").error)
        read = _outcome(follower, "GET", "peerings")
    return not read.error, f"the read gets {read}"


def peerings_at_a_limited_leader(bed: Bed) -> Finding:
    """The leader is beyond its limit of writes for 4 s. A follower holds an agent's deletion of a peering.

    The agent's first call may go to the leader, which rejects it at once. Then its second call goes to a follower.
    """
    leader, *_ = servers = leader_first(bed.servers(performance=_STEADY_RAFT))
    agent = _agent_of(bed, servers)
    with ThreadPoolExecutor(1) as pool:
        with _leader_over_its_limit(leader):
            first, second = (pool.submit(_outcome, agent, "DELETE", "peering/east") for _ in range(2))
            time.sleep(4)
        return not second.result().error, f"the deletions get {first.result()}, and {second.result()}"


def peerings_at_a_paused_leader(bed: Bed) -> Finding:
    """Both followers forward a read of peerings to a leader that has paused. Its successor serves them."""
    leader, *followers = leader_first(bed.servers(performance=_STEADY_RAFT))
    for follower in followers:
        follower.insist("GET", "peerings")
    with ThreadPoolExecutor(2) as pool, leader.paused():
        reads = list(pool.map(lambda follower: _outcome(follower, "GET", "peerings"), followers))
    return not any(read.error for read in reads), f"the reads get {', '.join(map(str, reads))}"


def grpc_writes_at_a_paused_leader(bed: Bed) -> Finding:
    """Both followers miss a paused leader's heartbeats. Their writes of peerings and resources go to its successor."""
    leader, *followers = leader_first(bed.servers())
    writes: list[tuple[Node, str, str, Json]] = []
    for number, follower in enumerate(followers):
        writes.append((follower, "DELETE", "peering/east", None))
        writes.append((follower, "PUT", f"/api/demo/v2/album/a{number}", {"data": {}}))
    for follower, method, path, body in writes:
        follower.insist(method, path, body)
    with ThreadPoolExecutor(len(writes)) as pool, leader.paused():
        time.sleep(1.8)
        outcomes = list(pool.map(lambda write: _outcome(*write), writes))
    return not any(each.error for each in outcomes), f"the writes get {', '.join(map(str, outcomes))}"


CASES: dict[str, Callable[[Bed], Finding]] = {
    case.__name__.replace("_", "-"): case
    for case in (
        given_up_write_for_another_datacenter,
        impatient_clients_at_a_cut_off_follower,
        slow_follower,
        distant_follower,
        large_writes_at_a_paused_follower,
        deaf_server,
        deaf_leader,
        given_up_write,
        given_up_write_at_a_cut_off_follower,
        given_up_write_at_a_lost_follower,
        given_up_write_at_a_former_leader,
        reused_address,
        isolated_agent,
        server_without_new_tokens,
        server_outside_the_wan,
        follower_that_cannot_forward,
        renewal_at_a_dying_server,
        abandoned_destroy,
        abandoned_deletion_of_a_peering,
        watch_at_a_server,
        long_election,
        lost_leader,
        lost_leader_without_a_quorum,
        paused_leader_and_follower,
        paused_follower_and_refusing_servers,
        cut_off_follower,
        peerings_at_a_limited_follower,
        peerings_at_a_limited_leader,
        peerings_at_a_paused_leader,
        grpc_writes_at_a_paused_leader,
    )
}


def _agent_of(bed: Bed, servers: Sequence[Node], **conf: Json) -> Node:
    agent = bed.client(servers, None, **conf)
    agent.start()
    agent.registered().insist("PUT", "kv/first", "x")
    return agent


def _two_servers(bed: Bed) -> list[Node]:
    first = bed.server(bootstrap_expect=2, performance=_QUICK_RAFT)
    return leader_first([first, bed.server(bootstrap_expect=2, performance=_QUICK_RAFT, retry_join=[first.ip])])


def _agent_at_a_follower(bed: Bed, servers_binary: Path | None = None, **conf: Json) -> tuple[Node, Node, list[Node]]:
    """Returns a client agent, the follower that it calls, and all servers with the leader first."""
    servers = leader_first(bed.servers(servers_binary, performance=_STEADY_RAFT, **conf))
    agent = _agent_of(bed, servers, **conf)
    _steer(bed, agent, servers[1], servers)
    return agent, servers[1], servers


def _steer(bed: Bed, agent: Node, server: Node, servers: Sequence[Node]) -> None:
    """Moves the agent to a server, as a rebalance does by chance."""

    def has_moved() -> bool:
        bed.steer(agent, server, servers, seconds=10)
        time.sleep(0.3)
        for _ in range(5):
            agent.http("GET", "catalog/nodes?stale")
        return bed.called([agent], servers, YAMUX) is server

    wait_for(f"the agent calls {server.name}", has_moved, SETUP_SECONDS)


@contextlib.contextmanager
def _no_leader(bed: Bed, servers: Sequence[Node]) -> Iterator[None]:
    with bed.relays.refusing(between(servers, servers)):
        wait_for("the leader is gone", lambda: not any(server.call("GET", "status/leader") for server in servers))
        yield


@contextlib.contextmanager
def _leader_over_its_limit(leader: Node) -> Iterator[None]:
    with leader.over_limit("write"):
        wait_for("the limit is in force", lambda: "rate limit" in _outcome(leader, "PUT", "kv/first", "x").error)
        yield


@contextlib.contextmanager
def _lost_in_gossip(leader: Node, follower: Node) -> Iterator[None]:
    """Pauses a leader until the follower's gossip has lost it. With `_SLOW_RAFT`, Raft follows it for 6 s more."""
    follower.insist("PUT", "kv/first", "x")
    with leader.paused():
        time.sleep(4)
        wait_for("gossip loses the leader", lambda: leader.name in follower.failed_members())
        if follower.call("GET", "status/leader") != leader.rpc_address:
            raise Failure("Raft has given up the leader before gossip")
        yield


def _give_up_a_write(agent: Node) -> None:
    if "timed out" not in (write := _outcome(agent, "PUT", "kv/config", "old", timeout=2)).error:
        raise Failure(f"the first write did not stall, but got {write}")


def _overwrite(agent: Node, leader: Node, timeout: float) -> str:
    """Repeats a write until it is acknowledged, and returns the value that is read back."""
    wait_for("the second write", lambda: agent.http("PUT", "kv/config", "new", timeout=timeout), 60)
    time.sleep(0.5)  # Two writes that arrive together may swap, in Consul too.
    return _value(leader)


def _outlast_a_partition(bed: Bed, is_far: bool) -> tuple[float, bool, str]:
    """Cuts the agent's follower off until a write succeeds. Returns the seconds, whether it stays, and a report."""
    leader, follower, _ = servers = leader_first(bed.servers())
    if is_far:
        federate(servers, [leader := bed.server(datacenter="dc2").registered()])
    # The failure of a coordinate's update would move the agent at a random time.
    agent, path = _agent_of(bed, servers, disable_coordinates=True), f"kv/config?dc={'dc2' if is_far else 'dc1'}"
    _steer(bed, agent, follower, servers)
    delay_on_loopback(f"from {leader.ip} ipproto tcp sport {PORTS['server']}", _RETRANSMISSION_GAP_SECONDS)
    time.sleep(_FORGIVING_SECONDS)
    agent.http("PUT", path, "first")
    with bed.cutting_off(follower):
        began = time.monotonic()
        wait_for("a write succeeds", lambda: agent.http("PUT", path, "old", timeout=3), 70)
        seconds = time.monotonic() - began
        agent.http("PUT", path, "new")
    time.sleep(seconds + 3)  # TCP doubles its pauses.
    final = _value(leader)
    return seconds, final == "new", f"writes fail for {seconds:.0f} s, and the key ends as {final!r}"


def _stays(leader: Node, read_back: str, seconds: float) -> Finding:
    time.sleep(seconds)
    final = _value(leader)
    is_swapped = read_back == final == "old"
    return final == "new" or is_swapped, f"the key is read back as {read_back!r}, and ends as {final!r}"


def _value(leader: Node) -> str:
    return leader.http("GET", "kv/config?raw&consistent").body.decode()


def _writes_resume(agent: Node, fault: contextlib.AbstractContextManager[None]) -> Finding:
    """Repeats a write with a timeout of 2 s during a fault. One must succeed soon after the keepalive's 40 s."""
    agent.http("PUT", "kv/config", "x")
    time.sleep(0.3)  # Until the response is acknowledged, TCP would repeat it and hold back the server's ping.
    with fault:
        began = time.monotonic()
        _give_up_a_write(agent)
        is_served = until(lambda: agent.http("PUT", "kv/config", "x", timeout=2), 50, pause=0.3)
    return bool(is_served), f"{'a' if is_served else 'no'} write succeeds after {time.monotonic() - began:.0f} s"


def _few_fail(times: int, call: Callable[[], _Outcome]) -> Finding:
    """Makes two calls a second, of which two may fail."""
    errors: list[str] = []
    for _ in range(times):
        errors += filter(None, [call().error])
        time.sleep(0.5)
    return len(errors) <= 2, f"{len(errors)} of {times} calls fail{f', the last with {errors[-1]}' if errors else ''}"


def _outcome(node: Node, method: str, path: str, body: Json = None, timeout: float = 30, token: str = ROOT) -> _Outcome:
    began, failure = time.monotonic(), ""
    try:
        node.http(method, path, body, token, timeout)
    except CALL_ERRORS as error:
        failure = str(error)
    return _Outcome(failure, time.monotonic() - began)
