"""The cases. Each gets the test bed and Consul's binary, and returns whether its rule holds and what it saw."""

import contextlib
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from faults.lab import ACL, ROOT, Json, Refused, is_consul, until, wait_for
from faults.lab.agents import PORTS, SETUP_SECONDS, healthy_leader
from faults.lab.bed import Bed, Node, leader_first
from faults.lab.relay import RAFT

type Finding = tuple[bool, str]


def returning_follower(bed: Bed, _: Path) -> Finding:
    """A follower returns, and its link carries 40 times the writes. Its transfer outlasts several compactions."""
    leader, _other, follower = leader_first(bed.servers(None, **_short_log(bed.binary)))
    follower.stop()
    _fill(leader, 6)
    with _narrow(bed, follower, 600_000), _writing(leader, 200, 40):
        time.sleep(8)
        follower.start()
        has_caught_up = until(lambda: _lag(leader, follower) < 40, 60, pause=0.5)
        lag = _lag(leader, follower)
    return bool(has_caught_up), f"it has got {_snapshots(follower)} snapshots, and lacks {lag} entries"


def reload(bed: Bed, _: Path) -> Finding:
    """A follower is slower than the writes. The leader names `raft_trailing_logs`, and a reload ends the snapshots."""
    leader, _other, slow = leader_first(bed.servers(None, **_short_log(bed.binary)))
    _fill(leader, 2)
    with _narrow(bed, slow, 400_000), _writing(leader, 100_000, 20):
        wait_for("the follower gets a third snapshot", lambda: _snapshots(slow) >= 3, 120, pause=0.5)
        is_named = is_consul(bed.binary) or "raft_trailing_logs" in leader.log.read_text(errors="replace")
        leader.conf["raft_trailing_logs"] = 100_000
        leader.reload()
        before = _snapshots(slow)
        time.sleep(45)
        further = _snapshots(slow) - before
    # One snapshot may be on its way at the reload, and its next entries may be compacted already.
    return is_named and further <= 2, f"{further} snapshots follow the reload; the log names the key: {is_named}"


def thin_link(bed: Bed, _: Path) -> Finding:
    """A snapshot of 2 MB reaches a follower whose link carries 30 kB a second."""
    leader, _other, follower = leader_first(bed.servers(None, **_short_log(bed.binary, entries=10)))
    follower.stop()
    _fill(leader, 2)
    for size in [110_000] * 20 + [1] * 40:
        leader.call("PUT", "kv/config", "x" * size)
    time.sleep(4)
    with _narrow(bed, follower, 30_000):
        follower.start()
        began = time.monotonic()
        has_arrived = until(lambda: _snapshots(follower), 110, pause=0.5)
    return bool(has_arrived), f"{'a' if has_arrived else 'no'} snapshot arrives in {time.monotonic() - began:.0f} s"


def follower_of_consul(bed: Bed, consul: Path) -> Finding:
    """Consul leads, and a follower gets only snapshots. It drops a deleted token, and its reads and watches advance."""
    leader = bed.server(consul, acl=ACL, **_short_log(consul)).registered()
    joins: dict[str, Json] = {"bootstrap_expect": 0, "retry_join": [leader.ip], "acl": ACL}
    other, slow = (bed.server(binary, **joins, **_short_log(binary)) for binary in (consul, bed.binary))
    healthy_leader([leader, other, slow])
    token = leader.call("PUT", "acl/token", {"Policies": [{"Name": "builtin/global-read-only"}]})
    leader.call("PUT", "kv/flag", "old")
    _fill(leader, 3)
    wait_for("the follower has the state", lambda: _lag(leader, slow) == 0)

    def accepts_token(path: str) -> bool:
        try:
            return bool(slow.http("GET", path, token=token["SecretID"]))
        except Refused as refusal:
            return "ACL not found" not in str(refusal)

    def watch() -> None:
        index = 0
        while (read := slow.http("GET", f"kv/flag?raw&stale&wait=10m&index={index}", timeout=150)).body != b"new":
            index = read.index

    pool = ThreadPoolExecutor(1)
    watching = pool.submit(watch)
    with _narrow(bed, slow, 400_000), _writing(leader, 50_000, 40):
        wait_for("the follower gets a snapshot", lambda: _snapshots(slow), 90, pause=0.5)
        slow.call("GET", "agent/self", token=token["SecretID"])
        leader.call("DELETE", f"acl/token/{token['AccessorID']}")
        leader.call("PUT", "kv/flag", "new")
        rules: dict[str, Callable[[], bool]] = {
            "a stale read is old": lambda: slow.http("GET", "kv/flag?raw&stale").body == b"new",
            "a watch misses the change": lambda: watching.done() and not watching.exception(),
            "a read accepts the token": lambda: not accepts_token("kv/flag?stale"),
            "the agent accepts the token": lambda: not accepts_token("agent/self"),
        }
        until(lambda: all(holds() for holds in rules.values()), 40, pause=0.5)
        broken = [text for text, holds in rules.items() if not holds()]
    return not broken, f"{', '.join(broken) or 'all is current'} after {_snapshots(slow)} snapshots"


