"""What the matrix runs on: a primary of three servers, a secondary, a peer, a client agent and two recursors."""

import contextlib
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults.lab import ACL, ROOT, Json, wait_for, work_dir
from faults.lab.agents import SETUP_SECONDS, Agent, Authority, healthy_leader, start_servers
from faults.lab.dns import Recursor
from faults.lab.namespaces import isolate_mounts
from faults.lab.network import ROUTER, Host, Network
from faults.lab.processes import run
from faults.matrix.disk import Disk
from faults.matrix.plan import NARROW_LINK, PERIOD, SLOW, SLOW_LINK, UPLOAD_BYTES

PEER = "east"
_FOREVER = 3600


def instance(service: str, address: str = "192.0.2.1", **more: Json) -> Json:
    """The catalog registration of a service on a node without an agent."""
    definition = {"Service": service, "Address": address, "Port": 80, **more}
    return {"Node": f"{service}-node", "Address": "192.0.2.1", "Service": definition}


class Deployment:
    """The probed client agent is in the primary datacenter, or with `in_secondary` in the secondary."""

    def __init__(self, binary: Path, in_secondary: bool) -> None:
        isolate_mounts()
        # Data is in memory, because a stall of the machine's one disk would hit all hosts at once.
        run("mount", "-t", "tmpfs", "-o", "X-mount.mkdir", "none", work_dir() / "data")
        self._binary = binary
        self.network = Network()
        self.authority = Authority(binary)
        self.in_secondary = in_secondary
        self.victims: Sequence[Agent] = ()
        """The agents that the current or next fault hits."""

        primary = [self._agent(f"dc1-server{number}", "server", "dc1") for number in (1, 2, 3)]
        secondary = self._agent("dc2-server", "server", "dc2")
        secondary.conf |= {
            "retry_join_wan": [server.host.ip for server in primary],
            "retry_interval_wan": "1s",
            "acl": {**ACL, "tokens": {"agent": ROOT, "replication": ROOT}},
        }
        self.peer = self._agent("peer-server", "server", PEER)
        self.servers, self.remote = ([secondary], primary) if in_secondary else (primary, [secondary])
        self.datacenter: str = self.servers[0].conf["datacenter"]
        self.remote_datacenter: str = self.remote[0].conf["datacenter"]
        for servers in (primary, [self.peer]):
            start_servers(servers)
        self.token = healthy_leader(primary).application_token()
        start_servers([secondary])
        self._establish_peering(primary[0])
        healthy_leader([secondary])
        wait_for("policies are replicated", lambda: self._has_policy(secondary), SETUP_SECONDS, pause=0.5)

        self.recursors = [Recursor(ROUTER), Recursor(ROUTER)]
        self.client_host = self.network.add_host()
        """Where the Rust client runs."""
        self.agent = self._agent("agent", "client", self.datacenter)
        self.agent.conf |= {
            "retry_join": [server.host.ip for server in self.servers],
            "recursors": ["{}:{}".format(*recursor.address) for recursor in self.recursors],
            "acl": {**ACL, "tokens": {"agent": self.token, "default": self.token}},
            # All probes come from one address, and an agent that hangs still counts the requests that timed out.
            "limits": {"http_max_conns_per_client": 900},
            # The failure of such a write would move the agent at a random time.
            "disable_coordinates": True,
        }
        self.disk = Disk(self.agent.data)
        self.agent.start()
        self._fill()

    def _agent(self, name: str, role: str, datacenter: str) -> Agent:
        conf = self.authority.secure(role, datacenter) | {"primary_datacenter": PEER if datacenter == PEER else "dc1"}
        return Agent(self._binary, name, self.network.add_host(), conf)

    @staticmethod
    def _has_policy(server: Agent) -> bool:
        return any(policy["Name"] == "application" for policy in server.call("GET", "acl/policies"))

    def _establish_peering(self, dialer: Agent) -> None:
        secret = self.peer.insist("POST", "peering/token", {"PeerName": "dc1"})
        dialer.insist("POST", "peering/establish", {"PeerName": PEER, **secret})
        exports = [{"Name": name, "Consumers": [{"Peer": "dc1"}]} for name in ("far", "beacon")]
        self.peer.insist("PUT", "config", {"Kind": "exported-services", "Name": "default", "Services": exports})

    def _fill(self) -> None:
        for server in (self.remote[0], self.peer):
            server.insist("PUT", "catalog/register", instance("far"))
        self.agent.insist("PUT", "catalog/register", instance("near"))
        self.agent.insist("PUT", "kv/constant", "1")
        self.agent.insist("POST", "query", {"Name": "near", "Service": {"Service": "near"}})
        failover = {"Targets": [{"Datacenter": self.remote_datacenter}, {"Peer": PEER}]}
        self.agent.insist("POST", "query", {"Name": "far", "Service": {"Service": "far", "Failover": failover}})
        self.agent.insist("GET", "agent/connect/ca/leaf/web")
        proxy = {"DestinationServiceName": "web", "Upstreams": [{"DestinationName": "beacon", "LocalBindPort": 9000}]}
        for service in ({"Name": "drained"}, {"Name": "proxy", "Kind": "connect-proxy", "Proxy": proxy}):
            self.agent.insist("PUT", "agent/service/register", {"Port": 80, **service})

    def require_running(self) -> None:
        for agent in (*self.servers, *self.remote, self.peer, self.agent):
            agent.require_running()

    def healthy_server(self) -> Agent:
        """A server of the agent's datacenter that the fault spares."""
        return next(server for server in self.servers if server not in self.victims)

    def fault(self, dependency: str, mode: str) -> contextlib.AbstractContextManager[None]:
        """The fault of a row, which lasts as long as the context."""
        hosts = [victim.host for victim in self.victims]
        others = [host for host in self.network.hosts if host not in hosts]
        match dependency, mode:
            case "link", "slow":
                return self.network.delaying(*self._link_ends(), SLOW_LINK)
            case "link", _:
                return self._narrow_link()
            case "recursor", _:
                return _failing(self.recursors[0], mode)
            case "disk", "refusing":
                return self.disk.full()
            case "disk", _:
                return self.disk.stalling(SLOW if mode == "slow" else _FOREVER)
            case _, "refusing":
                return _killed(self.victims)
            case _, "slow":
                return self.network.delaying(hosts, others, SLOW)
            case _, "cut-off" | "cut-off-busy":
                return self.network.dropping(hosts, [s.host for s in self.servers if s not in self.victims])
        return self.network.dropping(hosts, others)

    def _link_ends(self) -> tuple[list[Host], list[Host]]:
        return [self.agent.host, self.client_host], [server.host for server in self.servers]

    @contextlib.contextmanager
    def _narrow_link(self) -> Iterator[None]:
        """Narrows the link, and fills it with uploads, behind which the probes and the pings have to wait."""
        over = threading.Event()

        def upload() -> None:
            while not over.wait(PERIOD):
                self.agent.call("PUT", "kv/upload", "x" * UPLOAD_BYTES)

        with self.network.delaying(*self._link_ends(), *NARROW_LINK), ThreadPoolExecutor(1) as pool:
            uploads = pool.submit(upload)
            try:
                yield
            finally:
                over.set()
            uploads.result()


@contextlib.contextmanager
def _killed(agents: Sequence[Agent]) -> Iterator[None]:
    for agent in agents:
        agent.stop()
    yield
    for agent in agents:
        agent.start()


@contextlib.contextmanager
def _failing(recursor: Recursor, mode: str) -> Iterator[None]:
    if mode == "refusing":
        recursor.close()
        yield
        recursor.open()
    else:
        recursor.delay = SLOW if mode == "slow" else None
        yield
        recursor.delay = 0
