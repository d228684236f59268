"""Requests beyond a stated limit, and small requests whose parts multiply."""

import re
import time
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass

from faults.costly.interfaces.node import Node
from faults.costly.limits_table import constant
from faults.costly.measure import CPU_SECONDS_MAX, Cost
from faults.lab import Json

type Request = Callable[[], str]
type Prepare = Callable[[Node], Request]
"""Writes the data of a case, and returns the request that is measured."""

REFUSAL_CPU_SECONDS_MAX = 1
_REGISTER = "agent/service/register"
_TTL = {"TTL": "1h"}
_LONG = "w" * 160_000
_INSTANCES = 2000
_FILTERS = 400


@dataclass(frozen=True)
class Case:
    name: str
    prepare: Prepare
    response: str
    """A pattern of the beginning of the response."""
    cpu_seconds_max: float = CPU_SECONDS_MAX
    calls: int = 1
    """The number of calls that the request makes. CPU time is judged for each, and memory for all together."""

    def violations(self, cost: Cost, response: str) -> list[str]:
        found = cost.violations()
        if self.cpu_seconds_max < cost.cpu_seconds <= CPU_SECONDS_MAX:
            found.append(f"more than {self.cpu_seconds_max} s of CPU time")
        if not cost.stopped and not re.match(self.response, response):
            found.append(f"unexpected response: {response[:160]!a}")
        return found


def _refused(name: str, prepare: Prepare, response: str) -> Case:
    return Case(name, prepare, response, REFUSAL_CPU_SECONDS_MAX)


def _get(path: str) -> Prepare:
    return lambda node: lambda: node.request("GET", path)


def _put(path: str, body: Callable[[], Json]) -> Prepare:
    return lambda node: lambda: node.request("PUT", path, body())


def _oversized(name: str, fields: Callable[[], Json]) -> Case:
    register = _put(_REGISTER, lambda: {"Name": "web", "Port": 1, **fields()})
    return _refused(f"HTTP: a registration of {name}", register, "400 .*(limit|more than|too many)")


def _most_objects() -> list[Json]:
    return [{}] * (constant("go-json::VALUES_MAX") - 100)


def _tags_for_existing_checks(node: Node) -> Request:
    node.write(_REGISTER, {"Name": "web", "Checks": [_TTL] * 500})
    return lambda: node.request("PUT", _REGISTER, {"Name": "web", "Tags": ["t"] * 15_000})


def _instances_times_node_checks(node: Node) -> Request:
    for number in range(200):
        node.write(_REGISTER, {"Name": "web", "ID": f"web{number}"})
    for number in range(20):
        node.write("agent/check/register", {"Name": f"check{number}", "Notes": _LONG, **_TTL})
    return lambda: node.request("GET", "agent/health/service/name/web")


def _cached_filters(node: Node) -> Request:
    expression = urllib.parse.quote(f"Service.ID matches `{'[a-z]{1000}' * 200}`")
    paths = [f"health/service/web{number}?cached&filter={expression}" for number in range(_FILTERS)]
    return lambda: max(node.request("GET", path, token="") for path in paths)


def _change_beside_aliases(through_catalog: bool) -> Prepare:
    def prepare(node: Node) -> Request:
        node.write(_REGISTER, {"Name": "db"})
        node.write(_REGISTER, {"Name": "changing", "Check": _TTL})
        alias = {"AliasService": "db", "AliasNode": node.name if through_catalog else "", "Status": "passing"}
        for number in range(200):
            node.write(_REGISTER, {"Name": f"web{number}", "Checks": [alias] * 50})

        def change() -> str:
            response = node.request("PUT", "agent/check/pass/service:changing")
            time.sleep(2)  # the aliases are evaluated after the response
            return response

        return change

    return prepare


def _dns(name: str, record_type: str, address: Callable[[int], str], **shared_node: Json) -> Case:
    def prepare(node: Node) -> Request:
        numbers = range(_INSTANCES)
        front = [{"ID": f"f{n}", "Service": "front", "Port": n + 1, "Address": address(n)} for n in numbers]
        back = [{"ID": f"b{n}", "Service": "back", "Address": f"127.1.{n // 250}.{n % 250}"} for n in numbers]
        node.add_instances([*front, *back], **shared_node)
        return lambda: node.resolve("front.service.consul", record_type)

    return Case(f"DNS: {record_type} for {name}", prepare, r"[1-9]\d* answers")


def _spelling(number: int) -> str:
    """A name of `back` with its own pattern of capitals."""
    return "".join(it.upper() if number >> at & 1 else it for at, it in enumerate("back.service.consul"))


