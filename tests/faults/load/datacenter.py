"""Requests that build a realistic datacenter of any size."""

import uuid
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from faults.lab import Json, Server, entry, flood, kv, request, wait_for

SERVICES_PER_NODE = 5
ALL_TOKENS = {"IncludeLocal": True, "IncludeGlobal": True}
TOKENS_BY_AUTH_METHOD = {"AuthMethod": "k8s", **ALL_TOKENS}
TOKENS_BY_POLICY = {"Policy": "00000000-0000-0000-0000-000000000001", **ALL_TOKENS}


def service_name(number: int) -> str:
    return f"svc-{number}"


def node_name(number: int) -> str:
    return f"node-{number}"


def accessor_id(number: int) -> str:
    return str(uuid.UUID(int=2 << 120 | number))


def secret_id(number: int) -> str:
    return str(uuid.UUID(int=3 << 120 | number))


def session(node: int) -> Json:
    return {"Op": "create", "Session": {"Node": node_name(node), "TTL": "3600s", "Name": "app"}}


def app_key(number: int) -> str:
    return f"app/{number // 10}/k{number}"


def intention_match(by: str, service: int) -> Json:
    return {"Match": {"Type": by, "Entries": [{"Namespace": "default", "Name": service_name(service)}]}}


def defaults(service: int, revision: str = "0") -> bytes:
    body = {"Kind": "service-defaults", "Name": service_name(service), "Protocol": "http", "Meta": {"m": revision}}
    return request("ConfigEntry.Apply", entry(body))


def set_keys(prefix: str, count: int, value: str, per_transaction: int) -> Iterator[bytes]:
    """Transactions that together write `count` keys."""
    for first in range(0, count, per_transaction):
        keys = (f"{prefix}{number:08}" for number in range(first, min(count, first + per_transaction)))
        yield request(
            "Txn.Apply", {"Ops": [{"KV": {"Verb": "set", "DirEnt": {"Key": key, "Value": value}}} for key in keys]}
        )


@dataclass(frozen=True)
class Datacenter:
    """Each node has 5 services with a sidecar each, 2 checks an instance, 2 sessions, 5 tokens and 10 keys.

    Each service name has service-defaults and 3 intentions.
    """

    nodes: int
    names: int

    def populate(self, server: Server) -> None:
        self.wait_for_intentions(server)
        flood(server.addr, map(defaults, range(self.names)), 16)
        flood(server.addr, map(self.intentions, range(self.names)), 16)
        for first in range(0, self.nodes, 500):
            flood(server.addr, self.register_nodes(range(first, min(self.nodes, first + 500))), 64)
        flood(server.addr, (request("Session.Apply", session(n % self.nodes)) for n in range(2 * self.nodes)), 64)
        flood(server.addr, map(self.token, range(5 * self.nodes)), 64)
        flood(server.addr, (request("KVS.Apply", kv("set", app_key(n), "v" * 100)) for n in range(10 * self.nodes)), 64)

    def wait_for_intentions(self, server: Server) -> None:
        """A new leader refuses intentions until it has switched them to config entries."""
        wait_for("intentions can be written", lambda: flood(server.addr, [self.intentions(0)]))

    def register_nodes(self, nodes: Iterable[int]) -> Iterator[bytes]:
        for node in nodes:
            for slot in range(SERVICES_PER_NODE):
                yield from (request("Catalog.Register", body) for body in self.instances(node, slot))

    def instances(self, node: int, slot: int, status: str = "passing") -> list[Json]:
        """The registrations of one of a node's services, and of its sidecar."""
        number = node * SERVICES_PER_NODE + slot
        name = service_name(number % self.names)
        upstreams = [
            {"DestinationName": service_name((number + step) % self.names), "LocalBindPort": 9000 + step}
            for step in (1, 2, 3)
        ]
        service = {
            "ID": name,
            "Service": name,
            "Port": 8000 + slot,
            "Tags": ["v1", "prod"],
            "Meta": {"team": f"t{slot}"},
        }
        sidecar = {
            "Kind": "connect-proxy",
            "ID": f"{name}-sidecar-proxy",
            "Service": f"{name}-sidecar-proxy",
            "Port": 21000 + slot,
            "Proxy": {"DestinationServiceName": name, "DestinationServiceID": name, "Upstreams": upstreams},
        }
        return [_registration(node, instance, status) for instance in (service, sidecar)]

    def intentions(self, service: int, revision: str = "0") -> bytes:
        sources = [{"Name": service_name((service - step) % self.names), "Action": "allow"} for step in (1, 2, 3)]
        body = {
            "Kind": "service-intentions",
            "Name": service_name(service),
            "Sources": sources,
            "Meta": {"m": revision},
        }
        return request("ConfigEntry.Apply", entry(body))

    def token(self, number: int) -> bytes:
        identities = [{"ServiceName": service_name(number % self.names)}]
        token = {"AccessorID": accessor_id(number), "SecretID": secret_id(number), "ServiceIdentities": identities}
        return request("ACL.TokenSet", {"Create": True, "ACLToken": token})


def _registration(node: int, service: Json, status: str) -> Json:
    check = {
        "Node": node_name(node),
        "ServiceID": service["ID"],
        "Status": status,
        "Output": "HTTP GET /health: 200 OK",
    }
    return {
        "Node": node_name(node),
        "ID": str(uuid.UUID(int=node + 1)),
        "Address": f"10.{node >> 16}.{node >> 8 & 255}.{node & 255}",
        "NodeMeta": {"rack": f"r{node % 40}"},
        "Service": service,
        "Checks": [{**check, "CheckID": f"{service['ID']}:{number}", "Name": f"check {number}"} for number in (1, 2)],
    }
