"""The catalog, health, keys, sessions, transactions and prepared queries."""

from faults.costly.case import Case
from faults.costly.cases.shapes import LONG, NAME, NEAR, SKIPPED, by_node_meta, clauses, filtered, read
from faults.costly.contents import EVERYWHERE, HUB, LARGE_KEY
from faults.costly.datacenter import Datacenter
from faults.costly.limits_table import constant
from faults.costly.payloads import Many, N, Pairs, Template, Text

_SERVICE = {"ServiceName": EVERYWHERE, **NEAR}
_SIDECARS = {**_SERVICE, "Connect": True, "MergeCentralConfig": True}
_TAGS = {**_SERVICE, "TagFilter": True, "ServiceTags": Many("V1")}
_HUB = {"Node": HUB, "MergeCentralConfig": True}
_NEW_NODE = {"Node": NAME, "Address": "127.3.0.1"}
_STEPS = constant("structs::OPS_MAX")


def _register(request: str, **fields: Template) -> Case:
    return Case("Catalog.Register", request, {**_NEW_NODE, **fields})


def _proxy(**proxy: Template) -> Template:
    return {"Kind": "connect-proxy", "Service": NAME, "Port": 1, "Proxy": {"DestinationServiceName": NAME, **proxy}}


def _key_step(verb: str, key: Template) -> Template:
    return {"KV": {"Verb": verb, "DirEnt": {"Key": key}}}


def _node_step(verb: str, node: Template, address: str = "") -> Template:
    return {"Node": {"Verb": verb, "Node": {"Node": node, "Address": address}}}


def _large_check(datacenter: Datacenter) -> Template:
    check = {"Node": "gateways", "CheckID": "large", "Output": "x" * (256 << 10)}
    datacenter.call("Catalog.Register", {"Node": "gateways", "SkipNodeUpdate": True, "Check": check})
    return {"Node": "gateways", "CheckID": "large"}


def _reading_transactions(method: str) -> list[Case]:
    steps = {
        "steps that list all keys": Many(_key_step("get-tree", "app/"), 208),
        "steps that get a large value": Many(_key_step("get", LARGE_KEY), 1022),
        "steps that get a large check": Many({"Check": {"Verb": "get", "Check": _large_check}}, _STEPS),
    }
    return [Case(method, request, {"Ops": many}, reply="ModifyIndex") for request, many in steps.items()]


def _query(request: str, **service: Template) -> Case:
    query = {"Name": NAME, "Service": {"Service": EVERYWHERE, **service}}
    return Case("PreparedQuery.Apply", request, {"Op": "create", "Query": query})


def _remote_query(request: str, **service: Template) -> Case:
    return read("PreparedQuery.ExecuteRemote", request, {"Query": {"Service": {"Service": EVERYWHERE, **service}}})


