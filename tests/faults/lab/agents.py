"""Servers and client agents as they are deployed: a host each, default timing, mTLS, gossip encryption and ACLs."""

import base64
import contextlib
import json
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from faults.lab.checks import Failure, wait_for
from faults.lab.msgpack import Json
from faults.lab.network import Host
from faults.lab.processes import run, spawn, work_dir
from faults.lab.rpc import ROOT, Refused
from faults.lab.servers import ACL

PORTS = {"server": 8300, "http": 8500, "grpc": 8502, "dns": 8600}
GRPC_TLS_PORT = 8503
SETUP_SECONDS = 120
"""The limit for each step of a setup."""

_APPLICATION_RULES = "\n".join(
    f'{resource}_prefix "" {{ policy = "write" }}' for resource in ("key", "node", "service", "session", "query")
)


@dataclass(frozen=True)
class Response:
    body: bytes
    index: int


class Authority:
    """A CA for the server port, made with the binary's `tls` command."""

    def __init__(self, binary: Path) -> None:
        self._binary = binary
        self.ca_file = str(work_dir() / "consul-agent-ca.pem")
        run(binary, "tls", "ca", "create", cwd=work_dir())

    def files(self, role: str, datacenter: str) -> dict[str, str]:
        """The CA file, certificate and key of a `server` or `client`, by their configuration keys."""
        stem = work_dir() / f"{datacenter}-{role}-consul-0"
        if not stem.with_suffix(".pem").exists():
            run(self._binary, "tls", "cert", "create", f"-{role}", "-dc", datacenter, cwd=work_dir())
        return {"ca_file": self.ca_file, "cert_file": f"{stem}.pem", "key_file": f"{stem}-key.pem"}

    def secure(self, role: str, datacenter: str) -> dict[str, Json]:
        """The configuration of a `server` or `client` with mTLS, gossip encryption and ACLs."""
        checks = dict.fromkeys(["verify_incoming", "verify_outgoing", "verify_server_hostname"], True)
        return {
            "server": role == "server",
            "datacenter": datacenter,
            "tls": {"internal_rpc": {**self.files(role, datacenter), **checks}},
            "encrypt": base64.b64encode(bytes(range(32))).decode(),
            "acl": ACL,
        }


class Agent:
    """A server or client agent of either program. `conf` may be changed before a start."""

    process: subprocess.Popen[bytes]
    group: int | None = None
    """The group ID of the process, if it is not the harness's."""

    def __init__(self, binary: Path, name: str, host: Host, conf: dict[str, Json]) -> None:
        self.binary = binary
        self.name = name
        self.host = host
        self.data = work_dir() / "data" / name
        self.log = work_dir() / f"{name}.log"
        self.conf: dict[str, Json] = {
            "node_name": name,
            "data_dir": str(self.data),
            "bind_addr": host.ip,
            "client_addr": host.ip,
            "ports": {**PORTS, "grpc_tls": GRPC_TLS_PORT if conf.get("server") else -1},
            "connect": {"enabled": True},
            "retry_interval": "1s",
            "disable_update_check": True,
            **conf,
        }

    @property
    def running(self) -> bool:
        return hasattr(self, "process") and self.process.poll() is None

    @property
    def rpc_address(self) -> str:
        return f"{self.host.ip}:{PORTS['server']}"

    def start(self) -> None:
        with self.log.open("ab") as log:
            command = [*self.host.enter, self.binary, "agent", "-config-file", self._write_conf()]
            self.process = spawn(command, stdout=log, stderr=log, group=self.group)

    def reload(self) -> None:
        """Signals the process to read `conf` again, and does not wait for that."""
        self._write_conf()
        self.process.send_signal(signal.SIGHUP)

    def _write_conf(self) -> Path:
        draft = work_dir() / f"{self.name}.draft"
        draft.write_text(json.dumps(self.conf))
        return draft.replace(draft.with_suffix(".json"))

    def stop(self, how: int = signal.SIGKILL) -> None:
        self.process.send_signal(how)
        try:
            self.process.wait(SETUP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise Failure(f"{self.name} did not exit on signal {how}") from None

    def require_running(self) -> None:
        if not self.running:
            raise Failure(f"{self.name} exited by itself: {self.log.read_text(errors='replace')[-600:]}")

    def http(self, method: str, path: str, body: Json = None, token: str = ROOT, timeout: float = 15) -> Response:
        """Makes a request. A relative path is below `/v1/`. Raises one of `CALL_ERRORS` unless its status is 200."""
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        with contextlib.closing(HTTPConnection(self.host.ip, PORTS["http"], timeout=timeout)) as conn:
            try:
                conn.request(method, path if path.startswith("/") else f"/v1/{path}", text, {"X-Consul-Token": token})
                response = conn.getresponse()
                content = response.read()
            except HTTPException as error:
                raise Refused(repr(error)) from None
        if response.status != 200:
            raise Refused(f"{response.status} {content[:200].decode(errors='replace').strip()}")
        return Response(content, int(response.headers.get("X-Consul-Index", 0)))

    def call(self, method: str, path: str, body: Json = None, token: str = ROOT, timeout: float = 15) -> Json:
        """As `http`, and decodes the response."""
        return json.loads(self.http(method, path, body, token, timeout).body or "null")

    def insist(self, method: str, path: str, body: Json = None) -> Json:
        """Repeats a request of the setup until it succeeds."""

        def attempt() -> list[Json]:
            self.require_running()
            return [self.call(method, path, body)]

        return wait_for(f"{method} {path} on {self.name}", attempt, SETUP_SECONDS, pause=0.5)[0]

    def application_token(self) -> str:
        """Creates the policy `application`, and returns the secret of a token with it."""
        self.insist("PUT", "acl/policy", {"Name": "application", "Rules": _APPLICATION_RULES})
        return str(self.insist("PUT", "acl/token", {"Policies": [{"Name": "application"}]})["SecretID"])


def start_servers(servers: Sequence[Agent]) -> None:
    """Starts the servers as one new datacenter."""
    for server in servers:
        others = [other.host.ip for other in servers if other is not server]
        server.conf.update(bootstrap_expect=len(servers), retry_join=others)
        server.start()


def healthy_leader(servers: Sequence[Agent]) -> Agent:
    """Waits until all servers are voters and follow one leader, and returns the leader."""

    def agreed() -> Agent | None:
        for server in servers:
            server.require_running()
        leaders = {server.call("GET", "status/leader") for server in servers}
        leader = next((server for server in servers if leaders == {server.rpc_address}), None)
        members = leader.call("GET", "operator/raft/configuration")["Servers"] if leader else []
        return leader if sum(member["Voter"] for member in members) == len(servers) else None

    return wait_for("all servers are voters and follow one leader", agreed, SETUP_SECONDS, pause=0.5)
