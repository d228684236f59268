"""The service mesh: config entries, intentions, gateways, certificates and federation."""

from faults.costly.case import Case, Route
from faults.costly.cases.shapes import LONG, NAME, SKIPPED, filtered, read
from faults.costly.contents import EVERYWHERE
from faults.costly.datacenter import Datacenter
from faults.costly.payloads import Many, N, Packed, Pairs, Template, caller_token

_SERVICE = {"ServiceName": EVERYWHERE}
_LONG_SERVICE = {"ServiceName": LONG}


def _entry(request: str, kind: str, method: str = "ConfigEntry.Apply", **fields: Template) -> Case:
    entry = {"Kind": kind, "Name": NAME, **fields}
    return Case(method, request, Packed((kind, {"Datacenter": "dc1", "Token": caller_token, "Entry": entry})))


def _match(by: str, entries: Template) -> dict[str, Template]:
    return {"Match": {"Type": by, "Entries": entries}}


def _intention(request: str, **fields: Template) -> Case:
    intention = {"SourceName": NAME, "DestinationName": NAME, **fields}
    return Case("Intention.Apply", request, {"Op": "upsert", "Intention": intention})


def _federation_state(request: str, gateways: Many) -> Case:
    state = {"Datacenter": "dc2", "MeshGateways": gateways}
    return Case("FederationState.Apply", request, {"Op": "upsert", "State": state})


READS = [
    read("Catalog.GatewayServices", "gateway for all services", {"ServiceName": "in"}, reply="svc-"),
    read("Catalog.VirtualIPForService", "long name", _LONG_SERVICE),
    read("ConfigEntry.Get", "long name", {"Kind": "service-defaults", "Name": LONG}),
    *filtered("ConfigEntry.List", "Name", {"Kind": "service-defaults"}, "svc-"),
    read("ConfigEntry.ListAll", "kinds", {"Kinds": Many("service-intentions")}, reply="svc-"),
    read(
        "ConfigEntry.ResolveServiceConfig",
        "upstreams",
        {"Name": "svc-0", "UpstreamServiceNames": Many({"ServiceName": {"Name": N}})},
        reply="protocol",
    ),
    read("DiscoveryChain.Get", "long name", {"Name": LONG}),
    read("DiscoveryChain.Get", "long datacenter", {"Name": "svc-0", "EvaluateInDatacenter": LONG}),
    read("Intention.Get", "long ID", {"IntentionID": LONG}, error="UUID|not found"),
    *filtered("Intention.List", "SourceName", {}, "svc-"),
    read("Intention.Match", "names", _match("source", Many({"Name": EVERYWHERE}, 1 << 14)), reply="svc-"),
    read(
        "Intention.Check",
        "long name",
        {"Check": {"SourceName": LONG, "DestinationName": "svc-0", "SourceType": "consul"}},
    ),
    read("Internal.ServiceTopology", "service that calls all others", _SERVICE, reply="Downstream"),
    read("Internal.ServiceTopology", "long name", _LONG_SERVICE),
    read("Internal.IntentionUpstreams", "service that calls all others", _SERVICE, reply="svc-"),
    read("Internal.IntentionUpstreams", "long name", _LONG_SERVICE),
    read("Internal.IntentionUpstreamsDestination", "long name", _LONG_SERVICE),
    read("Internal.GatewayServiceDump", "gateway for all services", {"ServiceName": "out"}, reply="node-"),
    read(
        "Internal.GatewayIntentions", "gateway for all services", _match("destination", [{"Name": "out"}]), reply="svc-"
    ),
    read("Internal.ServiceGateways", "long name", {**_LONG_SERVICE, "ServiceKind": "terminating-gateway"}),
    read("Internal.ExportedPeeredServices", "all services", {}, reply="svc-"),
    read("Internal.ExportedServicesForPeer", "all services", {"PeerName": "peer"}, reply="svc-"),
    read("Internal.PeeredUpstreams", "unknown field", SKIPPED),
    read("ConnectCA.Roots", "node metadata filters", {"NodeMetaFilters": Pairs()}, reply="Roots"),
    read("ConnectCA.ConfigurationGet", "node metadata filters", {"NodeMetaFilters": Pairs()}, reply="consul"),
    read("FederationState.Get", "long name", {"Datacenter": LONG, "TargetDatacenter": "dc1"}),
    read("FederationState.List", "unknown field", SKIPPED),
    read("FederationState.ListMeshGateways", "unknown field", SKIPPED),
]

WRITES = [
    Case("ConnectCA.Sign", "DNS names", {"CSR": Datacenter.csr}, reply="CERTIFICATE"),
    Case("ConnectCA.SignIntermediate", "DNS names", {"CSR": lambda dc: dc.csr(path="")}, reply="CERTIFICATE"),
    Case("AutoEncrypt.Sign", "DNS names", {"CSR": Datacenter.csr}, reply="CERTIFICATE", route=Route.INSECURE_RPC),
    Case(
        "Internal.AssignManualServiceVIPs",
        "addresses",
        {"Service": "svc-0", "ManualVIPs": Many("127.4.0.1")},
        "more than 8",
    ),
    Case("Internal.AssignManualServiceVIPs", "long name", {"Service": LONG, "ManualVIPs": ["127.4.0.1"]}),
    _intention("permissions", Permissions=Many({"Action": "allow", "HTTP": {"PathRegex": f"/[a-z]+{N}"}})),
    _entry("sources", "service-intentions", "ConfigEntry.Delete", Sources=Many({"Name": N, "Action": "allow"})),
    _entry("sources", "service-intentions", Sources=Many({"Name": N, "Action": "allow"})),
    _entry("upstreams", "service-defaults", UpstreamConfig={"Overrides": Many({"Name": N})}),
    _entry("subsets with filters", "service-resolver", Subsets=Pairs({"Filter": 'Service.ID matches "[a-z]+"'})),
    _entry("failover targets", "service-resolver", Failover={"*": {"Targets": Many({"Service": N})}}),
    _entry(
        "routes", "service-router", Routes=Many({"Match": {"HTTP": {"PathRegex": N}}, "Destination": {"Service": N}})
    ),
    _entry("services", "terminating-gateway", Services=Many({"Name": N})),
    _entry("services", "ingress-gateway", Listeners=[{"Port": 80, "Protocol": "http", "Services": Many({"Name": N})}]),
    _entry("rules", "http-route", Rules=Many({"Services": [{"Name": N}]})),
    _federation_state("gateways", Many({"Node": {}, "Service": {}})),
    _federation_state("empty checks", Many({"Checks": [{}] * 1000})),
    Case(
        "ConnectCA.ConfigurationSet",
        "provider configuration",
        {"Config": {"Provider": "consul", "Config": {"LeafCertTTL": "72h", "Unknown": Many({"a": 0})}}},
    ),
]
