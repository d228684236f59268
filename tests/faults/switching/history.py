"""What operators do to Consul servers, chosen by a seed."""

import json
import random
import shutil
import signal
import uuid
from collections.abc import Callable
from pathlib import Path

from faults.lab.checks import wait_for
from faults.lab.msgpack import Json
from faults.lab.processes import run
from faults.switching.host import Host

_SPLIT_VALUE_BYTES = 600_000
"""Consul splits a value of this size over two log entries."""
_SETTLE_SECONDS = 45


def settle(hosts: list[Host]) -> None:
    """Waits until every server has applied a new write, and so all entries before it."""
    for host in hosts:
        host.serves(_SETTLE_SECONDS)
    key = f"kv/barrier/{uuid.uuid4()}"
    wait_for("a barrier is written", lambda: hosts[0].api("PUT", key, b""))
    wait_for("every server has applied the barrier", lambda: all(host.api("GET", f"{key}?stale") for host in hosts))


def state_of(host: Host) -> dict[str, Json]:
    """Everything that a history writes, with its indexes, as this server's own state store has it."""

    def rows(path: str, *fields: str) -> list[str]:
        found = host.api("GET", path) or []
        return sorted(json.dumps([row.get(name) for name in (*fields, "CreateIndex", "ModifyIndex")]) for row in found)

    return {
        "keys": rows("kv/data/?recurse&stale", "Key", "Flags", "Value"),
        "instances": rows("catalog/service/web?stale", "Node", "ServiceID", "ServicePort"),
        "sessions": rows("session/list?stale", "ID", "Node"),
        "config entries": rows("config/service-defaults?stale", "Name", "Protocol"),
    }


