"""The part of Envoy that follows the endpoints of its clusters, over delta xDS."""

import io
from collections import defaultdict
from collections.abc import Generator

from faults.costly.grpc import GrpcStream
from faults.costly.payloads import Encoder
from faults.lab import Conn
from faults.lab.agents import PORTS, Agent

_METHOD = "envoy.service.discovery.v3.AggregatedDiscoveryService.DeltaAggregatedResources"
_CLUSTERS = b"type.googleapis.com/envoy.config.cluster.v3.Cluster"
_ENDPOINTS = b"type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
# Field numbers of DeltaDiscoveryRequest, DeltaDiscoveryResponse and Resource.
_NODE, _REQUEST_TYPE, _SUBSCRIBE, _ACKNOWLEDGED_NONCE = 1, 2, 3, 6
_RESOURCES, _RESPONSE_TYPE, _NONCE = 2, 4, 5
_NAME = 3
_LENGTH_DELIMITED = 2

_encode = Encoder(limit=0, halvings=0, resolve=lambda value: value).protobuf


def endpoints(agent: Agent, proxy: str, token: str, timeout: float | None = None) -> Generator[bytes]:
    """Yields each response with endpoints that the proxy gets, undecoded."""
    with Conn((agent.host.ip, PORTS["grpc"]), byte=None, timeout=timeout) as conn:
        stream = GrpcStream(conn, _METHOD, token)
        stream.send(_encode({_NODE: {1: proxy}, _REQUEST_TYPE: _CLUSTERS}))
        while True:
            message = stream.receive()
            response = fields(message)
            [kind] = response[_RESPONSE_TYPE]
            stream.send(_encode({_REQUEST_TYPE: kind, _ACKNOWLEDGED_NONCE: response[_NONCE][0]}))
            if kind == _ENDPOINTS:
                yield message
            elif names := [_encode({_SUBSCRIBE: fields(cluster)[_NAME][0]}) for cluster in response[_RESOURCES]]:
                stream.send(_encode({_REQUEST_TYPE: _ENDPOINTS}) + b"".join(names))


def fields(message: bytes) -> dict[int, list[bytes]]:
    """The strings and messages of a protobuf message that has no fixed-width fields."""
    found = defaultdict(list)
    reader = io.BytesIO(message)
    while reader.tell() < len(message):
        tag = _varint(reader)
        number = _varint(reader)
        if tag & 7 == _LENGTH_DELIMITED:
            found[tag >> 3].append(reader.read(number))
    return found


def _varint(reader: io.BytesIO) -> int:
    [byte] = reader.read(1)
    return byte if byte < 128 else byte & 127 | _varint(reader) << 7
