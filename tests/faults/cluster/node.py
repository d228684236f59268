"""One server on a network and a disk of its own, and the faults that can hit it."""

import json
import shutil
import signal
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from faults.lab import Json, is_consul, spawn, work_dir
from faults.lab.namespaces import NetworkNamespace
from faults.lab.network import ROUTER, SUBNET
from faults.lab.processes import run

BRIDGE = "hub"


@dataclass(frozen=True)
class NodeSettings:
    """What is the same for all servers of a run."""

    raft_multiplier: int
    trailing_logs: int | None
    """Makes snapshots frequent and logs this short, so that a server that was down needs a snapshot."""
    own_disk: bool = False
    """Puts the data on a file system in a file, for `cut_power`."""
    wrapper: Sequence[str] = ()
    """The words before the server's command."""


class Node:
    """A server process in its own network namespace. The namespace and the data outlive the process."""

    process: subprocess.Popen[bytes]

    def __init__(self, number: int, binary: Path, settings: NodeSettings) -> None:
        self.number, self.binary, self.settings, self.consul = number, binary, settings, is_consul(binary)
        self.name = f"{'c' if self.consul else 'p'}{number}"
        self.ip = f"{SUBNET}.{10 + number}"
        self.address = f"{self.ip}:8300"
        self.paused = False
        self.dir = work_dir() / self.name
        self.disk, self.image, self.data = self.dir / "disk", self.dir / "image", self.dir / "disk" / "data"
        self.disk.mkdir(parents=True)
        self.network = NetworkNamespace()
        run("ip", "link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.network.pid)
        run("ip", "link", "set", self.name, "master", BRIDGE, "up")
        for words in (f"addr add {self.ip}/24 dev eth0", "link set eth0 up", "link set lo up"):
            run(*self.network.enter, "ip", *words.split())
        if settings.own_disk:
            run("truncate", "--size", "2G", self.image)
            run("mkfs.ext4", "-qF", self.image)
            run("mount", "-o", "loop", self.image, self.disk)

    @property
    def running(self) -> bool:
        return hasattr(self, "process") and self.process.poll() is None

    def send_through_router(self) -> None:
        """Routes the packets for other servers through the harness's namespace, which can delay them."""
        for words in (f"route add {ROUTER} dev eth0", f"route replace {SUBNET}.0/24 via {ROUTER}"):
            run(*self.network.enter, "ip", *words.split())

    def configure(self, peers: Iterable[Node], bootstrap_expect: int = 0) -> None:
        """Writes the configuration, in keys that both kinds of server have. SIGTERM means: leave, then exit."""
        config: dict[str, Json] = {
            "server": True,
            "datacenter": "dc1",
            "node_name": self.name,
            "data_dir": str(self.data),
            "bind_addr": self.ip,
            "client_addr": "127.0.0.1",
            "bootstrap_expect": bootstrap_expect,
            "retry_join": [peer.ip for peer in peers if peer is not self],
            "retry_interval": "1s",
            "leave_on_terminate": True,
            "skip_leave_on_interrupt": True,
            "performance": {"raft_multiplier": self.settings.raft_multiplier},
            "ports": {"server": 8300, "serf_lan": 8301}
            | dict.fromkeys(["serf_wan", "http", "dns", "grpc", "grpc_tls"], -1),
            "disable_update_check": True,
            "log_level": "info",
            **self._log_settings(),
        }
        (self.dir / "config.json").write_text(json.dumps(config))

    def _log_settings(self) -> Mapping[str, Json]:
        if self.settings.trailing_logs is None:
            return {}
        settings: dict[str, Json] = {
            "raft_snapshot_threshold": 500,
            "raft_snapshot_interval": "5s",
            "raft_trailing_logs": self.settings.trailing_logs,
        }
        # Consul's WAL keeps serving truncated entries for a while, so only its BoltDB store has to send snapshots.
        if self.consul and self.number % 2:
            settings["raft_logstore"] = {"backend": "boltdb"}
        return settings

    def start(self) -> None:
        command = [self.binary, "agent" if self.consul else "server", "--config-file", self.dir / "config.json"]
        with (self.dir / "log").open("ab") as log:
            self.process = spawn([*self.network.enter, *self.settings.wrapper, *command], stdout=log, stderr=log)

    def kill(self) -> None:
        if self.running:
            self.process.kill()
            self.process.wait()
        self.paused = False

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)
        self.paused = True

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)
        self.paused = False

    def cut_power(self) -> None:
        """Kills the server, and keeps only what had reached its disk: the file system's page cache is lost."""
        self.pause()
        copy = self.dir / "image-at-power-cut"
        run("cp", "--sparse=always", self.image, copy)
        self.kill()
        run("umount", "--lazy", self.disk)
        copy.rename(self.image)
        run("mount", "-o", "loop", self.image, self.disk)

    def drop_packets_from(self, others: Sequence[Node]) -> None:
        """Replaces the set of servers whose packets this one drops. The client still gets through."""
        rules = ["flush ruleset"]
        if others:
            rules += [
                "add table ip partition",
                "add chain ip partition incoming { type filter hook input priority 0; }",
                f"add rule ip partition incoming ip saddr {{ {', '.join(other.ip for other in others)} }} drop",
            ]
        run(*self.network.enter, "nft", "-f", "-", stdin="\n".join(rules) + "\n")

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.data)

    def disk_mb(self) -> int:
        return sum(file.lstat().st_blocks * 512 for file in self.data.rglob("*")) >> 20

    def memory_mb(self) -> int:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("VmRSS:")[1].split()[0]) >> 10

    def exit_reason(self) -> str:
        lines = (self.dir / "log").read_text(errors="replace").splitlines() or ["no output"]
        panics = [line for line in lines if line.startswith(("panic:", "fatal error:", "SIG"))]
        return (panics or lines)[-1][:300]

    def close(self) -> None:
        self.kill()
        if self.disk.is_mount():
            run("umount", "--lazy", self.disk)
