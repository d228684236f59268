"""The server's CPU time per operation in a realistic datacenter, at several sizes, as a table in µs.

Scale 1 has 1,000 nodes, 10,000 instances, 20,000 checks, 200 service names, 2,000 sessions, 5,000 tokens and 10,000
keys. A scale multiplies all of these, so a service keeps its 25 instances. The column `work` says how the work itself
grows. A row is flagged, and the run fails, if its cost grows by more than three times that.
"""

import argparse
import contextlib
import random
import statistics
import sys
import uuid
from collections.abc import Callable
from pathlib import Path

from faults.lab import ACL, Json, S, Server, entry, flood, kv, request, subscribe, verdict, wait_for
from faults.load.datacenter import (
    TOKENS_BY_AUTH_METHOD,
    TOKENS_BY_POLICY,
    Datacenter,
    accessor_id,
    app_key,
    defaults,
    intention_match,
    node_name,
    secret_id,
    service_name,
    session,
)
from faults.load.meter import Meter, Row
from faults.options import Options, UsageError

_SCALE_MIN = 0.05


def _of_service(field: str, **more: Json) -> Callable[[int], Json]:
    return lambda number: {field: service_name(number), **more}


def _intention_check(number: int) -> Json:
    return {
        "Check": {
            "SourceName": service_name(number),
            "DestinationName": service_name(number + 1),
            "SourceType": "consul",
        }
    }


# A row's name, its method, how many calls are timed, and the arguments for a number below that of the service names.
_CONSTANT_READS: list[tuple[str, str, int, Callable[[int], Json]]] = [
    ("key list, 10 keys", "KVS.List", 150, lambda n: {"Key": f"app/{n}/"}),
    ("sessions of a node", "Session.NodeSessions", 150, lambda n: {"Node": node_name(n)}),
    ("health of a service", "Health.ServiceNodes", 150, _of_service("ServiceName")),
    (
        "health, Connect, merged",
        "Health.ServiceNodes",
        150,
        _of_service("ServiceName", Connect=True, MergeCentralConfig=True),
    ),
    ("services of a node", "Catalog.NodeServiceList", 150, lambda n: {"Node": node_name(n)}),
    ("critical checks (none)", "Health.ChecksInState", 150, lambda _: {"State": "critical"}),
    ("discovery chain", "DiscoveryChain.Get", 150, _of_service("Name")),
    ("resolve service config", "ConfigEntry.ResolveServiceConfig", 150, _of_service("Name")),
    ("intention match, destination", "Intention.Match", 150, lambda n: intention_match("destination", n)),
    ("intention match, source", "Intention.Match", 150, lambda n: intention_match("source", n)),
    ("intention check", "Intention.Check", 150, _intention_check),
    ("intention upstreams", "Internal.IntentionUpstreams", 30, _of_service("ServiceName")),
    ("UI topology", "Internal.ServiceTopology", 30, _of_service("ServiceName")),
    ("token list by auth method (none)", "ACL.TokenList", 9, lambda _: TOKENS_BY_AUTH_METHOD),
    ("token list by policy (one)", "ACL.TokenList", 9, lambda _: TOKENS_BY_POLICY),
]
_LINEAR_READS = [
    ("catalog services", "Catalog.ListServices", 9),
    ("catalog nodes", "Catalog.ListNodes", 9),
    ("UI node dump", "Internal.NodeDump", 3),
    ("UI service dump", "Internal.ServiceDump", 3),
    ("UI overview", "Internal.CatalogOverview", 3),
    ("intention list", "Intention.List", 9),
    ("token list", "ACL.TokenList", 3),
]
# The blocking queries that a sidecar keeps open.
_BLOCKING_QUERIES: list[tuple[str, str, Callable[[int], Json]]] = [
    ("intention match", "Intention.Match", lambda n: intention_match("destination", n)),
    ("discovery chain", "DiscoveryChain.Get", _of_service("Name")),
    ("intention upstreams", "Internal.IntentionUpstreams", _of_service("ServiceName")),
]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--scales", type=float, nargs="+", default=[1, 10], metavar="SCALE", help="(default: 1 10)")