class History:
    """A Consul cluster, and the steps that were taken on it. Call `isolate_mounts` first."""

    def __init__(self, consul: Path, seed: int, servers: int) -> None:
        self.random = random.Random(seed)
        backend = self.random.choice(["boltdb", "wal"])
        trailing_logs = self.random.choice([2, 10240])
        self.steps = [backend]
        self.hosts = [
            Host(
                consul,
                f"s{number + 1}",
                bootstrap_expect=servers,
                raft_logstore={"backend": backend, "wal": {"segment_size_mb": 1}},
                raft_trailing_logs=trailing_logs,
                limits={"kv_max_value_size": 2 * _SPLIT_VALUE_BYTES},
                autopilot={"server_stabilization_time": "1s", "cleanup_dead_servers": False},
                disable_coordinates=True,
            )
            for number in range(servers)
        ]
        for host in self.hosts:
            host.conf["retry_join"] = [other.serf for other in self.hosts if other is not host]
        self._backups: list[bytes] = []
        self._mounts: list[Path] = []

    def play(self) -> None:
        """Starts the cluster, and takes a few steps, most with writes after them. It leaves the servers running."""
        self._resume()
        self._write()
        online = [self._snapshot, self._snapshot, self._snapshot, self._restore, self._restore]
        offline = [self._kill, self._peers_json, self._delete_log, self._change_backend, self._mount, self._link]
        for step in self.random.choices(online + offline, k=self.random.randint(3, 6)):
            self._take(step)
            self._resume()
            if self.random.random() < 0.8:
                self._write()

    def leave_a_step_pending(self) -> None:
        """Stops the cluster, and takes a step whose effect Consul has not seen yet."""
        self.stop()
        self.steps.append("stop")
        self._take(self.random.choice([self._peers_json, self._delete_log, self._change_backend]))

    def stop(self) -> None:
        how = self.random.choice([signal.SIGTERM, signal.SIGKILL])
        for host in self.hosts:
            host.stop(how)

    def unmount(self) -> None:
        while self._mounts:
            run("umount", "--lazy", self._mounts.pop())

    def _take(self, step: Callable[[], None]) -> None:
        self.steps.append(step.__name__.strip("_").replace("_", "-"))
        step()

    def _resume(self) -> None:
        for host in self.hosts:
            if not host.running:
                host.start()
        settle(self.hosts)

    def _write(self) -> None:
        for _ in range(self.random.randint(3, 12)):
            self._write_one(self.random.choice(self.hosts), f"n{self.random.randrange(6)}")
        settle(self.hosts)

    def _write_one(self, host: Host, name: str) -> None:
        number = self.random.randrange(1, 60_000)
        value = b"v" * (_SPLIT_VALUE_BYTES if self.random.random() < 0.03 else number % 100)
        put = ("PUT", f"kv/data/{name}?flags={number}", value)
        service = {"Service": "web", "Port": number}
        register = ("PUT", "catalog/register", {"Node": name, "Address": "127.0.0.1", "Service": service})
        entry = {"Kind": "service-defaults", "Name": name, "Protocol": self.random.choice(["tcp", "http"])}
        writes: list[list[tuple[str, str, Json]]] = [
            [put],
            [put, register],
            [("DELETE", f"kv/data/{name}", None)],
            [("PUT", "txn", [{"KV": {"Verb": "set", "Key": f"data/{name}/{part}", "Flags": number}} for part in "ab"])],
            [register, ("PUT", "session/create", {"Node": name, "NodeChecks": []})],
            [("PUT", "catalog/deregister", {"Node": name})],
            [("PUT", "config", entry)],
        ]
        requests = self.random.choice(writes)
        wait_for("a write is acknowledged", lambda: [host.request(*request) for request in requests])

    def _snapshot(self) -> None:
        """A stale save makes the server that is asked write a snapshot into its own directory."""
        for host in self.hosts:
            self._backups.append(host.exchange("GET", "snapshot?stale")[1])

    def _restore(self) -> None:
        if not self._backups:
            self._snapshot()
            self._write()
        self.hosts[0].api("PUT", "snapshot", self.random.choice(self._backups))

    def _kill(self) -> None:
        self._stop_some(signal.SIGKILL)

    def _stop_some(self, how: int = signal.SIGTERM) -> list[Host]:
        """Stops one server, or all."""
        hosts = self.random.choice([self.hosts, [self.random.choice(self.hosts)]])
        for host in hosts:
            host.stop(how)
        return hosts

    def _peers_json(self) -> None:
        self.stop()
        peers = [{"id": (host.data / "node-id").read_text(), "address": host.raft_address} for host in self.hosts]
        for host in self.hosts:
            (host.data / "raft/peers.json").write_text(json.dumps(peers))

    def _delete_log(self) -> None:
        for host in self._stop_some(signal.SIGKILL):
            (host.data / "raft/raft.db").unlink(missing_ok=True)
            for file in host.data.glob("raft/wal/*"):
                file.unlink()

    def _change_backend(self) -> None:
        for host in self._stop_some():
            store = host.conf["raft_logstore"]
            store["backend"] = "wal" if store["backend"] == "boltdb" else "boltdb"

    def _mount(self) -> None:
        for place, disk in self._copy_to_another_disk():
            run("mount", "--bind", disk, place)
            self._mounts.append(place)

    def _link(self) -> None:
        for place, disk in self._copy_to_another_disk():
            shutil.rmtree(place)
            place.symlink_to(disk)

    def _copy_to_another_disk(self) -> list[tuple[Path, Path]]:
        """Stops servers, and copies a folder of each to a new tmpfs. A server gets at most one such disk."""
        folder = self.random.choice(["raft", "raft/snapshots", "raft/wal"])
        self.steps[-1] += f":{folder}"
        copies = []
        for host in self._stop_some():
            place, disk = host.data / folder, host.dir / "disk"
            if place.is_dir() and not disk.exists():
                disk.mkdir()
                run("mount", "-t", "tmpfs", "-o", "size=1g", "none", disk)
                self._mounts.append(disk)
                shutil.copytree(place, disk, dirs_exist_ok=True)
                copies.append((place, disk))
        return copies
