"""What a history runs on: one or two datacenters of three servers at default timing, and two client agents."""

import contextlib
import functools
import itertools
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from urllib.parse import quote

from faults.lab import CALL_ERRORS, Json
from faults.lab.agents import SETUP_SECONDS
from faults.lab.bed import Bed, Node, between, bulky, dialled_by, federate, instance, leader_first
from faults.lab.checks import Failure, until, wait_for
from faults.lab.relay import background
from faults.minutes.history import BEAT, CUT_OFF, Fault, History

SERVICE = "web"
"""The service whose changes the callers follow."""

_IDLE_SUBSCRIPTIONS = 20
_FROZEN_SUBSCRIPTIONS, _FROZEN_CHANGES = 4, 9
"""Together 10 MB, and more for each subscription than the window of a stream."""
_LOSS = 0.25
_RETRANSMISSION_SECONDS = 0.2
_PUSH_SECONDS = 2
"""For how long a server refuses the agent in order to move it: long enough for one call of each caller."""
_FIRST_PUSH_SECONDS = 14
"""From a server's death to the first refusal of a takeover. By then gossip has nearly always lost the server."""
_RESTART_SECONDS = 3
"""From a server's death to the refusal that moves the agent to it. Both programs have restarted by then."""
_QUICK_GOSSIP = {"probe_interval": "500ms", "probe_timeout": "250ms", "suspicion_mult": 2}
"""At default timing, an isolated agent needs most of the minute to lose all servers."""


def responds(server: Node) -> bool:
    """Whether to ask a server. While it is down, a server of another cluster may respond at its address."""
    return server.running and not server.is_paused


class Datacenter:
    def __init__(self, name: str, servers: Sequence[Node]) -> None:
        self.name = name
        self.servers = leader_first(servers)
        self._leader = self.servers[0]

    def leader(self) -> Node:
        """The server that says that it leads or, during an election, the last one that did."""
        for server in sorted(self.servers, key=lambda server: server is not self._leader):
            with contextlib.suppress(*CALL_ERRORS):
                if responds(server) and server.call("GET", "status/leader", timeout=1) == server.rpc_address:
                    self._leader = server
                    break
        return self._leader