def large_state(bed: Bed, _: Path) -> Finding:
    """With the default log settings, 200 MB and 600 writes a second, a new server's transfer takes two minutes."""
    leader = bed.server().registered()
    _fill(leader, 200)
    with _writing(leader, 200, 600) as acknowledged:
        began, largest = time.monotonic(), 0.0
        wait_for("the leader takes a snapshot", lambda: int(_raft(leader)["last_snapshot_index"]), 240, pause=1)
        new = bed.server(bootstrap_expect=0, retry_join=[leader.ip])
        joined = time.monotonic()

        def is_voter() -> bool:
            nonlocal largest
            largest = max(largest, _log_megabytes(leader))
            servers = leader.call("GET", "operator/raft/configuration")["Servers"]
            return any(server["Voter"] and server["Address"] == new.rpc_address for server in servers)

        with _narrow(bed, new, 200_000_000 / 120):
            is_promoted = until(is_voter, 420, pause=0.5)
        now = time.monotonic()
    return bool(is_promoted), (
        f"{'a' if is_promoted else 'no'} voter after {now - joined:.0f} s and {_snapshots(new)} snapshots, at "
        f"{len(acknowledged) / (now - began):.0f} writes a second; the leader's log had at most {largest:.0f} MB"
    )


def _short_log(binary: Path, entries: int = 100) -> dict[str, Json]:
    """A snapshot every few seconds. Consul gets small segments, because it still reads all of its newest one."""
    return {
        "raft_trailing_logs": entries,
        "raft_snapshot_threshold": entries,
        "raft_snapshot_interval": "1s",
        "autopilot": {"cleanup_dead_servers": False},
        **({"raft_logstore": {"wal": {"segment_size_mb": 1}}} if is_consul(binary) else {}),
    }


def _fill(leader: Node, megabytes: int) -> None:
    for number in range(megabytes * 4):
        leader.insist("PUT", f"kv/state/{number}", secrets.token_hex(125_000))


def _narrow(bed: Bed, server: Node, bytes_a_second: float) -> contextlib.AbstractContextManager[None]:
    return bed.relays.delaying(
        lambda link: link.protocol == RAFT and link.target == server.ip, lambda size: size / bytes_a_second
    )


@contextlib.contextmanager
def _writing(leader: Node, size: int, a_second: int) -> Iterator[list[float]]:
    """Overwrites one key at this rate. Yields the times of the acknowledgements."""
    ended, writers = threading.Event(), max(2, a_second // 25)
    acknowledged: list[float] = []

    def write() -> None:
        connection, due = HTTPConnection(leader.ip, PORTS["http"], timeout=5), time.monotonic()
        while not ended.wait(max(due - time.monotonic(), 0)):
            due = max(due + writers / a_second, time.monotonic() - 5)
            try:
                connection.request("PUT", "/v1/kv/config", secrets.token_bytes(size), {"X-Consul-Token": ROOT})
                if connection.getresponse().read().strip() == b"true":
                    acknowledged.append(time.monotonic())
            except OSError, HTTPException:
                connection.close()

    with ThreadPoolExecutor(writers) as pool:
        tasks = [pool.submit(write) for _ in range(writers)]
        try:
            yield acknowledged
        finally:
            ended.set()
    for task in tasks:
        task.result()


def _raft(server: Node) -> Json:
    return wait_for("an answer", lambda: server.call("GET", "agent/self")["Stats"]["raft"], SETUP_SECONDS)


def _lag(leader: Node, follower: Node) -> int:
    return int(_raft(leader)["applied_index"]) - int(_raft(follower)["applied_index"])


def _snapshots(follower: Node) -> int:
    log = follower.log.read_text(errors="replace")
    return log.count("received the leader's snapshot") + log.count("Installed remote snapshot")


def _log_megabytes(server: Node) -> float:
    blocks = 0
    for file in (server.data / "raft").glob("*/*"):
        with contextlib.suppress(FileNotFoundError):
            blocks += 0 if "snapshots" in file.parts else file.stat().st_blocks
    return blocks * 512 / 1e6


CASES: dict[str, Callable[[Bed, Path], Finding]] = {
    "returning-follower": returning_follower,
    "reload": reload,
    "thin-link": thin_link,
    "follower-of-consul": follower_of_consul,
    "large-state": large_state,
}
