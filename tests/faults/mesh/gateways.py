"""An API gateway on a client agent applies the fields of Consul 1.22 to 2.1, and a terminating gateway demands mTLS."""

import contextlib
import json
import socket
import ssl
from collections.abc import Callable
from http.client import HTTPConnection, HTTPException
from typing import NamedTuple

from faults.lab.checks import Checks, until
from faults.lab.dns import resolve
from faults.lab.msgpack import Json
from faults.lab.processes import free_ports, work_dir
from faults.lab.rpc import ROOT, Refused
from faults.lab.servers import ACL
from faults.mesh import gateways_http2 as http2
from faults.mesh.lab import Envoy, allow, application, get, mesh_host, sidecar, start_server
from faults.options import Options
from faults.switching.host import Host

_NAME = "shop.api-gateway.consul"


class _Response(NamedTuple):
    status: int
    body: str
    server: str | None
    certificate: bytes | None


def main(options: Options) -> int:
    checks = Checks()
    server = start_server(options.binary)
    acl = {**ACL, "tokens": {"default": ROOT}}
    client = mesh_host(
        options.binary, "c1", server=False, acl=acl, retry_join=[f"127.0.0.1:{server.ports['serf_lan']}"]
    )
    client.ports["dns"] = free_ports(1)[0]
    client.start().serves()
    envoys = _api_gateway(checks, client) + _terminating_gateway(checks, server)
    checks.check(all(envoy.is_content() for envoy in envoys), "no Envoy rejected an update or met a deprecated field")
    return checks.exit_code()


def _soon(checks: Checks, condition: Callable[[], object], text: str) -> None:
    checks.check(until(condition, 40, 0.2), text)


def _request(port: int, name: str, tls: ssl.SSLContext, headers: dict[str, str] | None = None) -> _Response:
    """Makes a request over TLS to a loopback port, with `name` as SNI and host."""
    try:
        with contextlib.closing(HTTPConnection(name)) as conn:
            conn.sock = tls.wrap_socket(socket.create_connection(("127.0.0.1", port), 10), server_hostname=name)
            certificate = conn.sock.getpeercert(binary_form=True)
            conn.request("GET", "/", headers=headers or {})
            response = conn.getresponse()
            return _Response(response.status, response.read().decode(), response.getheader("server"), certificate)
    except HTTPException as error:
        raise Refused(repr(error)) from error


def _trusting(host: Host, checks_name: bool) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=host.api("GET", "connect/ca/roots")["Roots"][0]["RootCert"])
    tls.check_hostname = checks_name
    return tls


def _leaf(host: Host, service: str) -> tuple[str, str]:
    leaf = host.api("GET", f"agent/connect/ca/leaf/{service}")
    return leaf["CertPEM"], leaf["PrivateKeyPEM"]


def _gateway(host: Host, kind: str, name: str, **config: Json) -> tuple[Envoy, int]:
    """Registers a gateway and starts its Envoy. Returns it with the registered port."""
    port = free_ports(1)[0]
    service = {"Kind": f"{kind}-gateway", "Name": name, "Address": "127.0.0.1", "Port": port}
    host.api("PUT", "agent/service/register", {**service, "Proxy": {"Config": config}})
    return Envoy(host, "-gateway", kind, "-service", name, "-proxy-id", name), port


def _route(host: Host, kind: str, name: str, listener: str, **fields: Json) -> None:
    parents = [{"Name": "edge", "SectionName": listener}]
    host.api("PUT", "config", {"Kind": f"{kind}-route", "Name": name, "Parents": parents, **fields})


def _sds_cluster(port: int) -> str:
    address = {"address": {"socket_address": {"address": "127.0.0.1", "port_value": port}}}
    assignment = {"cluster_name": "sds", "endpoints": [{"lb_endpoints": [{"endpoint": address}]}]}
    options = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions"
    http = {"@type": f"type.googleapis.com/{options}", "explicit_http_config": {"http2_protocol_options": {}}}
    cluster = {"name": "sds", "load_assignment": assignment, "typed_extension_protocol_options": {options: http}}
    return json.dumps(cluster)


