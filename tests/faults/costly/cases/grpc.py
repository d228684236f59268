"""The gRPC methods, each on the route that takes its largest messages."""

import struct
from typing import Any

from faults.costly.case import Case, Route
from faults.costly.cases.shapes import LONG, NAME
from faults.costly.contents import EVERYWHERE, HUB, accessor
from faults.costly.datacenter import ALBUM, FORWARDING, PEERING, RESOURCES, TENANCY, ULID, Datacenter, resource_id
from faults.costly.payloads import Many, Pairs, Template, caller_token

_ACL = "hashicorp.consul.acl.ACLService"
_CA = "hashicorp.consul.connectca.ConnectCAService"
_DATAPLANE = "hashicorp.consul.dataplane.DataplaneService"
_PEER_STREAM = "hashicorp.consul.internal.peerstream.PeerStreamService"
_SUBSCRIBE = "subscribe.StateChangeSubscription.Subscribe"

_SKIPPED = {15: Many(0)}
"""For a message without a field that can grow: the decoder has to skip unknown fields."""
_SYMBOL = "a" * ((4 << 20) - 5)
"""With its tag and length, it fills the largest reflection request."""
_FIRST_DATA, _END_OF_EVENTS, _END_OF_RESOURCES = b"", b"\x10\x01", b"\x1a\x00"
_STATUS = {1: ULID, 2: Many({1: "a"})}
_ALBUMS = {1: ALBUM, 2: TENANCY}
_EXPORTED_SERVICES = {
    1: {2: NAME, 3: {1: "multicluster", 2: "v2", 3: "ExportedServices"}},
    7: {1: "type.googleapis.com/hashicorp.consul.multicluster.v2.ExportedServices", 2: {1: Many("a")}},
}
_ALBUM_WITH_METADATA = {
    1: {2: NAME, 3: ALBUM},
    5: Pairs(),
    7: {1: "type.googleapis.com/hashicorp.consul.internal.demo.v2.Album"},
}


def _external(method: str, request: str, message: dict[int, Template], **expected: Any) -> Case:
    return Case(method, request, message, route=Route.EXTERNAL_GRPC, **expected)


def _internal(method: str, request: str, message: dict[int, Template], **expected: Any) -> Case:
    return Case(method, request, message, route=Route.INTERNAL_GRPC, **expected)


def _forwarded(method: str, request: str, message: dict[int, Template], **expected: Any) -> Case:
    return Case(f"{FORWARDING}.{method}", request, message, route=Route.RAFT_FORWARDING, **expected)


def _dns_query(name: str, additional_records: int = 0) -> dict[int, Template]:
    """An SRV query over TCP."""
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + struct.pack(">HH", 33, 1)
    record = b"\xc0\x0c" + struct.pack(">HHIH", 16, 1, 0, 750) + bytes(750)
    return {1: struct.pack(">6H", 1, 0, 1, 0, 0, additional_records) + question + record * additional_records, 2: 1}


def _subscribe(request: str, topic: int, subject: dict[int, Template], reply: str = "") -> Case:
    return _internal(_SUBSCRIBE, request, {1: topic, 3: caller_token, **subject}, reply=reply, until=_END_OF_EVENTS)


