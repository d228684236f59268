"""A server or client agent on the loopback, with clients for its HTTP, DNS and xDS ports."""

import contextlib
import json
import signal
import socket
import struct
from collections.abc import Iterator, Sequence
from http.client import HTTPConnection
from pathlib import Path

from faults.costly.grpc import GrpcStream
from faults.costly.payloads import Encoder
from faults.lab import ACL, ROOT, Conn, Failure, Json, Refused, Server, wait_for
from faults.lab.processes import free_ports
from faults.lab.rpc import Address

_TIMEOUT = 120
_RECORD_TYPES = {"A": 1, "SRV": 33}
_EDNS = struct.pack(">BHHIH", 0, 41, 1232, 0, 0)
_DELTA = "envoy.service.discovery.v3.AggregatedDiscoveryService.DeltaAggregatedResources"
_CLUSTERS = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
_TXN_OPERATIONS = 100


class Node(Server):
    """Its clients return the beginning of a response as text, for a case to match."""

    def __init__(self, binary: Path, server: Node | None = None) -> None:
        tokens = dict.fromkeys(["initial_management", "agent", "dns"], ROOT)
        super().__init__(binary, "client" if server else "server", start=False, acl={**ACL, "tokens": tokens})
        self.ports.update(zip(["http", "dns"], free_ports(2), strict=True), grpc_tls=-1, serf_wan=-1)
        if server:
            self.conf.update(server=False, bootstrap_expect=0, retry_join=[server.serf])

    def address(self, port: str) -> Address:
        return self.conf["client_addr"], self.ports[port]

    def is_serving(self) -> bool:
        if not self.running:
            raise Failure(f"{self.name} did not start:\n{self.log()[-2000:]}")
        is_registered = self.request("GET", f"catalog/node/{self.name}").startswith("200 {")
        return is_registered and '"Roots":[{' in self.request("GET", "connect/ca/roots")

    def request(self, method: str, path: str, body: Json = None, token: str = ROOT) -> str:
        text = None if body is None else json.dumps(body, separators=(",", ":"))
        with contextlib.closing(HTTPConnection(*self.address("http"), timeout=_TIMEOUT)) as conn:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # a refusal need not wait for the body
                conn.request(method, f"/v1/{path}", text, {"X-Consul-Token": token})
            response = conn.getresponse()
            return f"{response.status} {response.read()[:1000].decode(errors='replace')}"

    def write(self, path: str, body: Json = None) -> None:
        """A write of the setup, which must succeed."""
        if not (response := self.request("PUT", path, body)).startswith("200"):
            raise Failure(f"PUT {path}: {response}")

    def add_instances(self, services: Sequence[Json], **node: Json) -> None:
        """Registers services on one node without an agent."""
        self.write("catalog/register", {"Node": "outside", "Address": "127.0.0.1", **node})
        operations = [{"Service": {"Verb": "set", "Node": "outside", "Service": service}} for service in services]
        for start in range(0, len(operations), _TXN_OPERATIONS):
            self.write("txn", operations[start : start + _TXN_OPERATIONS])

    def resolve(self, name: str, record_type: str) -> str:
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(30)
            udp.connect(self.address("dns"))
            udp.send(dns_query(name, record_type))
            return f"{struct.unpack_from('>4H', udp.recv(65535))[3]} answers"

    def clusters(self, proxy: str) -> str:
        """Opens a proxy's stream, and waits for the first response, for which all its resources are made."""
        encoder = Encoder(limit=0, halvings=0, resolve=lambda value: value)
        with Conn(self.address("grpc"), byte=None, timeout=_TIMEOUT) as conn:
            stream = GrpcStream(conn, _DELTA, ROOT)
            stream.send(encoder.protobuf({1: {1: proxy}, 2: _CLUSTERS}))
            try:
                return f"clusters of {len(stream.receive())} bytes"
            except Refused as error:
                return str(error)


def dns_query(name: str, record_type: str) -> bytes:
    labels = b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])
    return struct.pack(">6H", 1, 0, 1, 0, 0, 1) + labels + struct.pack(">HH", _RECORD_TYPES[record_type], 1) + _EDNS


@contextlib.contextmanager
def deployment(binary: Path, with_client: bool) -> Iterator[list[Node]]:
    """A new server, followed by its client agent if there is one."""
    server = Node(binary)
    nodes = [server, Node(binary, server)] if with_client else [server]
    try:
        for node in nodes:
            node.start()
            wait_for(f"the {node.name} serves", node.is_serving, _TIMEOUT)
        yield nodes
    finally:
        for node in nodes:
            node.stop(signal.SIGKILL)