def validate(options: Options) -> None:
    scales = options.scales
    if len(scales) < 2 or scales != sorted(set(scales)) or not all(_SCALE_MIN <= scale <= 1000 for scale in scales):
        raise UsageError(f"--scales takes two or more rising numbers from {_SCALE_MIN} to 1000")


def main(options: Options) -> int:
    scales: list[float] = options.scales
    runs = [_measure(options.binary, scale) for scale in scales]
    print("| operation | work |" + "".join(f" x{scale:g} |" for scale in scales) + " growth |")
    print("|---|---|" + "--:|" * (len(scales) + 1))
    flagged = []
    for row in runs[0]:
        values = [run[row] for run in runs]
        if row.is_flagged(values[0], values[-1], scales[-1] / scales[0]):
            flagged.append(row.name)
        cells = "".join(f" {value:,.0f} |" for value in values)
        growth = f"{values[-1] / values[0]:.1f}" if values[0] else "-"
        print(
            f"| {row.name} | {'n' if row.linear else '1'} |{cells} {growth}{' **!**' if row.name in flagged else ''} |"
        )
    return verdict(not flagged, f"flagged rows: {'; '.join(flagged) or 'none'}")


def _measure(binary: Path, scale: float) -> dict[Row, float]:
    print(f"scale {scale:g}", file=sys.stderr)
    server, datacenter = Server(binary, acl=ACL).ready(), Datacenter(int(1000 * scale), int(200 * scale))
    datacenter.populate(server)
    meter = Meter(server)
    meter.record(Row("build, CPU s", linear=True), server.cpu())
    meter.record(Row("memory, MB", linear=True), server.mb())
    meter.calibrate()
    for part in (_catalog, _sessions_and_keys, _reads, _tokens_and_entries, _subscribed, _blocking, _gateways):
        part(meter, datacenter)
    _snapshot_and_restart(meter)
    server.stop()
    return meter.values


def _sample(count: int, population: int) -> list[int]:
    return random.Random(count).sample(range(population), min(count, population))


def _new_nodes(meter: Meter, datacenter: Datacenter, count: int, suffix: str) -> None:
    nodes = range(datacenter.nodes, datacenter.nodes + count)
    meter.measure(f"register service{suffix}", datacenter.register_nodes(nodes))
    meter.measure(f"deregister node{suffix}", (request("Catalog.Deregister", {"Node": node_name(n)}) for n in nodes))


def _catalog(meter: Meter, datacenter: Datacenter) -> None:
    def flap(node: int) -> bytes:
        check = datacenter.instances(node, 1, "warning")[0]["Checks"][0]
        return request("Catalog.Register", {"Node": node_name(node), "SkipNodeUpdate": True, "Check": check})

    _new_nodes(meter, datacenter, 60, "")
    nodes = _sample(600, datacenter.nodes)
    meter.measure("register, unchanged", (request("Catalog.Register", datacenter.instances(n, 0)[0]) for n in nodes))
    meter.measure("check flap", map(flap, nodes))


def _sessions_and_keys(meter: Meter, datacenter: Datacenter) -> None:
    nodes = _sample(600, datacenter.nodes)
    meter.measure("session create", (request("Session.Apply", session(node)) for node in nodes))
    with meter.server.conn() as conn:
        ids = [conn.call("Session.Apply", session(node)) for node in nodes[:300]]
    meter.measure("session renew", (request("Session.Renew", {"SessionID": id}) for id in ids))
    meter.measure("lock", (request("KVS.Apply", kv("lock", f"lock/{id}", Session=id)) for id in ids))
    meter.measure("session destroy", (request("Session.Apply", {"Op": "destroy", "Session": {"ID": id}}) for id in ids))
    meter.measure("key write", (request("KVS.Apply", kv("set", app_key(number))) for number in nodes))


def _reads(meter: Meter, datacenter: Datacenter) -> None:
    for name, method, count, args in _CONSTANT_READS:
        meter.measure(name, (request(method, args(number)) for number in _sample(count, datacenter.names)), conns=1)
    for name, method, count in _LINEAR_READS:
        meter.measure(name, [request(method, {})] * count, conns=1, linear=True)


