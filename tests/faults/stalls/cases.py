"""The cases. Each gets an empty bed and the path of Consul, and returns whether its rule holds, and what it saw."""

import contextlib
import itertools
import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults.failed_servers.cases import given_up_write, server_without_new_tokens
from faults.lab import CALL_ERRORS, Failure, Json, until, wait_for
from faults.lab.agents import GRPC_TLS_PORT, SETUP_SECONDS
from faults.lab.bed import Bed, Node, between, bulky, dialled_by, federate, gossip_key, instance, leader_first

type Finding = tuple[bool, str]

_PATIENCE_SECONDS = 60


def late_write(bed: Bed, _consul: Path) -> Finding:
    """A write that waits in a paused follower must not overwrite the caller's next write."""
    agent, follower, leader = _agent_at_a_follower(bed)
    over = _lasting(15, follower.paused())
    first = _outcome(agent, "PUT", "kv/config", "old")
    agent.http("PUT", "kv/config", "new", timeout=_PATIENCE_SECONDS)
    over.wait()
    time.sleep(4)
    value = _outcome(leader, "GET", "kv/config?raw&consistent")
    return value == "new", f"the key ends as {value!r}; the first write got {first!r}"


def given_up_write_at_consul(bed: Bed, consul: Path) -> Finding:
    """Consul's servers ignore a cancellation, so only the agent can keep a given-up write from undoing the next."""
    return given_up_write(bed, consul)


def consul_without_new_tokens(bed: Bed, consul: Path) -> Finding:
    """A lagging follower of Consul rejects every token that it lacks, so the agent has to leave it."""
    return server_without_new_tokens(bed, consul)


def removed_key(bed: Bed, _consul: Path) -> Finding:
    """A gossip key that is installed and removed during a stall stays removed."""
    agent, follower, _ = _agent_at_a_follower(bed)
    key = gossip_key(1)
    agent.insist("GET", "operator/keyring")
    over = _lasting(4, bed.relays.stalling(between([agent], [follower])))
    for method in ("POST", "DELETE"):
        agent.http(method, "operator/keyring", {"Key": key}, timeout=_PATIENCE_SECONDS)
    over.wait()
    time.sleep(3)
    holders = sum(pool["Keys"].get(key, 0) for pool in agent.insist("GET", "operator/keyring"))
    return not holders, f"{holders} members of the gossip pools have the removed key"


def frozen_subscriber(bed: Bed, _consul: Path) -> Finding:
    """An agent that is frozen while it watches busy services of dc2 does not hold up another agent's watch."""
    far, frozen, other = _agents_and_a_far_server(bed)
    far.insist("PUT", "catalog/register", instance("db"))
    busy = [f"busy{number}" for number in range(4)]
    for service in busy:
        frozen.insist("GET", f"health/service/{service}?dc=dc2&cached")
    index = other.http("GET", "health/service/db?dc=dc2&index=1").index
    with frozen.paused():
        for version in range(1, 13):
            for service in busy:
                far.insist("PUT", "catalog/register", bulky(service, version))
            far.insist("PUT", "catalog/register", instance("db", Port=1 + version))
            seen, index = index, other.http("GET", f"health/service/db?dc=dc2&wait=10s&index={index}").index
            if index == seen:
                return False, f"the other agent's watch has missed change {version} for 10 s"
    return True, "the other agent's watch has seen every change"


def short_pause(bed: Bed, consul: Path) -> Finding:
    """A short pause of its server does not move an agent's watch to a server that lags."""
    servers = leader_first(bed.servers(consul))
    agent = _agent_of(bed, servers)
    agent.insist("PUT", "catalog/register", instance("web", "first"))
    server = _settled(bed, agent, servers, leads=True)
    laggard, third = (other for other in servers if other is not server)
    with bed.relays.refusing(dialled_by([agent], [third])), bed.lagging(laggard, server):
        server.insist("PUT", "catalog/register", instance("web", "second"))
        until(lambda: len(_nodes(agent, "web?index=1")) == 2, 10)
        if (nodes := _nodes(agent, "web?index=1")) != ["first", "second"]:
            raise Failure(f"before the pause, the watch has {nodes}")
        index = agent.http("GET", "health/service/web?index=1").index
        over = _lasting(1.5, server.paused())
        _outcome(agent, "GET", "kv/any?stale")
        over.wait()
        time.sleep(2)
        server.insist("PUT", "catalog/deregister", {"Node": "first"})
        nodes = _nodes(agent, f"web?wait=15s&index={index}")
    return nodes == ["second"], f"after the first node's deregistration, the watch has {nodes}"