READS = [
    read("Catalog.ListDatacenters", "unknown field", SKIPPED, reply="dc1"),
    *filtered("Catalog.ListNodes", "Node", NEAR, "node-"),
    read("Catalog.ListNodes", "filter of Unicode classes", {"Filter": clauses(r"Node matches `\pL{40}`", "Node")}),
    read(
        "Catalog.ListNodes", "filter of repetitions", {"Filter": clauses("Node matches `(?:0123456789){1000}`", "Node")}
    ),
    by_node_meta("Catalog.ListNodes", {}),
    *filtered("Catalog.ListServices", "ServiceName", {}, "svc-"),
    by_node_meta("Catalog.ListServices", {}),
    read("Catalog.ServiceList", "all services", {}, reply="svc-"),
    read("Catalog.ServiceList", "long peer name", {"PeerName": LONG}),
    *filtered("Catalog.ServiceNodes", "Node", _SIDECARS, "node-"),
    read("Catalog.ServiceNodes", "tags", _TAGS, reply="node-"),
    by_node_meta("Catalog.ServiceNodes", _SERVICE),
    *filtered("Catalog.NodeServices", "Service", _HUB, "svc-"),
    *filtered("Catalog.NodeServiceList", "Service", _HUB, "svc-"),
    read("Catalog.NodeServiceList", "long name", {"Node": LONG}),
    *filtered("Health.ChecksInState", "Output", {"State": "any", **NEAR}, "200 OK"),
    by_node_meta("Health.ChecksInState", {"State": "any"}),
    *filtered("Health.NodeChecks", "Output", _HUB, "200 OK"),
    *filtered("Health.ServiceChecks", "Output", _SERVICE, "200 OK"),
    by_node_meta("Health.ServiceChecks", _SERVICE),
    *filtered("Health.ServiceNodes", "Node.Node", _SIDECARS, "node-"),
    read("Health.ServiceNodes", "tags", _TAGS, reply="node-"),
    read("Health.ServiceNodes", "long tag", {**_TAGS, "ServiceTag": LONG, "ServiceTags": []}),
    read("Health.ServiceNodes", "long name", {"ServiceName": LONG}),
    read("Internal.NodeInfo", "largest node", _HUB, reply="svc-"),
    *filtered("Internal.NodeDump", "Node", {}, "200 OK"),
    *filtered("Internal.ServiceDump", "Service.Service", {}, "Gateway"),
    read("Internal.CatalogOverview", "whole catalog", {}, reply="Passing"),
    read("Coordinate.ListDatacenters", "unknown field", SKIPPED, reply="dc1"),
    read("Coordinate.ListNodes", "all nodes", {}, reply="Coordinates"),
    read("Coordinate.Node", "long name", {"Node": LONG}),
    read("KVS.Get", "largest value", {"Key": LARGE_KEY}, reply="vvvv"),
    read("KVS.Get", "long key", {"Key": LONG}),
    read("KVS.List", "all keys", {"Key": ""}, reply="app/"),
    read("KVS.ListKeys", "long separator", {"Prefix": "", "Separator": LONG}, reply="app/"),
    read("Session.Get", "long ID", {"SessionID": LONG}),
    read("Session.List", "all sessions", {}, reply="node-"),
    read("Session.NodeSessions", "long name", {"Node": LONG}),
    read("Session.Renew", "unknown field", {"SessionID": lambda dc: dc.session, **SKIPPED}, reply=HUB),
    *_reading_transactions("Txn.Read"),
    Case("Txn.Read", "steps that delete a large node", {"Ops": Many(_node_step("delete", HUB), _STEPS)}, "read-only"),
    read("PreparedQuery.Get", "long ID", {"QueryID": LONG}, error="UUID"),
    read("PreparedQuery.List", "all queries", {}, reply="svc-"),
    read("PreparedQuery.Explain", "long name", {"QueryIDOrName": LONG}, error="not found"),
    read("PreparedQuery.Execute", "largest service", {"QueryIDOrName": EVERYWHERE, "Connect": True}, reply="node-"),
    read("PreparedQuery.Execute", "long name", {"QueryIDOrName": LONG}, error="not found"),
    _remote_query("tags", Tags=Many(f"!{N}")),
    _remote_query("metadata", ServiceMeta=Pairs()),
]

WRITES = [
    Case("Catalog.Deregister", "largest node", {"Node": Datacenter.new_hub}),
    Case("Catalog.Deregister", "long name", {"Node": LONG}),
    Case("Coordinate.Update", "dimensions", {"Node": HUB, "Coord": {"Vec": Many(0)}}, "incompatible coordinate"),
    Case("Coordinate.Update", "long segment", {"Node": HUB, "Segment": LONG, "Coord": {"Vec": [0.0] * 8}}),
    Case("KVS.Apply", "largest value", {"Op": "set", "DirEnt": {"Key": "costly", "Value": LONG}}),
    Case("KVS.Apply", "long key", {"Op": "set", "DirEnt": {"Key": LONG}}),
    Case("Session.Apply", "checks", {"Op": "create", "Session": {"Node": HUB, "NodeChecks": Many("external-0:1")}}),
    *_reading_transactions("Txn.Apply"),
    Case("Txn.Apply", "steps that set keys", {"Ops": Many(_key_step("set", f"costly/{N}"), _STEPS)}),
    Case("Txn.Apply", "steps that change a large node", {"Ops": Many(_node_step("set", HUB, N), _STEPS)}),
    _query("tags", Tags=Many(N)),
    _query("failover targets", Failover={"Targets": Many({"Peer": N})}),
    Case(
        "PreparedQuery.Apply",
        "template",
        {
            "Op": "create",
            "Query": {
                "Name": NAME,
                "Template": {"Type": "name_prefix_match", "Regexp": Text(r"(\pL{40})", size=16 << 10)},
                "Service": {"Service": Text("${match(1)}", size=128 << 10)},
            },
        },
    ),
    _register("empty checks", Checks=Many({"Name": "a"})),
    _register("checks", Checks=Many({"CheckID": N, "Notes": "x" * 40})),
    _register("tagged addresses", TaggedAddresses=Pairs()),
    _register("tags", Service={"Service": NAME, "Tags": Many(N)}),
    _register(
        "tags, which each check copies",
        Service={"ID": "a", "Service": NAME, "Tags": Many(N, 200_000)},
        Checks=Many({"CheckID": N, "ServiceID": "a"}, 20_000),
    ),
    _register("upstreams", Service=_proxy(Upstreams=Many({"DestinationName": N, "LocalBindSocketPath": N}))),
    _register("proxy configuration", Service=_proxy(Config={"a": Many({"a": 0})})),
    Case("Catalog.Register", "long address of a large node", {"Node": Datacenter.new_hub, "Address": LONG}),
]
