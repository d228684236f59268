"""A mesh on the loopback of a new network namespace: a server with ACLs, applications, and their Envoys."""

import contextlib
import json
import threading
from collections.abc import Sequence
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from faults.lab.checks import wait_for
from faults.lab.msgpack import Json
from faults.lab.namespaces import isolate_network
from faults.lab.processes import free_ports, spawn, work_dir
from faults.lab.rpc import ROOT, Refused
from faults.lab.servers import ACL
from faults.switching.host import Host


def mesh_host(binary: Path, name: str, **more: Json) -> Host:
    """A server or client agent that denies by default, and has a gRPC port for Envoy. It is not started."""
    host = Host(binary, name, **{"acl": ACL, **more})
    host.ports["grpc"] = free_ports(1)[0]
    return host


def start_server(binary: Path, **more: Json) -> Host:
    """Moves this process into a new network namespace, and starts a server there. Call it before any thread."""
    isolate_network()
    server = mesh_host(binary, "s1", **more).start()
    server.serves()
    return server


def variables(host: Host) -> dict[str, str]:
    """The environment in which a command reaches the host."""
    addresses = {f"CONSUL_{port.upper()}_ADDR": f"127.0.0.1:{host.ports[port]}" for port in ("http", "grpc")}
    return {**addresses, "CONSUL_HTTP_TOKEN": ROOT}


def get(port: int, path: str = "/", headers: dict[str, str] | None = None) -> tuple[int, str]:
    """The status and body of a request to a loopback port. Raises one of `CALL_ERRORS` without a response."""
    try:
        with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=10)) as conn:
            conn.request("GET", path, headers=headers or {})
            response = conn.getresponse()
            return response.status, response.read().decode(errors="replace")
    except HTTPException as error:
        raise Refused(repr(error)) from error


def application(name: str, address: str = "127.0.0.1") -> int:
    """Starts an HTTP server that responds with JSON of its name, the path and the headers. Returns its port."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            headers = {key.lower(): value for key, value in self.headers.items()}
            body = json.dumps({"name": name, "path": self.path, "headers": headers}).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    server = ThreadingHTTPServer((address, 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


class Envoy:
    """An Envoy that `connect envoy` starts with these flags, such as `-sidecar-for web`."""

    def __init__(self, host: Host, *flags: str, enter: Sequence[str] = ()) -> None:
        self.admin = free_ports(1)[0]
        self.log = work_dir() / f"envoy-{self.admin}.log"
        own = ["--", "--concurrency", "1", "-l", "warn"]
        command = [*enter, host.binary, "connect", "envoy", f"-admin-bind=127.0.0.1:{self.admin}", *flags, *own]
        with self.log.open("wb") as log:
            self.p = spawn(command, stdout=log, stderr=log, env=variables(host))

    def ready(self) -> Envoy:
        wait_for(f"Envoy is ready ({self.log})", lambda: get(self.admin, "/ready")[0] == 200, 90)
        return self

    def count(self, ending: str) -> int:
        """The sum of the counters whose names have this ending."""
        stats = (line.partition(": ") for line in get(self.admin, "/stats")[1].splitlines())
        return sum(int(value) for name, _, value in stats if name.endswith(ending) and value.isdecimal())

    def is_content(self) -> bool:
        """Whether it has rejected no update, and met no deprecated field."""
        counted = self.count("update_rejected") + self.count("deprecated_feature_use")
        # The counter leaves out the bootstrap.
        return counted == 0 and "Deprecated field" not in self.log.read_text(errors="replace")


def sidecar(host: Host, service: str, port: int, upstreams: dict[str, int] | None = None, **proxy: Json) -> Envoy:
    """Registers a service at `port` with a sidecar, and starts its Envoy. `upstreams` has local ports by name."""
    listed = [{"DestinationName": name, "LocalBindPort": local} for name, local in (upstreams or {}).items()]
    own = {
        "Port": free_ports(1)[0],
        "Proxy": {"Upstreams": listed, **proxy},
        "Checks": [{"TTL": "24h", "Status": "passing"}],
    }
    host.api("PUT", "agent/service/register", {"Name": service, "Port": port, "Connect": {"SidecarService": own}})
    return Envoy(host, "-sidecar-for", service)


def allow(host: Host, source: str, destination: str) -> None:
    path = f"connect/intentions/exact?source={source}&destination={destination}"
    host.api("PUT", path, {"SourceType": "consul", "Action": "allow"})