def many_subscriptions(bed: Bed, consul: Path) -> Finding:
    """A server forwards more than 4,096 subscriptions to dc2. Consul's agent takes one that waits for an empty one."""
    far, busy, other = _agents_and_a_far_server(bed, consul)
    far.insist("PUT", "catalog/register", instance("db"))

    def subscribe(number: int) -> None:
        with contextlib.suppress(*CALL_ERRORS):
            busy.http("GET", f"health/service/s{number}?dc=dc2&cached", timeout=2)

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(subscribe, range(4200)))
    nodes = _nodes(other, "db?dc=dc2&wait=5s&index=1")
    return nodes == ["external"], f"a further watch gets {nodes}"


def stalled_query(bed: Bed, _consul: Path) -> Finding:
    """A blocking query outlasts a stall of 14 s that breaks no connection."""
    server = bed.server()
    agent = _agent_of(bed, [server])
    agent.insist("PUT", "kv/leader", "before")
    path = f"kv/leader?consistent&raw&wait=50s&index={agent.http('GET', 'kv/leader').index}"
    with ThreadPoolExecutor(1) as pool:
        query = pool.submit(_outcome, agent, "GET", path)
        time.sleep(1)
        _lasting(14, bed.relays.stalling(between([agent], [server]))).wait()
        server.insist("PUT", "kv/leader", "after")
    return query.result() == "after", f"the query gets {query.result()!r}"


def redials(bed: Bed, _consul: Path) -> Finding:
    """An agent's 200 subscriptions share one pause between dials."""
    server = bed.server()
    agent = _agent_of(bed, [server])
    for number in range(200):
        agent.insist("GET", f"health/service/s{number}?cached")
    before = len(bed.relays.links)
    _lasting(10, bed.relays.refusing(dialled_by([agent], [server]))).wait()
    dials = len(bed.relays.links) - before
    return dials <= 100, f"{dials} dials in an outage of 10 s; the limit is 100"


def refused_read(bed: Bed, consul: Path) -> Finding:
    """Servers that are over their read rate do not get one read again and again."""
    servers = leader_first(bed.servers(consul))
    agent = _agent_of(bed, servers)

    def is_refused(node: Node) -> bool:
        return _outcome(node, "GET", "kv/any?stale").startswith("429")

    def requests() -> int:
        return sum(len(link.requests) for link in bed.relays.chosen(dialled_by([agent], servers)))

    with contextlib.ExitStack() as limits:
        for server in servers:
            limits.enter_context(server.over_limit("read"))
        wait_for("all servers refuse reads", lambda: all(map(is_refused, servers)), pause=0.5)
        before = requests()
        if not is_refused(agent):
            raise Failure("the agent's read did not get 429")
        attempts = requests() - before
    return 0 < attempts <= 12, f"one read was sent {attempts} times; the limit is 12"


def far_stale_reads(bed: Bed, _consul: Path) -> Finding:
    """Successive stale reads of dc2 do not alternate between a current server and one that lags."""
    near, far = bed.server(), leader_first(bed.servers(datacenter="dc2"))
    federate([near], far)
    path = "kv/config?dc=dc2&stale&raw"
    far[0].insist("PUT", "kv/config", "old")
    for server in (*far, near):
        server.insist("GET", path.removesuffix("&raw"))
    with bed.lagging(far[1], far[0]):
        far[0].insist("PUT", "kv/config", "new")
        wait_for("the third server has the write", lambda: _outcome(far[2], "GET", path) == "new")
        values = [near.http("GET", path).body for _ in range(100)]
        if _outcome(far[1], "GET", path) != "old":
            raise Failure("the follower does not lag")
    back = list(itertools.pairwise(values)).count((b"new", b"old"))
    return not back, f"100 reads went back {back} times"


