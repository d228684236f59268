"""Servers and client agents that are a round trip apart. Gossip, and the harness's HTTP calls, have no latency."""

import time
from pathlib import Path

from faults.lab import Json
from faults.lab.agents import PORTS, Agent, healthy_leader, start_servers
from faults.lab.namespaces import isolate_mounts
from faults.lab.network import DelayLine, Network
from faults.lab.processes import raise_priority, run, work_dir

_SETTLE_SECONDS = 2


class Deployment:
    """Moves this process into new namespaces. Create it before any thread."""

    def __init__(self, binary: Path, round_trip: float) -> None:
        raise_priority()
        isolate_mounts()
        run("mount", "-t", "tmpfs", "-o", "X-mount.mkdir", "none", work_dir() / "data")
        self.binary, self.round_trip = binary, round_trip
        self.network = Network()
        self.line = DelayLine(round_trip / 2)

    def agent(self, **conf: Json) -> Agent:
        """Returns an agent on a new host, which has not been started."""
        host = self.network.add_host()
        host.skip_slow_start()
        for end in ("sport", "dport"):
            self.line.divert(f"iif {host.link} ipproto tcp {end} {PORTS['server']}")
        defaults = {"connect": {"enabled": False}, "limits": {"http_max_conns_per_client": 1000}}
        return Agent(self.binary, host.link, host, defaults | conf)

    def datacenter(self, size: int, **conf: Json) -> list[Agent]:
        """Starts the servers of a datacenter, and returns them with the leader first."""
        servers = [self.agent(server=True, **conf) for _ in range(size)]
        start_servers(servers)
        leader = healthy_leader(servers)
        leader.insist("PUT", "kv/small", "value")
        time.sleep(_SETTLE_SECONDS)  # for the writes of a new leader's tasks
        return sorted(servers, key=lambda server: server is not leader)
