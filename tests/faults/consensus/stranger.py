"""A datacenter is built anew on the same addresses, while one server of the former cluster still runs.

That stranger has a later term and a longer log. After a power cut, one new server is back long before the others. Every
new server must keep its own keys. The former cluster is Consul's with --consul, and otherwise made of --binary.
"""

import base64
import os
import signal
import socket
import time
from pathlib import Path

from faults.lab import Checks, Failure, Server, bootstrap, cluster, leader, wait_for
from faults.lab.raft import RAFT_BYTE
from faults.options import Options

_KEYS = 20


def main(options: Options) -> int:
    *replaced, stranger = _former_cluster(options.consul or options.binary)
    gossip_key = base64.b64encode(os.urandom(32)).decode()
    servers = [Server(options.binary, f"new{number}", start=False, encrypt=gossip_key) for number in range(3)]
    for server, former in zip(servers, replaced, strict=False):
        server.ports.update(server=former.ports["server"], serf_lan=former.ports["serf_lan"])
    new_leader = bootstrap(servers)
    for number in range(_KEYS):
        new_leader.put(f"acknowledged/{number}")
    wait_for("replication", lambda: all(len(s.keys("acknowledged/", AllowStale=True)) == _KEYS for s in servers))
    stranger.start()
    time.sleep(3)
    _kill_at_once(servers)
    _await_raft_connection(servers[0])
    servers[0].start()
    time.sleep(11)  # several election timeouts, in which the stranger and this server would be a majority of the former
    for server in servers[1:]:
        server.start()
    time.sleep(12)
    if not stranger.running:
        raise Failure(f"the stranger did not keep running: {stranger.status()}")
    checks = Checks()
    for server in servers:
        own, foreign = (len(server.keys(prefix, AllowStale=True)) for prefix in ("acknowledged/", "former/"))
        checks.check(
            (own, foreign) == (_KEYS, 0), f"{server.name} has {own} of its {_KEYS} keys and {foreign} of the stranger's"
        )
    return checks.exit_code()


def _former_cluster(binary: Path) -> list[Server]:
    """Three stopped servers with a high term, whose logs are short enough that they would send a snapshot."""
    servers = cluster(binary, raft_snapshot_threshold=10, raft_snapshot_interval="1s", raft_trailing_logs=10)
    for _ in range(4):
        deposed = leader(servers)
        deposed.stop(signal.SIGKILL)
        leader(servers, 60).ready()
        deposed.start().ready()
    last_leader = leader(servers)
    for number in range(300):
        last_leader.put(f"former/{number}")
    time.sleep(4)  # for the snapshots
    _kill_at_once(servers)
    return servers


def _await_raft_connection(stopped: Server) -> None:
    """Listens in a stopped server's place, to show that the stranger does campaign at that address."""
    with socket.create_server(stopped.addr) as listener:
        listener.settimeout(1)

        def is_raft() -> bool:
            with listener.accept()[0] as conn:
                conn.settimeout(1)
                return conn.recv(1) == bytes([RAFT_BYTE])

        wait_for(f"the stranger opens a Raft connection to the address of {stopped.name}", is_raft)


def _kill_at_once(servers: list[Server]) -> None:
    for server in servers:
        server.p.kill()
    for server in servers:
        server.p.wait()