def _xds(routes: int, splits: int, upstreams: int) -> Case:
    def prepare(node: Node) -> Request:
        listed = [{"DestinationName": f"api{number}", "LocalBindPort": 10_000 + number} for number in range(upstreams)]
        proxy = {"DestinationServiceName": "web", "Upstreams": listed}
        node.write(_REGISTER, {"Name": "proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy})
        subsets = {f"v{number}": {"Filter": f'Service.Meta.v == "{number}"'} for number in range(splits)}
        shares = [{"Weight": 100 / splits, "ServiceSubset": name} for name in subsets]
        node.write("config", {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}})
        node.write("config", {"Kind": "service-resolver", "Name": "api", "Subsets": subsets})
        node.write("config", {"Kind": "service-splitter", "Name": "api", "Splits": shares})
        paths = [{"Match": {"HTTP": {"PathExact": f"/{n}"}}, "Destination": {"Service": "api"}} for n in range(routes)]

        def configure() -> str:
            for number in range(upstreams):
                router = {"Kind": "service-router", "Name": f"api{number}", "Routes": paths}
                if not (response := node.request("PUT", "config", router)).startswith("200"):
                    return response
            return node.clusters("proxy")

        return configure

    name = f"xDS: {routes:,} routes times {splits} splits, for {upstreams} of a proxy's upstreams"
    return Case(name, prepare, "clusters of|[45]00 .*(limit|more than|at most)")


CASES = [
    _refused("HTTP: a URL beyond its limit", _get("kv/" + "k" * 70_000), "414"),
    _refused("HTTP: too many parameters", _get("kv/k?" + "a&" * 1001), "400 .*more than 1000"),
    _refused("HTTP: a value beyond its limit", _put("kv/k", lambda: "v" * (1 << 20)), "413 .*too large"),
    _refused("HTTP: a body beyond its limit", _put(_REGISTER, lambda: "v" * (17 << 20)), "413 .*too large"),
    _refused("HTTP: too many operations", _put("txn", lambda: [{"KV": {"Verb": "get"}}] * 129), "413 .*too many"),
    _oversized("too many JSON values", lambda: {"Tags": [""] * constant("go-json::VALUES_MAX")}),
    _oversized("ID times checks", lambda: {"ID": _LONG, "Checks": [_TTL] * 5000}),
    _oversized("name times checks", lambda: {"ID": "web", "Name": _LONG, "Checks": [_TTL] * 5000}),
    _oversized("tags times checks", lambda: {"Tags": ["t"] * 30_000, "Checks": [_TTL] * 1000}),
    _oversized(
        "ID times a sidecar's checks", lambda: {"ID": _LONG, "Connect": {"SidecarService": {"Checks": [_TTL] * 5000}}}
    ),
    _oversized("20,000 checks", lambda: {"Connect": {"SidecarService": {"Checks": [_TTL] * 20_000}}}),
    _oversized("the most checks", lambda: {"Checks": _most_objects()}),
    _oversized(
        "the most upstreams", lambda: {"Connect": {"SidecarService": {"Proxy": {"Upstreams": _most_objects()}}}}
    ),
    _refused(
        "HTTP: the most checks for the catalog",
        _put("catalog/register", lambda: {"Node": "n", "Address": "127.0.0.1", "Checks": _most_objects()}),
        "[45]",
    ),
    _refused("HTTP: new tags times existing checks", _tags_for_existing_checks, "400 .*limit"),
    _refused("HTTP: local instances times node checks", _instances_times_node_checks, "400 .*limit"),
    Case(f"HTTP: {_FILTERS} anonymous cached filters", _cached_filters, "200", calls=_FILTERS),
    Case("HTTP: a change beside 10,000 local aliases", _change_beside_aliases(through_catalog=False), "200", 0.5),
    Case("HTTP: a change beside 10,000 aliases of a node", _change_beside_aliases(through_catalog=True), "200", 1),
    _dns("instances times the addresses of their alias", "SRV", lambda _: "back.service.consul"),
    _dns("instances with an alias each", "SRV", _spelling),
    _dns("instances with an alias each", "A", _spelling),
    _dns("instances times node metadata", "SRV", lambda _: "", NodeMeta={f"k{n}": "v" * 200 for n in range(64)}),
    _refused("xDS: a proxy ID beyond its limit", lambda node: lambda: node.clusters("p" * 5000), "status .*4096"),
    _xds(routes=6000, splits=500, upstreams=1),
    _xds(routes=100, splits=100, upstreams=100),
]
