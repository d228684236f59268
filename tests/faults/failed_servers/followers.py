"""The cases of a follower behind a narrow or a long link."""

import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

from faults.lab import Failure
from faults.lab.agents import PORTS
from faults.lab.bed import Bed, Node, dialled_by, leader_first
from faults.lab.servers import is_consul

_VALUE_BYTES, _WRITES_A_SECOND, _WRITE_SECONDS = 50_000, 40, 50


def slow_follower(bed: Bed) -> tuple[bool, str]:
    """A follower's link carries a fifth of 100 MB of writes. The leader still compacts its log, which needs 20 MB."""
    segments = {"raft_logstore": {"wal": {"segment_size_mb": 16}}} if is_consul(bed.binary) else {}
    leader, _, slow = leader_first(
        bed.servers(None, raft_trailing_logs=100, raft_snapshot_threshold=100, raft_snapshot_interval="1s", **segments)
    )
    rate, writes = _VALUE_BYTES * _WRITES_A_SECOND / 5, []
    with bed.relays.delaying(dialled_by([leader], [slow]), lambda size: size / rate):
        with ThreadPoolExecutor(100) as pool:
            for _ in range(_WRITES_A_SECOND * _WRITE_SECONDS):
                writes.append(pool.submit(leader.http, "PUT", "kv/config", "x" * _VALUE_BYTES))
                time.sleep(1 / _WRITES_A_SECOND)
        if sum(bool(write.exception()) for write in writes) > len(writes) / 10:
            raise Failure("the writes fail")
        with leader.paused():
            files = [file for file in (leader.data / "raft").rglob("*") if "snapshots" not in file.parts]
            megabytes = sum(file.stat().st_blocks for file in files) * 512 / 1e6
    return megabytes < 60, f"the leader's log has {megabytes:.0f} MB"


def distant_follower(bed: Bed) -> tuple[bool, str]:
    """An idle follower is 230 ms away. Nearly all its stale reads report a contact within autopilot's 200 ms."""
    _, follower, _ = leader_first(bed.servers())
    bed.relays.round_trip = 0.23
    time.sleep(4)
    old = sum(_last_contact_ms(follower) > 200 for _ in range(200))
    return old <= 16, f"{old} of 200 reads report a contact that is older than 200 ms"


def _last_contact_ms(server: Node) -> int:
    time.sleep(0.077)  # no multiple of the heartbeats' interval
    connection = HTTPConnection(server.ip, PORTS["http"], timeout=15)
    try:
        connection.request("GET", "/v1/kv/none?stale")
        return int(connection.getresponse().headers["X-Consul-LastContact"])
    finally:
        connection.close()
