"""The writes that fill the state store of the cluster under test.

1,000 nodes run five services each, with sidecars and two checks for every instance. The 200 service names have
defaults and intentions. There are 2,000 sessions, 5,000 tokens and 10,000 keys, and gateways for all services. Three
things are unusually large: the service `EVERYWHERE`, the node `HUB`, and the value of `LARGE_KEY`.
"""

import functools
import uuid
from collections.abc import Iterator

from faults.lab import Json, entry, kv, request

NODES, NAMES, HUB_SERVICES = 1000, 200, 2000
EVERYWHERE = "exporter"
"""A service with an instance and a sidecar on every node."""
HUB = "hub"
"""A node with 2,000 services, as an operator registers external services."""
LARGE_KEY = "large"
"""A key with a value of 512 KiB, the most that Consul's HTTP API takes."""


def accessor(number: int) -> str:
    return str(uuid.UUID(int=2 << 120 | number))


@functools.cache
def batches() -> list[list[bytes]]:
    """Encoded requests. Those of a batch may be applied in any order."""
    return [list(batch()) for batch in (_defaults, _intentions, _catalog, _records, _gateways)]


def _apply(kind: str, name: str, **fields: Json) -> bytes:
    return request("ConfigEntry.Apply", entry({"Kind": kind, "Name": name, **fields}))


def _defaults() -> Iterator[bytes]:
    yield _apply("proxy-defaults", "global", Config={"protocol": "http"})
    for name in range(NAMES):
        yield _apply("service-defaults", f"svc-{name}", Protocol="http")


def _intentions() -> Iterator[bytes]:
    for name in range(NAMES):
        sources = [f"svc-{(name - distance) % NAMES}" for distance in (1, 2, 3)] + [EVERYWHERE]
        yield _apply("service-intentions", f"svc-{name}", Sources=[{"Name": it, "Action": "allow"} for it in sources])


def _catalog() -> Iterator[bytes]:
    for number in range(NODES):
        node = {
            "Node": f"node-{number}",
            "ID": str(uuid.UUID(int=number + 1)),
            "Address": f"127.1.{number >> 8}.{number & 255}",
            "NodeMeta": {"rack": f"r{number % 40}", "zone": "a"},
        }
        for name in [f"svc-{(number * 5 + slot) % NAMES}" for slot in range(5)] + [EVERYWHERE]:
            upstreams = [
                {"DestinationName": f"svc-{(number + it) % NAMES}", "LocalBindPort": 9000 + it} for it in range(3)
            ]
            proxy = {"DestinationServiceName": name, "DestinationServiceID": name, "Upstreams": upstreams}
            yield _register(node, name, Tags=["v1", "prod"], Meta={"team": "a"})
            yield _register(node, f"{name}-sidecar-proxy", Kind="connect-proxy", Proxy=proxy)
    for number in range(HUB_SERVICES):
        yield _register({"Node": HUB, "Address": "127.2.0.1"}, f"svc-{number % NAMES}", ID=f"external-{number}")


def _register(node: dict[str, Json], name: str, **fields: Json) -> bytes:
    service = {"ID": name, "Service": name, "Port": 8000, **fields}
    check = {"ServiceID": service["ID"], "Status": "passing", "Output": "HTTP GET /health: 200 OK"}
    checks = [{"CheckID": f"{service['ID']}:{number}", "Name": f"check {number}", **check} for number in (1, 2)]
    return request("Catalog.Register", {**node, "Service": service, "Checks": checks})


def _records() -> Iterator[bytes]:
    for number in range(NODES):
        coordinate = {"Vec": [number / 1e4] * 8, "Error": 1.0, "Height": 1e-5}
        yield request("Coordinate.Update", {"Node": f"node-{number}", "Coord": coordinate})
    for number in range(2 * NODES):
        session = {"Node": f"node-{number % NODES}", "TTL": "3600s", "Name": "app"}
        yield request("Session.Apply", {"Op": "create", "Session": session})
    for number in range(5 * NODES):
        token = {"AccessorID": accessor(number), "ServiceIdentities": [{"ServiceName": f"svc-{number % NAMES}"}]}
        yield request("ACL.TokenSet", {"Create": True, "ACLToken": token})
    for number in range(10 * NODES):
        yield request("KVS.Apply", kv("set", f"app/{number // 10}/k{number}", b"v" * 100))
    yield request("KVS.Apply", kv("set", LARGE_KEY, b"v" * (512 << 10)))
    for name in (f"svc-{number}" for number in range(NAMES)):
        yield request("ACL.PolicySet", {"Policy": {"Name": name, "Rules": f'service "{name}" {{ policy = "write" }}'}})
        yield request("ACL.RoleSet", {"Role": {"Name": name, "ServiceIdentities": [{"ServiceName": name}]}})
        yield request("PreparedQuery.Apply", {"Op": "create", "Query": {"Name": name, "Service": {"Service": name}}})


def _gateways() -> Iterator[bytes]:
    everything = [{"Name": "*"}]
    yield _apply("ingress-gateway", "in", Listeners=[{"Port": 80, "Protocol": "http", "Services": everything}])
    yield _apply("terminating-gateway", "out", Services=everything)
    yield _apply("exported-services", "default", Services=[{"Name": "*", "Consumers": [{"Peer": "peer"}]}])
    for name, kind in (("in", "ingress-gateway"), ("out", "terminating-gateway")):
        yield _register({"Node": "gateways", "Address": "127.2.0.2"}, name, Kind=kind)
