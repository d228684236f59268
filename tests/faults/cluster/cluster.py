"""The servers of a run on one bridge: their health, the timeline of faults, and the comparison of their stores."""

import contextlib
import json
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from faults.cluster.go_client import Proxy
from faults.cluster.judge import Event, differing_lines
from faults.cluster.node import BRIDGE, Node, NodeSettings
from faults.lab import Failure, Json, Refused, wait_for, work_dir
from faults.lab.network import ROUTER, DelayLine, enable_routing
from faults.lab.processes import run

_LAG_ENTRIES_MAX = 500
_CONSUL_CRASHES_MAX = 5


class Cluster:
    """Call `isolate_network` first: the bridge is made in this process's network namespace."""

    def __init__(self, client: Path, settings: NodeSettings, round_trip: float = 0) -> None:
        self.client, self._settings, self._proxy = client, settings, Proxy(client)
        self.nodes: list[Node] = []
        self.events: list[Event] = []
        self.consul_crashes: list[str] = []
        self._created: list[Node] = []
        run("ip", "link", "add", BRIDGE, "type", "bridge")
        run("ip", "addr", "add", f"{ROUTER}/24", "dev", BRIDGE)
        run("ip", "link", "set", BRIDGE, "up")
        self._has_latency = round_trip > 0
        if self._has_latency:
            enable_routing()
            DelayLine(round_trip / 2).divert(f"iif {BRIDGE}")

    def create(self, binary: Path) -> Node:
        """A new server, which is not configured and not in `nodes` yet."""
        self._created.append(Node(len(self._created) + 1, binary, self._settings))
        if self._has_latency:
            self._created[-1].send_through_router()
        return self._created[-1]

    def bootstrap(self, binaries: Sequence[Path]) -> None:
        self.nodes = [self.create(binary) for binary in binaries]
        for node in self.nodes:
            node.configure(self.nodes, bootstrap_expect=len(self.nodes))
            node.start()
        self.wait_healthy()
        for node in self.nodes:
            # Consul never syncs its node-id, and does not start with an empty one.
            if self._settings.own_disk and node.consul:
                run("sync", "--file-system", node.data)

    def close(self) -> None:
        for node in self._created:
            node.close()

    def call(self, node: Node, method: str, timeout: float = 1, **args: Json) -> Json:
        return self._proxy.call(node.address, method, args, timeout)

    def _responses(self, method: str) -> Iterator[tuple[Node, Json]]:
        for node in self.nodes:
            if node.running and not node.paused:
                with contextlib.suppress(Refused):
                    yield node, self.call(node, method)

    def leader(self) -> Node | None:
        return next((node for node, address in self._responses("Status.Leader") if address == node.address), None)

    def term(self) -> int:
        return max((int(stats["LastTerm"]) for _, stats in self._responses("Status.RaftStats")), default=0)

    def fill(self, keys: int) -> float:
        """Writes the keys `fill/0000000` and so on, and returns how many seconds that took."""
        leader = wait_for("a leader", self.leader)
        return float(json.loads(run(self.client, "fill", "-addr", leader.address, "-keys", keys))["seconds"])

    def healthy(self) -> bool:
        """Whether all servers are voters and up to date."""
        for node in self.nodes:
            if not node.running:
                self._handle_crash(node)
                return False
        if not (leader := self.leader()):
            return False
        servers = self.call(leader, "Operator.RaftGetConfiguration", AllowStale=True)["Servers"]
        if {server["Address"] for server in servers if server["Voter"]} != {node.address for node in self.nodes}:
            return False
        indexes = [int(stats["LastIndex"]) for _, stats in self._responses("Status.RaftStats")]
        return len(indexes) == len(self.nodes) and max(indexes) - min(indexes) < _LAG_ENTRIES_MAX

    def _handle_crash(self, node: Node) -> None:
        """Consul has panics from which a restart recovers, as under systemd. proconsul must not exit at all."""
        if not node.consul or len(self.consul_crashes) == _CONSUL_CRASHES_MAX:
            raise Failure(f"{node.name} exited by itself: {node.exit_reason()}")
        self.consul_crashes.append(f"{node.name}: {node.exit_reason()}")
        node.start()

    def wait_healthy(self) -> float:
        """Waits until the cluster is healthy, and still is a second later. Returns the seconds until it was."""

        def stable() -> bool:
            if not self.healthy():
                return False
            time.sleep(1)
            return self.healthy()

        return seconds_until("all servers are voters and up to date", stable, 120) - 1

    def begin_event(self, what: str, *nodes: Node) -> None:
        self.events.append(Event(what, time.time()))
        print(time.strftime("%T"), what, *(node.name for node in nodes), file=sys.stderr)

    def end_event(self) -> None:
        self.events[-1].end = time.time()
        print(time.strftime("%T"), "over", file=sys.stderr)

    def dump_file(self, node: Node, kind: str = "list") -> Path:
        """Where `differing_stores` leaves a server's keys (`list`) or records (`snapshot`)."""
        return work_dir() / f"{kind}-{node.name}"

    def differing_stores(self) -> dict[str, Json]:
        """Waits until all servers hold the same at the same index. Returns how they differ if they never do."""
        return {kind: found for kind in ("list", "snapshot") if (found := self._lasting_difference(kind))}

    def _lasting_difference(self, kind: str) -> Json:
        deadline = time.monotonic() + 90  # a server that autopilot has removed may need a minute to come back
        difference: Json = None
        differed_at_one_index = 0
        while time.monotonic() < deadline and differed_at_one_index < 6:
            try:
                heads = [self._proxy.dump(node.address, kind, self.dump_file(node, kind)) for node in self.nodes]
            except Refused as error:
                difference = f"no dump: {error}"
            else:
                lines = differing_lines([self.dump_file(node, kind).read_text() for node in self.nodes])
                if not lines and all(head == heads[0] for head in heads):
                    return None
                differed_at_one_index += len({head["index"] for head in heads}) == 1
                difference = {"heads": heads, "lines": len(lines), "first": [line[:300] for line in lines[:4]]}
            time.sleep(0.5)
        return difference


def seconds_until(what: str, condition: Callable[[], object], limit: float = 90) -> float:
    began = time.monotonic()
    wait_for(what, condition, limit, pause=0.1)
    return time.monotonic() - began
