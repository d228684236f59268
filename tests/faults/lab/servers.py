"""Server processes on the loopback, and clusters of them."""

import contextlib
import functools
import json
import signal
import socket
import ssl
import subprocess
import tempfile
import time
import uuid
from collections.abc import Sequence
from http.client import HTTPConnection
from pathlib import Path

from faults.lab.checks import Failure, until, wait_for
from faults.lab.msgpack import Json, dec, enc
from faults.lab.processes import Stream, environment, free_ports, spawn, work_dir
from faults.lab.rpc import CALL_ERRORS, ROOT, Address, Conn, Refused, kv

ACL = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": ROOT, "agent": ROOT}}
"""The `acl` stanza of a server that denies by default."""

_SNAPSHOT_RPC = 5
_SAVE, _RESTORE = 0, 1


@functools.cache
def is_consul(binary: Path | str) -> bool:
    """Whether the binary is HashiCorp's Consul."""
    version = subprocess.run([binary, "version"], capture_output=True, env=environment({}), check=False)
    return version.stdout.startswith(b"Consul v")


class Server:
    """A server with its own ports and directory. Further keyword arguments are configuration keys.

    `admin` opens proconsul's admin port, or Consul's HTTP port.
    """

    p: subprocess.Popen[bytes]
    """The process of the latest start."""

    def __init__(
        self, binary: Path | str, name: str = "s1", start: bool = True, admin: bool = False, **more: Json
    ) -> None:
        self.binary, self.name, self.consul = binary, name, is_consul(binary)
        self.tls: ssl.SSLContext | None = None
        self.env: dict[str, str] = {}
        self.dir = Path(tempfile.mkdtemp(prefix=f"{name}.", dir=work_dir()))
        names = ["server", "serf_lan", "serf_wan", "grpc", "grpc_tls"]
        http = "http" if self.consul else "admin"
        if admin:
            names.append(http)
        self.ports = dict.fromkeys(["http", "https", "dns", http], -1)
        self.ports |= dict(zip(names, free_ports(len(names)), strict=True))
        self.conf: dict[str, Json] = {
            "server": True,
            "bootstrap_expect": 1,
            "node_name": name,
            "datacenter": "dc1",
            "data_dir": str(self.dir / "data"),
            "bind_addr": "127.0.0.1",
            "client_addr": "127.0.0.1",
            "ports": self.ports,
            "connect": {"enabled": True},
            "performance": {"raft_multiplier": 1},
            "limits": {"rpc_max_conns_per_client": 0},
            "retry_interval": "1s",
            "disable_update_check": True,
            **more,
        }
        if start:
            self.start()

    @property
    def addr(self) -> Address:
        return self.conf["bind_addr"], self.ports["server"]

    @property
    def raft_address(self) -> str:
        return "{}:{}".format(*self.addr)

    @property
    def serf(self) -> str:
        return f"{self.conf['bind_addr']}:{self.ports['serf_lan']}"

    @property
    def data(self) -> Path:
        return Path(self.conf["data_dir"])

    @property
    def pid(self) -> int:
        return self.p.pid

    @property
    def running(self) -> bool:
        return hasattr(self, "p") and self.p.poll() is None

    def start(self, output: Stream = None) -> Server:
        """Starts the process with `conf` as it is now. It writes to the log file, unless `output` is given."""
        config = self.dir / "conf.json"
        config.write_text(json.dumps(self.conf))
        is_agent = self.consul or self.conf.get("server") is False
        command = [self.binary, "agent" if is_agent else "server", "--config-file", config]
        with (self.dir / "log").open("ab") as log:
            self.p = spawn(command, stdout=output or log, stderr=output or log, cwd=self.dir, env=self.env)
        return self

    def stop(self, sig: int = signal.SIGTERM) -> None:
        if not self.running:
            return
        self.p.send_signal(sig)
        try:
            self.p.wait(30)
        except subprocess.TimeoutExpired:
            self.p.kill()
            self.p.wait()

    def conn(self, byte: int | None = 0, timeout: float | None = 60, outer: int | None = 3) -> Conn:
        return Conn(self.addr, byte, self.tls, timeout, outer)

    def call(self, method: str, args: Json = None, token: str = ROOT, timeout: float = 60) -> Json:
        """Makes one call on a new connection."""
        with self.conn(timeout=timeout) as conn:
            return conn.call(method, args, token)

    def cli(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of the server's own binary against it. Consul's commands need `admin=True`."""
        if self.consul:
            variables["CONSUL_HTTP_ADDR"] = f"127.0.0.1:{self.ports['http']}"
        else:
            words += ("--server", self.raft_address)
        env = environment(variables)
        return subprocess.run([self.binary, *words], capture_output=True, text=True, env=env, timeout=60, check=False)

    def http(self, method: str, path: str, body: str | None = None, **headers: str) -> tuple[int, bytes]:
        """The status and body of a request to the port that `admin=True` opens. `_` in a header's name means `-`."""
        port = self.ports["http" if self.consul else "admin"]
        with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=60)) as conn:
            conn.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
            response = conn.getresponse()
            return response.status, response.read()

    def ready(self, seconds: float = 90) -> Server:
        """Waits until a write through this server succeeds."""
        if not until(lambda: not self.running or self.put("ready"), seconds) or not self.running:
            raise Failure(f"{self.name} did not start:\n{self.log()[-2000:]}")
        return self

    def put(self, key: str, value: bytes | str = b"x") -> bool:
        """Writes a key. Returns True, so that it can be the condition of `until`."""
        self.call("KVS.Apply", kv("set", key, value))
        return True

    def get(self, key: str, **more: Json) -> str | None:
        found = self.call("KVS.Get", {"Key": key, **more})["Entries"]
        return found[0]["Value"] if found else None

    def keys(self, prefix: str, **more: Json) -> list[str]:
        return self.call("KVS.ListKeys", {"Prefix": prefix, **more}).get("Keys") or []

    def token(self, rules: str, **more: Json) -> Json:
        """Creates a token with a policy of these rules, and returns it."""
        links = []
        if rules:
            links.append(
                {"ID": self.call("ACL.PolicySet", {"Policy": {"Name": uuid.uuid4().hex, "Rules": rules}})["ID"]}
            )
        return self.call("ACL.TokenSet", {"ACLToken": {"Policies": links, **more}})

    def term(self) -> int:
        return int(self.call("Status.RaftStats")["LastTerm"])

    def last_index(self) -> int:
        return int(self.call("Status.RaftStats")["LastIndex"])

    def voters(self) -> int:
        return sum(server["Voter"] for server in self.call("Operator.RaftGetConfiguration")["Servers"])

    def node_id(self) -> str:
        return (self.data / "node-id").read_text().strip()

    def status(self) -> str:
        return f"{self.name} is running" if self.running else f"{self.name} exited with {self.p.returncode}"

    def log(self) -> str:
        return (self.dir / "log").read_bytes().decode(errors="replace")

    def cpu(self) -> float:
        """The CPU time of the process so far, in seconds."""
        process_clock = (~self.pid << 3) | 2  # as clock_getcpuclockid(3) computes it
        return time.clock_gettime(process_clock)

    def settle(self, seconds: float = 600) -> None:
        """Waits until the server is about idle."""

        def idle() -> bool:
            before = self.cpu()
            time.sleep(0.4)
            return self.cpu() - before < 0.01

        wait_for(f"{self.name} is idle", idle, seconds, pause=0)

    def mb(self, what: str = "RssAnon") -> int:
        """A figure of /proc/PID/status in MiB: `RssAnon` is the heap now, `VmHWM` the peak of resident memory."""
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(what)) // 1024

    def disk_mb(self) -> int:
        return int(subprocess.run(["du", "-sm", self.data], capture_output=True, check=False).stdout.split()[0])

    def save(self, token: str = ROOT, stale: bool = False) -> bytes:
        """Returns a snapshot archive."""
        return self._snapshot({"Op": _SAVE, "Token": token, "AllowStale": stale}, b"")

    def restore(self, snapshot: bytes, token: str = ROOT) -> None:
        self._snapshot({"Op": _RESTORE, "Token": token}, snapshot)

    def _snapshot(self, args: dict[str, Json], archive: bytes) -> bytes:
        with self.conn(byte=_SNAPSHOT_RPC, timeout=300) as conn:
            conn.s.sendall(enc({"Datacenter": "dc1", **args}) + archive)
            if not self.tls:
                conn.s.shutdown(socket.SHUT_WR)
            if error := dec(conn.read)["Error"]:
                raise Refused(error)
            return conn.f.read()


def bootstrap(servers: Sequence[Server], output: Stream = None) -> Server:
    """Starts the servers as one new cluster, waits until all are voters, and returns the leader."""
    for server in servers:
        server.conf.update(bootstrap_expect=len(servers), retry_join=[other.serf for other in servers])
        server.start(output)
    servers[0].ready()
    wait_for("all servers are voters", lambda: servers[0].voters() == len(servers), 60)
    return leader(servers)


def cluster(binary: Path | str, n: int = 3, **more: Json) -> list[Server]:
    """Starts a cluster of `n` servers. Further keyword arguments are configuration keys."""
    servers = [Server(binary, f"s{number}", start=False, **more) for number in range(1, n + 1)]
    bootstrap(servers)
    return servers


def leader(servers: Sequence[Server], seconds: float = 30) -> Server:
    """Waits until one of the servers reports that it is the leader, and returns that server."""

    def leads(server: Server) -> bool:
        try:
            return bool(server.call("Status.Leader", {"AllowStale": True}, timeout=5) == server.raft_address)
        except CALL_ERRORS:
            return False

    return wait_for("a leader", lambda: next((s for s in servers if s.running and leads(s)), None), seconds)