def _tokens_and_entries(meter: Meter, datacenter: Datacenter) -> None:
    new = range(10**9, 10**9 + 600)
    meter.measure("token create", map(datacenter.token, new))
    meter.measure("token delete", (request("ACL.TokenDelete", {"TokenID": accessor_id(number)}) for number in new))
    secrets = map(secret_id, _sample(600, datacenter.nodes))
    meter.measure("first call of a token", (request("Health.NodeChecks", {"Node": "none"}, token) for token in secrets))
    meter.measure("write service-intentions", (datacenter.intentions(n, "1") for n in _sample(90, datacenter.names)))
    meter.measure("write service-defaults", (defaults(number, "1") for number in _sample(30, datacenter.names)))


def _subscribed(meter: Meter, datacenter: Datacenter) -> None:
    """One service is on every node, and has a subscriber."""

    def register(node: int, status: str) -> bytes:
        service = {"Service": "exporter", "Port": 9100}
        check = {"CheckID": "exporter", "ServiceID": "exporter", "Status": status}
        return request(
            "Catalog.Register", {"Node": node_name(node), "SkipNodeUpdate": True, "Service": service, "Check": check}
        )

    def deregister(node: int) -> bytes:
        return request("Catalog.Deregister", {"Node": node_name(node), "ServiceID": "exporter"})

    server, nodes = meter.server, _sample(150, datacenter.nodes)
    flood(server.addr, (register(node, "passing") for node in range(datacenter.nodes)), 64)
    received = subscribe(server.addr, "exporter")
    wait_for("the subscription's snapshot", lambda: received[0] > 50 * datacenter.nodes)
    server.settle()
    meter.measure("flap in a service on all nodes, subscribed", (register(node, "warning") for node in nodes), conns=1)
    meter.measure("leave that service, subscribed", map(deregister, nodes), conns=1)


def _blocking(meter: Meter, datacenter: Datacenter) -> None:
    """One blocking query is open for each service name, and a write changes the result of none."""
    server = meter.server

    def write() -> None:
        sources = [{"Name": uuid.uuid4().hex, "Action": "allow"}]
        server.call("ConfigEntry.Apply", entry({"Kind": "service-intentions", "Name": "other", "Sources": sources}))
        server.settle()

    for name, method, args in _BLOCKING_QUERIES:
        blocking = {"MinQueryIndex": server.last_index(), "MaxQueryTime": 600 * S}
        with contextlib.ExitStack() as stack:
            for number in range(datacenter.names):
                stack.enter_context(server.conn()).send(method, args(number) | blocking)
            server.settle()
            cost = statistics.median(meter.time_us(write) for _ in range(3))
        # The time until the server is idle again is long, so the estimate of its idle CPU time weighs more.
        meter.record(Row(f"write intention, parked: {name}", noise=2000), cost)


def _gateways(meter: Meter, datacenter: Datacenter) -> None:
    server, listener = meter.server, {"Port": 80, "Protocol": "http", "Services": [{"Name": "*"}]}
    server.call("ConfigEntry.Apply", entry({"Kind": "ingress-gateway", "Name": "in", "Listeners": [listener]}))
    server.call("ConfigEntry.Apply", entry({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": "*"}]}))
    server.settle()
    _new_nodes(meter, datacenter, 30, ", gateways with *")


def _snapshot_and_restart(meter: Meter) -> None:
    server = meter.server
    meter.record(Row("snapshot save", linear=True), meter.time_us(server.save))
    meter.record(Row("peak memory, MB", linear=True), server.mb("VmHWM"))
    meter.record(Row("data directory, MB", linear=True), server.disk_mb())
    server.stop()
    server.start().ready(600)
    read = {"Node": node_name(0), "RequireConsistent": True}
    wait_for("the data after a restart", lambda: server.call("Health.NodeChecks", read)["HealthChecks"], 600)
    meter.record(Row("restart", linear=True), server.cpu() * 1e6)
    meter.record(Row("memory after restart, MB", linear=True), server.mb())
