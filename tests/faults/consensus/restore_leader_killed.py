"""The leader is killed as soon as it has stored the snapshot of a restore, and is started again.

Within 60 s all three servers must hold the same data and be healthy.
"""

import os
import signal
from pathlib import Path

from faults.consensus.restore import BackgroundRestore
from faults.lab import Server, cluster, flood, kv, leader, request, until, verdict, wait_for
from faults.options import Options


def main(options: Options) -> int:
    servers = cluster(options.binary)
    old = leader(servers)
    flood(old.addr, (request("KVS.Apply", kv("set", f"fill/{n}", os.urandom(200_000))) for n in range(150)), 8)
    old.put("origin", "snapshot")
    snapshot = old.save()
    old.put("origin", "live")

    old = leader(servers)
    before, restore = _snapshots(old), BackgroundRestore(old, snapshot)
    wait_for("the leader stores the snapshot", lambda: _snapshots(old) - before, 60, pause=0.001)
    old.stop(signal.SIGKILL)
    restore.join()
    new = leader(servers)
    wait_for("a write after the election", lambda: new.put("after", "1"))
    print(f"the restore returned {restore.outcome}; the other servers hold the {new.get('origin')} data")
    old.start()

    def data() -> dict[str, tuple[str | None, str | None]]:
        return {s.name: (s.get("origin", AllowStale=True), s.get("after", AllowStale=True)) for s in servers}

    def health() -> dict[str, bool]:
        return {server["Name"]: server["Healthy"] for server in new.call("Operator.ServerHealth")["Servers"]}

    rejoined = until(lambda: len(set(data().values())) == 1 and list(health().values()) == [True] * 3, 60, pause=1)
    return verdict(rejoined, f"{old.name} was killed; stale reads: {until(data, 10)}; autopilot: {until(health, 10)}")


def _snapshots(server: Server) -> set[Path]:
    return {path for path in server.data.glob("raft/snapshots/*") if path.suffix != ".tmp"}