READS = [
    _external("grpc.health.v1.Health.Check", "long name", {1: LONG}, error="status 5"),
    _external("grpc.health.v1.Health.Watch", "long name", {1: LONG}, error="status 5"),
    _external("grpc.health.v1.Health.List", "unknown fields", _SKIPPED, error="status 12"),
    *(
        _external(f"grpc.reflection.{version}.ServerReflection.ServerReflectionInfo", request, {4: symbol}, error=error)
        for version in ("v1", "v1alpha")
        for request, symbol, error in (("longest symbol", _SYMBOL, "status 5"), ("symbol over the limit", LONG, ""))
    ),
    _external(f"{_CA}.WatchRoots", "unknown fields", _SKIPPED, reply=".consul", until=_FIRST_DATA),
    _external(f"{_DATAPLANE}.GetSupportedDataplaneFeatures", "unknown fields", _SKIPPED),
    _external(f"{_DATAPLANE}.GetEnvoyBootstrapParams", "long ID", {2: HUB, 6: LONG}, error="not found"),
    _external(
        "hashicorp.consul.serverdiscovery.ServerDiscoveryService.WatchServers",
        "unknown fields",
        _SKIPPED,
        until=_FIRST_DATA,
    ),
    _external(
        "hashicorp.consul.dns.DNSService.Query",
        "largest service",
        _dns_query(f"{EVERYWHERE}.service.consul."),
        reply="node-",
    ),
    _external("hashicorp.consul.dns.DNSService.Query", "records", _dns_query("svc-0.service.consul.", 65535)),
    _subscribe("largest service", 2, {10: {1: EVERYWHERE}}, reply="node-"),
    _subscribe("all intentions", 6, {9: 1}, reply="svc-"),
    _subscribe("long name", 1, {10: {1: LONG}}),
    _internal(
        "hashicorp.consul.internal.configentry.ConfigEntryService.GetResolvedExportedServices",
        "all services",
        {},
        reply="svc-",
    ),
    _internal(f"{PEERING}.PeeringRead", "long name", {1: LONG}),
    _internal(f"{PEERING}.PeeringList", "unknown fields", _SKIPPED, reply="peer"),
    _internal(f"{PEERING}.TrustBundleRead", "long name", {1: LONG}),
    _internal(f"{PEERING}.TrustBundleListByService", "long name", {1: LONG}),
    _external(f"{RESOURCES}.Read", "long name", {1: resource_id(LONG)}, error="name invalid"),
    _external(f"{RESOURCES}.List", "all resources", _ALBUMS, reply="album-"),
    _external(f"{RESOURCES}.List", "long prefix", {**_ALBUMS, 3: LONG}, error="name_prefix invalid"),
    _external(f"{RESOURCES}.ListByOwner", "all resources", {1: resource_id("owner"), **_SKIPPED}, reply="album-"),
    _external(
        f"{RESOURCES}.WatchList", "all resources", {**_ALBUMS, **_SKIPPED}, reply="album-", until=_END_OF_RESOURCES
    ),
    _external(f"{RESOURCES}.MutateAndValidate", "services", {1: _EXPORTED_SERVICES}),
    _external(
        f"{RESOURCES}.MutateAndValidate", "conditions", {1: {6: {1: "a", 2: {2: Many({})}}}}, error="id is required"
    ),
    _forwarded("Read", "long name", {1: resource_id(LONG)}, error="not found"),
    _forwarded("List", "all resources", {**_ALBUMS, **_SKIPPED}, reply="album-"),
]

WRITES = [
    _external(
        f"{_ACL}.Login", "largest JWT, and metadata", {1: lambda dc: dc.auth_method, 2: Datacenter.jwt, 3: Pairs()}
    ),
    _external(f"{_ACL}.Logout", "long token", {1: LONG}),
    _external(f"{_CA}.Sign", "DNS names", {1: Datacenter.csr}, reply="CERTIFICATE"),
    _external(
        "hashicorp.consul.internal.operator.OperatorService.TransferLeader",
        "long ID",
        {1: LONG},
        error="Could not find",
    ),
    _external(f"{_PEER_STREAM}.ExchangeSecret", "long secret", {1: accessor(0), 2: LONG}, error="establishment secret"),
    _external(f"{_PEER_STREAM}.StreamResources", "error details", {2: {5: {3: Many({})}}}, error="must be: Open"),
    _internal(f"{PEERING}.GenerateToken", "addresses", {1: NAME, 6: Many(lambda dc: dc.unreachable_address)}),
    _internal(
        f"{PEERING}.Establish", "largest token", {1: NAME, 2: Datacenter.peering_token}, error="failed to exchange"
    ),
    _internal(f"{PEERING}.PeeringWrite", "certificates", {1: {2: NAME, 8: Many("")}}),
    _internal(f"{PEERING}.PeeringDelete", "a peering", {1: Datacenter.new_peering, **_SKIPPED}),
    _external(f"{RESOURCES}.Write", "services", {1: _EXPORTED_SERVICES}),
    _external(f"{RESOURCES}.Write", "metadata", {1: _ALBUM_WITH_METADATA}),
    _external(f"{RESOURCES}.Write", "long metadata", {1: {**_ALBUM_WITH_METADATA, 5: {1: "a", 2: LONG}}}),
    _external(f"{RESOURCES}.WriteStatus", "conditions", {1: resource_id(Datacenter.new_resource), 3: "a", 4: _STATUS}),
    _external(f"{RESOURCES}.Delete", "long version", {1: resource_id(Datacenter.new_resource), 2: LONG}, error="CAS"),
    _forwarded("Write", "conditions", {1: {1: resource_id(NAME), 6: {1: "a", 2: {2: Many({})}}}}),
    _forwarded("Delete", "long name", {1: resource_id(LONG)}),
]
