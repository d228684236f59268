"""What the parts of `mesh-filters` share: mocks, and a caller `web` with an HTTP upstream for each case."""

import json
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from faults.lab import Checks, Json, free_ports, wait_for
from faults.mesh.lab import Envoy, application, get, sidecar
from faults.switching.host import Host

type Responder = Callable[[str, Message], tuple[int, dict[str, str], str]]
"""Gets the path and headers of a request, and returns the status, headers and body of the response."""


def mock(respond: Responder, tls: ssl.SSLContext | None = None) -> ThreadingHTTPServer:
    """Starts an HTTP server on the loopback that closes each connection after one response."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, headers, body = respond(self.path, self.headers)
            headers = {**headers, "Connection": "close", "Content-Length": str(len(body))}
            lines = [f"HTTP/1.1 {status} -", *(f"{name}: {value}" for name, value in headers.items()), "", body]
            self.wfile.write("\r\n".join(lines).encode())

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


@dataclass(frozen=True)
class Reply:
    status: int
    body: str

    @property
    def seen(self) -> dict[str, str]:
        """The request headers that the application has received; none if the request did not reach it."""
        headers: dict[str, str] = json.loads(self.body)["headers"] if self.status == 200 else {}
        return headers


class Mesh:
    """Each case has its own service, because Envoy applies new filters only to new connections."""

    def __init__(self, server: Host) -> None:
        self.server = server
        self.checks = Checks()
        self.envoys: dict[str, Envoy] = {}
        self._upstreams: dict[str, int] = {}
        self.write("proxy-defaults", "global", Config={"protocol": "http"})

    def write(self, kind: str, name: str, **fields: Json) -> None:
        self.server.api("PUT", "config", {"Kind": kind, "Name": name, **fields})

    def extend(self, service: str, *extensions: Json) -> None:
        self.write("service-defaults", service, Protocol="http", EnvoyExtensions=extensions)

    def add(self, service: str, port: int | None = None, upstream: str | None = None, **intentions: Json) -> None:
        """Starts a service and its sidecar. Unless `intentions` has `Sources`, web may call it."""
        self.write("service-intentions", service, **{"Sources": [{"Name": "web", "Action": "allow"}], **intentions})
        upstreams = {upstream: free_ports(1)[0]} if upstream else None
        self.envoys[service] = sidecar(self.server, service, port or application(service), upstreams)
        self._upstreams[service] = free_ports(1)[0]

    def start_caller(self) -> None:
        self.envoys["web"] = sidecar(self.server, "web", application("web"), self._upstreams)
        for envoy in self.envoys.values():
            envoy.ready()
        for service in self._upstreams:
            self._wait_for_route(service)

    def _wait_for_route(self, service: str) -> None:
        def arrives() -> bool:
            self.call(service)
            return self.envoys[service].count("http.public_listener.downstream_rq_total") > 0

        wait_for(f"a request of web arrives at the sidecar of {service}", arrives, 90, 0.2)

    def call(self, service: str, path: str = "/", headers: dict[str, str] | None = None) -> Reply:
        return Reply(*get(self._upstreams[service], path, headers))

    def expect(self, status: int, reply: Reply, text: str) -> None:
        detail = "" if reply.status == status else f", but got {reply.status} {reply.body[:100]!r}"
        self.checks.check(reply.status == status, f"{text}: {status}{detail}")
