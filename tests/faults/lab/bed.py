"""Servers and client agents on the loopback of a new network namespace, with a relay before each server's RPC port.

Gossip and HTTP do not pass the relays; a firewall makes the faults of gossip. There is no TLS, so that the relays
can count requests.
"""

import base64
import contextlib
import itertools
import signal
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from faults.lab.agents import PORTS, SETUP_SECONDS, Agent, healthy_leader
from faults.lab.checks import until, wait_for
from faults.lab.msgpack import Json
from faults.lab.namespaces import isolate_mounts, isolate_network
from faults.lab.network import Host
from faults.lab.processes import raise_priority, run, work_dir
from faults.lab.relay import GRPC, RAFT, YAMUX, Choice, Relays
from faults.lab.servers import is_consul

_LAG_BYTES, _LAG_BYTES_PER_SECOND = 500_000, 8000
_SOCKET_BUFFERS = "4096 65536 262144"
_SERF_WAN_PORT = 8302
_FIRST_GROUP = 40_000
_tables = itertools.count()


def gossip_key(number: int) -> str:
    return base64.b64encode(number.to_bytes(32, "big")).decode()


def instance(service: str, node: str = "external", **fields: Json) -> Json:
    """The catalog registration of a service on a node without an agent."""
    return {"Node": node, "Address": "127.0.0.9", "Service": {"Service": service, "Port": 1, **fields}}


def bulky(service: str, version: int) -> Json:
    """A registration of 300 kB."""
    return instance(service, f"of-{service}", Tags=[f"{version}-{tag}-{'x' * 10_000}" for tag in range(30)])


class _LoopbackHost(Host):
    def __init__(self, ip: str) -> None:
        self.ip, self.link, self.enter = ip, "lo", []


class Node(Agent):
    """An agent at an address of its own. A server binds its RPC port to a second address, behind the relay."""

    def __init__(self, binary: Path, name: str, number: int, conf: dict[str, Json]) -> None:
        self.ip, self.hidden_ip = f"127.1.0.{number}", f"127.2.0.{number}"
        ports = {**PORTS, "dns": -1, "grpc": -1, "grpc_tls": -1, **({} if is_consul(binary) else {"admin": -1})}
        defaults = {
            **dict.fromkeys(["serf_lan", "serf_wan", "advertise_addr", "advertise_addr_wan"], self.ip),
            "bind_addr": self.hidden_ip if conf.get("server") else self.ip,
            "connect": {"enabled": False},
            "encrypt": gossip_key(0),
            "retry_interval_wan": "1s",
        }
        conf = {**defaults, **conf, "ports": ports | conf.get("ports", {})}
        super().__init__(binary, name, _LoopbackHost(self.ip), conf)
        self.number = number
        # The firewall knows a node's packets by their group, because gossip dials TCP from 127.0.0.1.
        self.group = _FIRST_GROUP + number
        self._lock = threading.Lock()
        self._pauses = 0
        self._limits: list[str] = []

    @property
    def is_paused(self) -> bool:
        return self._pauses > 0

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Stops the process, as the host of a virtual machine can. Pauses may overlap."""
        with self._lock:
            self._pauses += 1
            self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            with self._lock:
                self._pauses -= 1
                if not self._pauses:
                    self.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def over_limit(self, operation: str) -> Iterator[None]:
        """The server refuses each `read` or each `write`, as it does beyond its `request_limits`."""
        with self._lock:
            self._limits.append(operation)
            self._reload_limits()
        try:
            yield
        finally:
            with self._lock:
                self._limits.remove(operation)
                self._reload_limits()

    def _reload_limits(self) -> None:
        rates = {f"{kind}_rate": 0 if kind in self._limits else 10_000 for kind in ("read", "write")}
        self.conf["limits"] = {"request_limits": {"mode": "enforcing" if self._limits else "disabled", **rates}}
        self.reload()

    def unplugged(self) -> contextlib.AbstractContextManager[None]:
        """Drops all packets between this node and the others. Its HTTP API stays reachable. Needs `nft`."""
        http = [f"tcp {end} {PORTS['http']} accept" for end in ("sport", "dport")]
        ends = (f"meta mark {self.group}", f"ip saddr {self.ip}", f"ip daddr {self.ip}")
        return self._firewall([*http, *(f"{end} drop" for end in ends)])

    def without_wan_gossip(self) -> contextlib.AbstractContextManager[None]:
        """Drops the packets of the WAN pool from and to this server. Needs `nft`."""
        port = f"meta l4proto {{ tcp, udp }} th dport {_SERF_WAN_PORT}"
        return self._firewall([f"{end} {port} drop" for end in (f"meta mark {self.group}", f"ip daddr {self.ip}")])

    def deaf_to(self, caller: Node) -> contextlib.AbstractContextManager[None]:
        """Drops a caller's packets to this server's RPC port, but not the packets in return. Needs `nft`."""
        sources, targets = (f"{{ {node.ip}, {node.hidden_ip} }}" for node in (caller, self))
        return self._firewall([f"ip saddr {sources} ip daddr {targets} tcp dport {PORTS['server']} drop"])

    @contextlib.contextmanager
    def _firewall(self, rules: Sequence[str]) -> Iterator[None]:
        """Applies rules to arriving packets, so that a sender learns nothing. This node's packets bear its group."""
        table = f"ip fault{next(_tables)}"
        commands = [
            f"add table {table}",
            f"add chain {table} leaving {{ type filter hook output priority 0; }}",
            f"add chain {table} arriving {{ type filter hook input priority 0; }}",
            f"add rule {table} leaving meta skgid {self.group} meta mark set {self.group}",
            *(f"add rule {table} arriving {rule}" for rule in rules),
        ]
        run("nft", "-f", "-", stdin="\n".join(commands) + "\n")
        try:
            yield
        finally:
            run("nft", f"delete table {table}")

    def failed_members(self) -> set[str]:
        """The names of the members that this node's LAN gossip does not list as alive."""
        return {member["Name"] for member in self.call("GET", "agent/members", timeout=2) if member["Status"] != 1}

    def registered(self) -> Node:
        """Waits until the catalog has this node."""

        def is_known() -> Json:
            self.require_running()
            return self.call("GET", f"health/node/{self.name}")

        wait_for(f"{self.name} is in the catalog", is_known, SETUP_SECONDS, pause=0.3)
        return self


