"""Sidecars in the catalog, which any server can feed, and the traffic that shows whether they keep working."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from faults.lab.msgpack import Json
from faults.lab.processes import free_ports, spawn, work_dir
from faults.lab.rpc import CALL_ERRORS, Refused
from faults.mesh.lab import Envoy, get, variables
from faults.switching.host import Host

DRAIN_SECONDS = 2
"""Time after which an Envoy closes the connections of a listener that has changed. Envoy's default is 600."""

_NODE = "rack-1"


class Sidecar(Envoy):
    """A sidecar of the application at `port`. `upstreams` has a local port for each of the services that it dials.

    `binary` writes its bootstrap, and `grpc` is the port of its xDS server; by default both are the host's.
    """

    def __init__(
        self,
        host: Host,
        service: str,
        port: int,
        upstreams: Sequence[str] = (),
        *,
        binary: Path | None = None,
        grpc: int | None = None,
    ) -> None:
        self.admin, public, *local = free_ports(2 + len(upstreams))
        self.upstreams = dict(zip(upstreams, local, strict=True))
        self.id = f"{service}-{public}"
        listed = [{"DestinationName": name, "LocalBindPort": bound} for name, bound in self.upstreams.items()]
        proxy = {"DestinationServiceName": service, "LocalServicePort": port, "Upstreams": listed}
        names = {"ID": self.id, "Service": f"{service}-proxy", "Kind": "connect-proxy"}
        own = {**names, "Address": "127.0.0.1", "Port": public, "Proxy": proxy}
        host.api("PUT", "catalog/register", {"Node": _NODE, "Address": "127.0.0.1", "Service": own})

        flags = [f"-node-name={_NODE}", f"-proxy-id={self.id}", f"-admin-bind=127.0.0.1:{self.admin}"]
        flags += [f"-grpc-addr=127.0.0.1:{grpc or host.ports['grpc']}", "-ignore-envoy-compatibility"]
        flags += ["--", "--disable-hot-restart", "--concurrency", "1", "-l", "warn"]
        flags += ["--drain-time-s", str(DRAIN_SECONDS)]
        self.log = work_dir() / f"envoy-{self.admin}.log"
        with self.log.open("wb") as log:
            command = [binary or host.binary, "connect", "envoy", *flags]
            self.p = spawn(command, stdout=log, stderr=log, env=variables(host))

    def is_content(self) -> bool:
        # Envoy's counter of deprecated fields leaves out the bootstrap, and its log does not.
        return super().is_content() and "Deprecated field" not in self.log.read_text(errors="replace")

    def leaves(self) -> set[str]:
        """The serial numbers of the certificates that it presents."""
        contexts: list[Json] = json.loads(get(self.admin, "/certs")[1])["certificates"]
        return {leaf["serial_number"] for context in contexts for leaf in context.get("cert_chain", [])}

    def replacements(self) -> int:
        """How often one of its listeners or clusters was replaced."""
        return self.count("listener_modified") + self.count("cluster_modified")


def serve(handle: Callable[[socket.socket], None]) -> int:
    """Handles each connection to a new loopback port in a thread of its own. Returns the port."""
    listener = socket.create_server(("127.0.0.1", 0), backlog=512)

    def run(connection: socket.socket) -> None:
        with connection, contextlib.suppress(*CALL_ERRORS):
            handle(connection)

    def accept() -> None:
        while True:
            threading.Thread(target=run, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


def copy(source: socket.socket, destination: socket.socket) -> None:
    """Copies until `source` ends or either fails, and then shuts `destination` down."""
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            destination.sendall(data)
    with contextlib.suppress(OSError):
        destination.shutdown(socket.SHUT_RDWR)


class Relay:
    """Forwards each new connection to the gRPC port of the server that `choose` returns, as a load balancer does."""

    def __init__(self, choose: Callable[[], Host]) -> None:
        self._choose = choose
        self._open: set[socket.socket] = set()
        self.port = serve(self._forward)

    def _forward(self, client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", self._choose().ports["grpc"])) as server:
            self._open.add(client)
            threading.Thread(target=copy, args=(server, client), daemon=True).start()
            copy(client, server)
            self._open.discard(client)

    def cut(self) -> None:
        """Closes all connections."""
        for client in list(self._open):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


def request(port: int) -> bool:
    """Makes an HTTP request on a new connection. Returns True, or raises one of `CALL_ERRORS`."""
    status, body = get(port)
    if status != 200:
        raise Refused(f"{status} {body[:100]}")
    return True


class Traffic:
    """Makes the calls in turn, again and again, until it is stopped."""

    def __init__(self, calls: Sequence[Callable[[], object]], pause: float = 0.02) -> None:
        self.calls = 0
        self.failures: list[str] = []
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(calls, pause), daemon=True)
        self._thread.start()

    def _run(self, calls: Sequence[Callable[[], object]], pause: float) -> None:
        while True:
            # One whole round follows the stop, so that every call is made after all that the scenario has done.
            is_last = self._stopped.is_set()
            for call in calls:
                self.calls += 1
                try:
                    call()
                except CALL_ERRORS as error:
                    self.failures.append(repr(error))
                time.sleep(pause)
            if is_last:
                return

    def stop(self) -> str:
        """Stops after one more round, and describes the outcome."""
        self._stopped.set()
        self._thread.join()
        return f"{len(self.failures)} of {self.calls} failed" + "".join(f", first {it}" for it in self.failures[:1])
