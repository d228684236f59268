"""A host on the loopback, whose files suit both programs."""

import contextlib
import json
import subprocess
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path

from faults.lab.checks import Failure, wait_for
from faults.lab.msgpack import Json
from faults.lab.processes import Stream, environment, free_ports, spawn
from faults.lab.rpc import ROOT, Refused
from faults.lab.servers import Server, is_consul
from faults.options import Options, UsageError


def require_consul(options: Options) -> Path:
    if options.consul is None:
        raise UsageError(f"{options.scenario} needs Consul: give --consul PATH")
    return options.consul


class Host(Server):
    """A server or, with `server=False`, a client agent. `binary` may change between two starts."""

    def __init__(self, binary: Path, name: str, **more: Json) -> None:
        super().__init__(binary, name, start=False, **more)
        self.ports.pop("admin", None)
        self.ports.update(http=free_ports(1)[0], serf_wan=-1, grpc=-1, grpc_tls=-1)
        if not self.conf["server"]:
            del self.conf["bootstrap_expect"]

    @property
    def config_file(self) -> Path:
        return self.dir / "conf.json"

    def start(self, output: Stream = None) -> Host:
        self.config_file.write_text(json.dumps(self.conf))
        self.consul = is_consul(self.binary)
        flags = [] if self.consul else ["-admin-port=-1"]
        with (self.dir / "log").open("ab") as log:
            command = [self.binary, "agent", "-config-file", self.config_file, *flags]
            self.p = spawn(command, stdout=output or log, stderr=output or log, cwd=self.dir, env=self.env)
        return self

    def run(self, binary: Path, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command with the host's configuration as it is now."""
        self.config_file.write_text(json.dumps(self.conf))
        command = [str(binary), *words, "-config-file", str(self.config_file)]
        env = environment({"CONSUL_HTTP_TOKEN": ROOT})
        return subprocess.run(command, capture_output=True, text=True, env=env, timeout=300, check=False)

    def request(self, method: str, path: str, body: Json = None, timeout: float = 20) -> tuple[Json, int]:
        """The JSON and the index of a response; None for status 404. Raises one of `CALL_ERRORS` for a failure."""
        response, text = self.exchange(method, path, body, timeout)
        found = json.loads(text) if response.status == 200 and text else None
        return found, int(response.getheader("X-Consul-Index", "0"))

    def exchange(self, method: str, path: str, body: Json = None, timeout: float = 20) -> tuple[HTTPResponse, bytes]:
        """A response of status 200 or 404, with its body. Raises one of `CALL_ERRORS` for a failure."""
        content = body if body is None or isinstance(body, bytes) else json.dumps(body)
        try:
            with contextlib.closing(HTTPConnection("127.0.0.1", self.ports["http"], timeout=timeout)) as conn:
                conn.request(method, f"/v1/{path}", content, {"X-Consul-Token": ROOT})
                response = conn.getresponse()
                text = response.read()
        except HTTPException as error:
            raise Refused(repr(error)) from error
        if response.status not in (200, 404):
            raise Refused(f"{response.status} {text[:200]!r}")
        return response, text

    def api(self, method: str, path: str, body: Json = None) -> Json:
        return self.request(method, path, body)[0]

    def serves(self, seconds: float = 90) -> None:
        """Waits until a write through this host succeeds."""

        def attempt() -> bool:
            if not self.running:
                raise Failure(f"{self.status()}:\n{self.log()[-2000:]}")
            return bool(self.api("PUT", "kv/ready", b"x"))

        wait_for(f"{self.name} takes a write", attempt, seconds)