def dialled_by(callers: Iterable[Node], servers: Iterable[Node]) -> Choice:
    """Chooses the connections that some nodes have made to others."""
    sources = {ip for caller in callers for ip in (caller.ip, caller.hidden_ip)}
    targets = {server.ip for server in servers}
    return lambda link: link.source in sources and link.target in targets


def between(some: Sequence[Node], others: Sequence[Node]) -> Choice:
    """Chooses the connections between two groups, whichever side has dialled."""
    forth, back = dialled_by(some, others), dialled_by(others, some)
    return lambda link: forth(link) or back(link)


class Bed:
    """Moves this process into new namespaces. Create it before any thread, and start nodes on the main thread."""

    def __init__(self, binary: Path) -> None:
        raise_priority()
        isolate_mounts()
        isolate_network()
        # Data is in memory, because a stall of the machine's one disk would hit all nodes at once.
        run("mount", "-t", "tmpfs", "-o", "X-mount.mkdir", "none", work_dir() / "data")
        # With small socket buffers, a reader that stops is felt after kilobytes, and not after megabytes.
        for setting in ("tcp_rmem", "tcp_wmem"):
            Path("/proc/sys/net/ipv4", setting).write_text(_SOCKET_BUFFERS)
        self.binary = binary
        self.relays = Relays()
        self.nodes: list[Node] = []

    def server(self, binary: Path | None = None, **conf: Json) -> Node:
        """Starts a server, by default as the only one of its datacenter. Further arguments are configuration keys."""
        server = self._node("server", binary, {"server": True, "bootstrap_expect": 1, **conf})
        self.relays.add((server.ip, PORTS["server"]), (server.hidden_ip, PORTS["server"]))
        server.start()
        return server

    def servers(self, binary: Path | None = None, **conf: Json) -> list[Node]:
        """Starts the three servers of a datacenter. `leader_first` waits for them."""
        first = self.server(binary, bootstrap_expect=3, **conf)
        return [first, *(self.server(binary, bootstrap_expect=3, retry_join=[first.ip], **conf) for _ in range(2))]

    def client(self, servers: Sequence[Node], binary: Path | None = None, **conf: Json) -> Node:
        """Returns a client agent that has not been started."""
        return self._node("agent", binary, {"retry_join": [server.ip for server in servers], **conf})

    @contextlib.contextmanager
    def taken_over(self, dead: Node) -> Iterator[Node]:
        """Yields the only server of another cluster, at the address of a server that has been stopped.

        The clusters have different gossip keys. The other servers cannot call the address, because they would send
        their Raft log there, which is the subject of the scenario `stranger`.
        """
        conf = {
            "server": True,
            "bootstrap": True,
            "encrypt": gossip_key(1 << 32),
            "performance": {"raft_multiplier": 1},
        }
        stranger = Node(self.binary, "stranger", dead.number, conf)
        servers = [node for node in self.nodes if node.conf.get("server") and node is not dead]
        with self.relays.refusing(dialled_by(servers, [dead])):
            stranger.start()
            try:
                yield stranger.registered()
            finally:
                stranger.stop()

    def steer(self, agent: Node, server: Node, servers: Sequence[Node], seconds: float) -> bool:
        """Refuses an agent's net/rpc at all servers but one, until that one has served a read or the time is up."""
        elsewhere = dialled_by([agent], [other for other in servers if other is not server])
        with self.relays.refusing(lambda link: link.protocol == YAMUX and elsewhere(link)):
            return bool(until(lambda: agent.http("GET", "catalog/nodes?stale", timeout=seconds), seconds, pause=0.1))

    @contextlib.contextmanager
    def cutting_off(self, server: Node) -> Iterator[None]:
        """Drops the packets of RPC and Raft between a server and all others. A relay would acknowledge them."""
        with contextlib.ExitStack() as stack:
            for other in self.nodes:
                if other.conf.get("server") and other is not server:
                    stack.enter_context(other.deaf_to(server))
                    stack.enter_context(server.deaf_to(other))
            yield

    def losing_forwards(self, follower: Node, servers: Sequence[Node]) -> contextlib.AbstractContextManager[None]:
        """Each call that a server forwards closes its connection. Dials, pings and Raft still work."""
        forwards, began = dialled_by([follower], servers), time.monotonic()
        return self.relays.refusing(
            lambda link: link.protocol == YAMUX and forwards(link) and max(link.requests[-1:], default=0) > began
        )

    def _node(self, role: str, binary: Path | None, conf: dict[str, Json]) -> Node:
        number = len(self.nodes) + 1
        self.nodes.append(Node(binary or self.binary, f"{role}{number}", number, conf))
        return self.nodes[-1]

    def called(self, callers: Sequence[Node], servers: Sequence[Node], protocol: int) -> Node:
        """The server that got most of the callers' latest requests in a protocol."""
        links = [link for link in self.relays.chosen(dialled_by(callers, servers)) if link.protocol == protocol]
        latest = [target for _, target in sorted((at, link.target) for link in links for at in link.requests)[-5:]]
        return max(servers, key=lambda server: latest.count(server.ip))

    @contextlib.contextmanager
    def pinning(self, callers: Sequence[Node], servers: Sequence[Node], leads: bool) -> Iterator[Node]:
        """Yields the server of the callers' subscriptions, as a leader or a follower. Only it accepts their net/rpc.

        Callers that settle there have no reason to leave afterwards. The server cannot be chosen in advance, because
        Consul does not move its subscriptions away from a server that refuses connections.
        """
        own = self.called(callers, servers, GRPC)
        others = [server for server in servers if server is not own]

        def has_its_role() -> bool:
            if ((leader := healthy_leader(servers)) is own) == leads:
                return True
            successor = (own if leads else others[0]).data.joinpath("node-id").read_text().strip()
            leader.call("POST", f"operator/raft/transfer-leader?id={successor}")
            return False

        wait_for(f"{own.name} {'leads' if leads else 'follows'}", has_its_role, SETUP_SECONDS, pause=1)
        elsewhere = dialled_by(callers, others)
        with self.relays.refusing(lambda link: link.protocol == YAMUX and elsewhere(link)):
            yield own

    @contextlib.contextmanager
    def lagging(self, follower: Node, leader: Node) -> Iterator[None]:
        """The follower gets heartbeats, but its entries wait for a minute behind a large one on a narrow link."""
        to_follower = dialled_by(self.nodes, [follower])
        with self.relays.delaying(
            lambda link: link.protocol == RAFT and to_follower(link), lambda size: size / _LAG_BYTES_PER_SECOND
        ):
            leader.call("PUT", "kv/large", "x" * _LAG_BYTES)
            yield


def leader_first(servers: Sequence[Node]) -> list[Node]:
    leader = healthy_leader(servers)
    return sorted(servers, key=lambda server: server is not leader)


def federate(near: Sequence[Node], far: Sequence[Node]) -> None:
    """Joins two datacenters, and waits until each server of the first knows all servers."""
    for server in near:
        server.insist("PUT", f"agent/join/{far[0].ip}?wan=1")

    def all_are_known() -> bool:
        return all(len(server.call("GET", "agent/members?wan=1")) == len(near) + len(far) for server in near)

    wait_for("the datacenters know each other", all_are_known, SETUP_SECONDS, pause=0.5)