def lost_peering(bed: Bed, consul: Path) -> Finding:
    """A peering that has exported 2 MB still notices that its connection passes nothing."""
    mesh: dict[str, Json] = {"ports": {"grpc_tls": GRPC_TLS_PORT}, "connect": {"enabled": True}}
    acceptor, dialer = bed.server(consul, datacenter="dc2", **mesh), bed.server(**mesh)
    front = "127.3.0.1"
    bed.relays.add((front, GRPC_TLS_PORT), (acceptor.ip, GRPC_TLS_PORT))
    services = [f"s{number}" for number in range(7)]
    for service in services:
        dialer.insist("PUT", "catalog/register", bulky(service, 0))
    exports = [{"Name": "*", "Consumers": [{"Peer": "acceptor"}]}]
    dialer.insist("PUT", "config", {"Kind": "exported-services", "Name": "default", "Services": exports})
    offer = {"PeerName": "dialer", "ServerExternalAddresses": [f"{front}:{GRPC_TLS_PORT}"]}
    dialer.insist(
        "POST", "peering/establish", {"PeerName": "acceptor", **acceptor.insist("POST", "peering/token", offer)}
    )
    wait_for(
        "all services are imported",
        lambda: all(acceptor.call("GET", f"health/service/{service}?peer=dialer") for service in services),
        SETUP_SECONDS,
        pause=0.5,
    )
    lost = time.monotonic()
    bed.relays.lose(lambda link: link.target == front)
    is_redialled = until(lambda: bed.relays.chosen(lambda link: link.target == front and link.dialled > lost), 55)
    return bool(is_redialled), f"{'a' if is_redialled else 'no'} new connection after {time.monotonic() - lost:.0f} s"


CASES: dict[str, Callable[[Bed, Path], Finding]] = {
    case.__name__.replace("_", "-"): case
    for case in (
        lost_peering,
        late_write,
        given_up_write_at_consul,
        consul_without_new_tokens,
        removed_key,
        frozen_subscriber,
        short_pause,
        many_subscriptions,
        stalled_query,
        redials,
        refused_read,
        far_stale_reads,
    )
}


def _agent_of(bed: Bed, servers: list[Node], binary: Path | None = None) -> Node:
    agent = bed.client(servers, binary)
    agent.start()
    return agent.registered()


def _agent_at_a_follower(bed: Bed) -> tuple[Node, Node, Node]:
    """Returns a client agent, the follower that it calls, and the leader."""
    servers = leader_first(bed.servers())
    agent = _agent_of(bed, servers)
    return agent, _settled(bed, agent, servers, leads=False), leader_first(servers)[0]


def _settled(bed: Bed, agent: Node, servers: list[Node], leads: bool) -> Node:
    """Returns the server that has the agent's calls and subscriptions."""
    agent.insist("GET", "health/service/web?cached")
    with bed.pinning([agent], servers, leads) as server:
        agent.insist("PUT", "kv/config", "first")
    # An agent may hold a refused dial against a server for a while, and then would have nowhere to go.
    time.sleep(5)
    return server


def _agents_and_a_far_server(bed: Bed, agent_binary: Path | None = None) -> tuple[Node, Node, Node]:
    """Returns the server of dc2, and two client agents of dc1."""
    near, far = bed.server(), bed.server(datacenter="dc2")
    one, other = (_agent_of(bed, [near], agent_binary) for _ in range(2))
    federate([near], [far.registered()])
    return far, one, other


def _lasting(seconds: float, fault: contextlib.AbstractContextManager[None]) -> threading.Event:
    """Begins a fault now. Returns the event of its end."""
    over, stack = threading.Event(), contextlib.ExitStack()
    stack.callback(over.set)
    stack.enter_context(fault)
    threading.Timer(seconds, stack.close).start()
    return over


def _outcome(node: Node, method: str, path: str, body: Json = None) -> str:
    """The body of the response, or the error."""
    try:
        return node.http(method, path, body, timeout=_PATIENCE_SECONDS).body.decode()
    except CALL_ERRORS as error:
        return str(error)


def _nodes(agent: Node, health_query: str) -> list[str]:
    entries = json.loads(agent.http("GET", f"health/service/{health_query}", timeout=_PATIENCE_SECONDS).body)
    return sorted(entry["Node"]["Node"] for entry in entries)