class Deployment:
    """Both programs begin alike: the agents call one server, which forwards to one follower of dc2."""

    def __init__(self, binary: Path, history: History, now: Callable[[], float]) -> None:
        self.bed = Bed(binary)
        self.bed.relays.round_trip = history.round_trip_ms / 1000
        self.refusals: list[Fault] = []
        """The short refusals by which other faults have moved the agents."""
        self._dice, self._now = random.Random(history.seed), now
        # Autopilot would remove a dead server, and with it the address that another cluster takes over.
        conf: dict[str, Json] = {"autopilot": {"min_quorum": 3}} if history.has("takeover") else {}
        started = {name: self.bed.servers(datacenter=name, **conf) for name in ("dc1", "dc2")[: history.datacenters]}
        self.datacenters = [Datacenter(name, servers) for name, servers in started.items()]
        self.near, self.far = self.datacenters[0], self.datacenters[-1]
        # All callers have one address, and go on calling while their earlier calls wait.
        self.agents = [self.bed.client(self.near.servers, limits={"http_max_conns_per_client": 900}) for _ in range(2)]
        self.agent, self.subscriber = self.agents
        if history.has("isolate"):
            self.agent.conf["gossip_lan"] = _QUICK_GOSSIP
        self.agent.conf["disable_coordinates"] = history.has(CUT_OFF)
        self.agent.start()
        if self.far is not self.near:
            federate(self.near.servers, self.far.servers)
        self.agent.registered()
        self._roles = {node.name: [node] for node in self.bed.nodes}
        self._roles |= {"agent": [self.agent], "subscriber": [self.subscriber], "all": self.near.servers}
        self._roles["far-all"] = [] if self.far is self.near else self.far.servers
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

    def roles(self) -> dict[str, list[str]]:
        """The names of the nodes that each target stands for."""
        return {role: [node.name for node in nodes] for role, nodes in self._roles.items()}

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
                case "isolate":
                    stack.callback(_rejoin, nodes[0], self.near.servers, "")
                    stack.enter_context(nodes[0].unplugged())
                case "outside-wan":
                    stack.callback(_rejoin, nodes[0], self.far.servers, "?wan=1")
                    stack.enter_context(nodes[0].without_wan_gossip())
                    self._restart_outside_the_wan(nodes[0], fault)
                case "no-forward":
                    stack.enter_context(self.bed.losing_forwards(nodes[0], self.near.servers))
                case "cut-off":
                    stack.enter_context(self._cut_off_until_the_agent_moves(nodes[0], fault))
                case "takeover":
                    stack.enter_context(self._takeover(nodes[0], fault))
                case _:
                    for node in nodes:
                        stack.enter_context(node.over_limit("read" if fault.kind == "overload-reads" else "write"))
            yield ", ".join(node.name for node in nodes)

    def _restart_outside_the_wan(self, server: Node, fault: Fault) -> None:
        """The server returns without its list of WAN members, and the agent comes to it, as after a rebalance."""
        server.stop()
        (server.data / "serf/remote.snapshot").unlink(missing_ok=True)
        server.start()
        wait_for(f"{server.name} is back", lambda: server.call("GET", "agent/members"), pause=0.2)
        # Each program takes another time to start, so a refusal right after the start would hit different calls.
        time.sleep(max(0, fault.start + _RESTART_SECONDS - self._now()))
        began = self._now()
        self.bed.steer(self.agent, server, self.near.servers, BEAT)
        self._note_refusal([other for other in self.near.servers if other is not server], began)

    @contextlib.contextmanager
    def _cut_off_until_the_agent_moves(self, server: Node, fault: Fault) -> Iterator[None]:
        """Drops a server's packets to and from all other servers, until a write through the agent has succeeded."""
        with self.bed.cutting_off(server):
            until(lambda: self.agent.http("PUT", "kv/moved", "x", timeout=1), fault.end - self._now(), pause=0.1)
            time.sleep(self._dice.random())
        print(f"second {self._now():.1f}: the partition heals", file=sys.stderr)
        if self._now() >= fault.end:
            raise Failure(f"the agent has stayed with {server.name} throughout {fault}")
        yield

    @contextlib.contextmanager
    def _takeover(self, server: Node, fault: Fault) -> Iterator[None]:
        """Kills a server, and gives its address to another cluster once the agents' gossip has lost it."""
        over = threading.Event()

        def is_lost() -> bool:
            return all(server.name in agent.failed_members() for agent in self.agents)

        def rotate() -> None:
            """Refuses the agent at both live servers, and then at each of them, so that it goes through its list.

            The times follow from the history alone. Each program's gossip takes another time to lose the server, and
            refusals that began after that time would hit different calls in the two programs.
            """
            live = [other for other in self.near.servers if other is not server]
            times = itertools.count(fault.start + _FIRST_PUSH_SECONDS, BEAT + _PUSH_SECONDS)
            for due, refusing in zip(times, itertools.cycle([live, live[:1], live[1:]])):
                if due < self._now():
                    continue
                if over.wait(due - self._now()):
                    return
                began = self._now()
                with self.bed.relays.refusing(dialled_by([self.agent], refusing)):
                    over.wait(_PUSH_SECONDS)
                self._note_refusal(refusing, began)

        with contextlib.ExitStack() as stack:
            server.stop()
            stack.callback(server.start)
            if not until(is_lost, fault.end - self._now(), pause=0.5):
                raise Failure(f"{fault} never began: an agent still lists {server.name} as alive")
            stack.enter_context(self.bed.taken_over(server))
            stack.callback(background(rotate).join)
            stack.callback(over.set)
            yield

    def _note_refusal(self, servers: Sequence[Node], began: float) -> None:
        self.refusals += [Fault(0, "refuse", f"agent-{each.name}", began, self._now() - began) for each in servers]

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


def _rejoin(node: Node, members: Sequence[Node], query: str) -> None:
    """Joins a pool again at once. Gossip would do so at a random time within 30 s, which differs between the runs."""

    def join(member: Node) -> None:
        with contextlib.suppress(*CALL_ERRORS):
            node.call("PUT", f"agent/join/{member.ip}{query}")

    for member in members:
        background(functools.partial(join, member))