def _write_entries(host: Host, leaf_port: int, sds_port: int, grpc_port: int, tcp_port: int) -> None:
    for name, protocol in {"shop": "http", "beta": "http", "stream": "grpc", "raw": "tcp"}.items():
        host.api("PUT", "config", {"Kind": "service-defaults", "Name": name, "Protocol": protocol})
        allow(host, "edge", name)
    curves = {"TLSMinVersion": "TLSv1_3", "TLSMaxVersion": "TLSv1_3", "ECDHCurves": ["X25519MLKEM768"]}
    host.api("PUT", "config", {"Kind": "mesh", "TLS": {"Incoming": curves, "Outgoing": curves}})
    host.api("PUT", "config", {"Kind": "proxy-defaults", "Config": {"envoy_server_header_name": "front"}})
    sds = {"SDS": {"ClusterName": "sds", "CertResource": "of-listener"}}
    listeners = [
        {"Name": "leaf", "Port": leaf_port, "Protocol": "http", "MaxRequestHeadersKB": 2},
        {"Name": "sds", "Port": sds_port, "Protocol": "http", "TLS": sds},
        {"Name": "tcp", "Port": tcp_port, "Protocol": "tcp", "TLS": sds},
        {"Name": "grpc", "Port": grpc_port, "Protocol": "grpc"},
    ]
    check = {"Consecutive5xx": 9, "ConsecutiveGatewayFailure": 2, "EnforcingConsecutiveGatewayFailure": 100}
    defaults = {"MaxConnections": 70, "PassiveHealthCheck": check}
    host.api("PUT", "config", {"Kind": "api-gateway", "Name": "edge", "Defaults": defaults, "Listeners": listeners})
    without_header = [{"Headers": [{"Name": "x-beta", "Match": "present", "Invert": True}]}]
    rules = [
        {"Matches": without_header, "Services": [{"Name": "shop"}]},
        {"Services": [{"Name": "beta", "Limits": {"MaxConnections": 7}}]},
    ]
    _route(host, "http", "shop", "leaf", Rules=rules)
    own = {"TLS": {"SDS": {"CertResource": "of-route"}}}
    _route(host, "http", "any", "sds", Rules=[{"Services": [{"Name": "shop"}]}])
    _route(host, "http", "own", "sds", Hostnames=["beta.test"], Rules=[{"Services": [{"Name": "beta", **own}]}])
    _route(host, "http", "stream", "grpc", Rules=[{"Services": [{"Name": "stream"}]}])
    _route(host, "tcp", "raw", "tcp", Services=[{"Name": "raw", **own}])


