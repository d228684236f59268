"""What a history runs on: one or two datacenters of three servers at default timing, and two client agents."""

import contextlib
import random
from collections.abc import Iterator, Sequence
from pathlib import Path
from urllib.parse import quote

from faults.lab import CALL_ERRORS
from faults.lab.agents import SETUP_SECONDS
from faults.lab.bed import Bed, Node, between, bulky, federate, instance, leader_first
from faults.lab.checks import wait_for
from faults.minutes.history import Fault, History

SERVICE = "web"
"""The service whose changes the callers follow."""

_IDLE_SUBSCRIPTIONS = 20
_FROZEN_SUBSCRIPTIONS, _FROZEN_CHANGES = 4, 9
"""Together 10 MB, and more for each subscription than the window of a stream."""
_LOSS = 0.25
_RETRANSMISSION_SECONDS = 0.2


class Datacenter:
    def __init__(self, name: str, servers: Sequence[Node]) -> None:
        self.name = name
        self.servers = leader_first(servers)
        self._leader = self.servers[0]

    def leader(self) -> Node:
        """The server that says that it leads or, during an election, the last one that did."""
        for server in sorted(self.servers, key=lambda server: server is not self._leader):
            with contextlib.suppress(*CALL_ERRORS):
                if not server.is_paused and server.call("GET", "status/leader", timeout=1) == server.rpc_address:
                    self._leader = server
                    break
        return self._leader


class Deployment:
    """Both programs begin alike: the agents call one server, which forwards to one follower of dc2."""

    def __init__(self, binary: Path, history: History) -> None:
        self.bed = Bed(binary)
        self._dice = random.Random(history.seed)
        started = {name: self.bed.servers(datacenter=name) for name in ("dc1", "dc2")[: history.datacenters]}
        self.datacenters = [Datacenter(name, servers) for name, servers in started.items()]
        self.near, self.far = self.datacenters[0], self.datacenters[-1]
        self.agents = [self.bed.client(self.near.servers) for _ in range(2)]
        self.agent, self.subscriber = self.agents
        self.agent.start()
        if self.far is not self.near:
            federate(self.near.servers, self.far.servers)
        self.agent.registered()
        self._roles = {"subscriber": [self.subscriber], "all": self.near.servers}
        with contextlib.ExitStack() as pins:
            for datacenter in self.datacenters:
                datacenter.leader().insist("PUT", "catalog/register", instance(SERVICE))
                self.agent.insist("GET", f"health/service/{SERVICE}?dc={datacenter.name}&cached")
                is_near = datacenter is self.near
                callers = self.agents if is_near else self.near.servers
                own = pins.enter_context(self.bed.pinning(callers, datacenter.servers, is_near and history.own_leads))
                leader = datacenter.leader()
                spare = next(server for server in datacenter.servers if server not in (own, leader))
                for role, server in (("own", own), ("leader", leader), ("spare", spare)):
                    self._roles[role if is_near else f"far-{role}"] = [server]
                self.agent.insist("GET", f"catalog/service/{SERVICE}?dc={datacenter.name}&stale")
            self.subscriber.start()
            self.subscriber.registered()
            self._subscribe()
        wait_for("all members know each other", self._is_joined, SETUP_SECONDS, pause=0.2)

    def _is_joined(self) -> bool:
        """A change of the keyring counts the members that its server knows, and may miss one that has just joined."""
        lan, wan = [*self.near.servers, *self.agents], [node for each in self.datacenters for node in each.servers]
        pools = ((lan, "agent/members"), (wan, "agent/members?wan=1"))
        return all(len(node.call("GET", path)) == len(pool) for pool, path in pools for node in pool)

    def _subscribe(self) -> None:
        for number in range(_IDLE_SUBSCRIPTIONS):
            self.agent.insist("GET", f"health/service/idle{number}?cached")
        for number in range(_FROZEN_SUBSCRIPTIONS):
            distinct = quote(f"Service.Port != {number + 2}")
            self.subscriber.insist("GET", f"health/service/busy?dc={self.far.name}&cached&filter={distinct}")

    @contextlib.contextmanager
    def fault(self, fault: Fault) -> Iterator[str]:
        """Applies a fault for as long as the context lasts, and yields the names of the nodes that it hits."""
        relays = self.bed.relays
        with contextlib.ExitStack() as stack:
            if fault.kind in ("stall", "lossy", "forget", "refuse"):
                some, others = self._link_ends(fault.target)
                nodes, links = [*some, *others], between(some, others)
            else:
                nodes = self._roles[fault.target]
            match fault.kind:
                case "pause":
                    stack.enter_context(nodes[0].paused())
                case "stall":
                    stack.enter_context(relays.stalling(links))
                case "lossy":
                    stack.enter_context(relays.delaying(links, self._retransmissions))
                case "forget":
                    relays.lose(links)
                case "refuse":
                    stack.enter_context(relays.refusing(links))
                case "lag":
                    datacenter = self.near if nodes[0] in self.near.servers else self.far
                    stack.enter_context(self.bed.lagging(nodes[0], datacenter.leader()))
                case "freeze":
                    stack.enter_context(nodes[0].paused())
                    for version in range(_FROZEN_CHANGES):
                        self.far.leader().call("PUT", "catalog/register", bulky("busy", 100 * fault.number + version))
                case _:
                    for node in nodes:
                        stack.enter_context(node.over_limit("read" if fault.kind == "overload-reads" else "write"))
            yield ", ".join(node.name for node in nodes)

    def _retransmissions(self, _size: int) -> float:
        """What packet loss looks like above TCP: a piece waits for a timeout that doubles with each further loss."""
        losses = 0
        while losses < 5 and self._dice.random() < _LOSS:
            losses += 1
        return _RETRANSMISSION_SECONDS * ((1 << losses) - 1)

    def _link_ends(self, link: str) -> tuple[list[Node], list[Node]]:
        if link == "wan":
            return self.near.servers, self.far.servers
        if link == "own-leader":
            own, leader = self._roles["own"], self._roles["leader"]
            return own, self._roles["spare"] if own == leader else leader
        return [self.agent], self._roles[link.removeprefix("agent-")]
