"""The leader is killed while its followers load a restored snapshot.

The followers elect a leader and acknowledge 100 writes. All of them must survive a restart of each server.
"""

import signal
import threading
import time
from pathlib import Path

from faults.lab import CALL_ERRORS, Failure, Server, cluster, flood, leader, verdict, wait_for
from faults.load.datacenter import set_keys
from faults.options import Options

_WRITES = 100


def main(options: Options) -> int:
    snapshot = _large_snapshot(options.binary)
    servers = cluster(options.binary, performance={"raft_multiplier": 5})
    first_leader = leader(servers)
    followers = [server for server in servers if server is not first_leader]
    restore = BackgroundRestore(first_leader, snapshot)

    def followers_have_snapshot() -> bool:
        if not restore.is_alive():
            raise Failure(f"the restore finished before the leader could be killed ({restore.outcome}); run it again")
        size = _snapshot_bytes(first_leader)
        return size > 1 << 20 and all(_snapshot_bytes(follower) == size for follower in followers)

    wait_for("the followers receive the snapshot", followers_have_snapshot, 120, pause=0.002)
    first_leader.stop(signal.SIGKILL)
    leader(followers, 90).ready()
    time.sleep(5)  # a follower may still be loading the snapshot
    second_leader = leader(followers, 90).ready()
    for number in range(_WRITES):
        second_leader.put(f"acknowledged/{number}")
    for follower in followers:
        follower.stop()
        follower.start()
        time.sleep(3)
    left = len(leader(followers, 90).ready().keys("acknowledged/", RequireConsistent=True))
    return verdict(left == _WRITES, f"{left} of {_WRITES} acknowledged writes are left after a restart of each server")


class BackgroundRestore(threading.Thread):
    """A restore that starts at once, and whose server may be killed."""

    def __init__(self, server: Server, snapshot: bytes) -> None:
        super().__init__(daemon=True)
        self._server, self._snapshot, self.outcome = server, snapshot, "running"
        self.start()

    def run(self) -> None:
        try:
            self._server.restore(self._snapshot)
            self.outcome = "success"
        except CALL_ERRORS as error:
            self.outcome = repr(error)


def _large_snapshot(binary: Path) -> bytes:
    server = Server(binary, "source").ready()
    flood(server.addr, set_keys("backup/", 200_000, "v" * 40, per_transaction=2000))
    snapshot = server.save()
    server.stop()
    return snapshot


def _snapshot_bytes(server: Server) -> int:
    return max((file.stat().st_size for file in server.data.glob("raft/snapshots/*/state.bin")), default=0)