def _api_gateway(checks: Checks, host: Host) -> list[Envoy]:
    leaf_port, sds_port, grpc_port, tcp_port = free_ports(4)
    _write_entries(host, leaf_port, sds_port, grpc_port, tcp_port)
    secrets = {name: _leaf(host, name) for name in ("of-listener", "of-route")}
    edge, _ = _gateway(host, "api", "edge", envoy_extra_static_clusters_json=_sds_cluster(http2.sds_server(secrets)))
    envoys = [sidecar(host, name, application(name)) for name in ("shop", "beta", "raw")]
    envoys += [sidecar(host, "stream", http2.application(b"over HTTP/2")), edge]
    for envoy in envoys:
        envoy.ready()

    _soon(checks, lambda: http2.get(grpc_port) == b"over HTTP/2", "a grpc listener speaks HTTP/2 on both sides")
    any_name = _trusting(host, checks_name=False)
    for port, name, secret, service in [
        (sds_port, "other.test", "of-listener", "shop"),
        (sds_port, "beta.test", "of-route", "beta"),
        (tcp_port, "other.test", "of-route", "raw"),
    ]:

        def is_served(port: int = port, name: str = name, secret: str = secret, service: str = service) -> bool:
            response = _request(port, name, any_name)
            return service in response.body and response.certificate == ssl.PEM_cert_to_DER_cert(secrets[secret][0])

        _soon(checks, is_served, f"{service} is served with the SDS certificate {secret}")

    _soon(checks, lambda: '"shop"' in get(leaf_port)[1], "Invert: a request without the header matches")
    _soon(checks, lambda: '"beta"' in get(leaf_port, headers={"x-beta": "1"})[1], "Invert: one with it does not")
    checks.check(get(leaf_port, headers={"x-large": "x" * 3000})[0] == 431, "MaxRequestHeadersKB refuses a request")
    checks.check(edge.count("ssl.curves.X25519MLKEM768") > 0, "the mesh uses the key exchange of ECDHCurves")
    _limits(checks, edge)

    entry = host.api("GET", "config/api-gateway/edge")
    host.api("PUT", "config", {**entry, "TLS": {"Enabled": True}})
    strict = _trusting(host, checks_name=True)
    _soon(checks, lambda: _request(leaf_port, _NAME, strict).status == 200, f"TLS.Enabled serves a leaf for {_NAME}")
    checks.check(_request(leaf_port, _NAME, strict).server == "front", "envoy_server_header_name names the server")
    config = {"envoy_server_header_name": "front", "envoy_suppress_envoy_headers": True}
    host.api("PUT", "config", {"Kind": "proxy-defaults", "Config": config})

    def has_no_server() -> bool:
        response = _request(leaf_port, _NAME, strict)
        return response.status == 200 and response.server is None

    _soon(checks, has_no_server, "envoy_suppress_envoy_headers removes the header, and wins")

    def resolves(name: str) -> bool:
        with contextlib.suppress(Refused):
            resolve(("127.0.0.1", host.ports["dns"]), name, 10)
            return True
        return False

    checks.check(resolves(_NAME) and not resolves("other.api-gateway.consul"), "DNS knows the routed services only")
    return envoys


def _limits(checks: Checks, edge: Envoy) -> None:
    dump = json.loads(get(edge.admin, "/config_dump?resource=dynamic_active_clusters")[1])
    clusters = {one["cluster"]["name"].split(".")[0]: one["cluster"] for one in dump["configs"]}
    limits = [clusters[name]["circuit_breakers"]["thresholds"][0]["max_connections"] for name in ("shop", "beta")]
    checks.check(limits == [70, 7], "a service's Limits replace the gateway's Defaults")
    expected = {"consecutive_5xx": 9, "consecutive_gateway_failure": 2, "enforcing_consecutive_gateway_failure": 100}
    checks.check(clusters["beta"]["outlier_detection"] == expected, "the passive health check is inherited")


def _terminating_gateway(checks: Checks, host: Host) -> list[Envoy]:
    legacy = {"Service": "legacy", "Port": application("legacy")}
    host.api("PUT", "catalog/register", {"Node": "outside", "Address": "127.0.0.1", "Service": legacy})
    host.api("PUT", "config", {"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "legacy"}]})
    allow(host, "web", "legacy")
    local = free_ports(1)[0]
    gateway, port = _gateway(host, "terminating", "exit")
    envoys = [gateway, sidecar(host, "web", application("web"), {"legacy": local})]
    _soon(checks, lambda: '"legacy"' in get(local)[1], "the terminating gateway serves a client of the mesh")

    # The listener takes only the post-quantum key exchange, which this client may lack.
    host.api("DELETE", "config/mesh/mesh")
    sni = f"legacy.default.{host.conf['datacenter']}.internal.{host.api('GET', 'connect/ca/roots')['TrustDomain']}"
    with_leaf, pair = _trusting(host, checks_name=False), work_dir() / "web.pem"
    pair.write_text("\n".join(_leaf(host, "web")))
    with_leaf.load_cert_chain(pair)
    _soon(checks, lambda: _request(port, sni, with_leaf).status == 200, "it serves a direct client with a leaf")
    try:
        outcome = f"status {_request(port, sni, _trusting(host, checks_name=False)).status}"
    except OSError, Refused:
        outcome = "refused"
    checks.check(outcome == "refused", f"it refuses the same client without a certificate: {outcome}")
    _soon(checks, lambda: gateway.count("ssl.fail_verify_no_cert") > 0, "Envoy counts the missing certificate")
    return envoys
