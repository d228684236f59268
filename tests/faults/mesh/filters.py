"""Requests pass real Envoys with JWT providers in their intentions, and with the extensions of their services.

The extensions are Lua, external authorization by a mock that allows, denies and goes down, and property override.
"""

from email.message import Message
from http.server import ThreadingHTTPServer

from faults.lab import Json, free_ports, until, work_dir
from faults.mesh import filters_jwt
from faults.mesh.filters_lab import Mesh, Reply, mock
from faults.mesh.lab import get, start_server
from faults.options import Options

INBOUND_SCRIPT = """
function envoy_on_request(handle)
  if handle:headers():get(":path") == "/teapot" then
    handle:respond({[":status"] = "418"}, "from Lua")
  end
  handle:headers():add("x-inbound", "%s")
end
"""
OUTBOUND_SCRIPT = 'function envoy_on_request(handle) handle:headers():add("x-outbound", "web") end'
FAILURES = 2
"""Responses with status 500 after which an instance is ejected. Envoy's default is 5."""
DRAIN_SECONDS = 90
"""Envoy closes a connection with outdated filters at random, and the sooner the more requests it carries."""
EMPTY_PLUGIN = (
    bytes.fromhex("0061736d01000000 0109 02 600000 60017f017f 0303 02 0001 0503 01 0001 072d 03")
    + b"\x17proxy_abi_version_0_2_1\0\0\x06malloc\0\1\x06memory\2\0"
    + bytes.fromhex("0a09 02 02000b 040041010b")
)
"""A Wasm module that exports only what Envoy demands of a plugin."""


def main(options: Options) -> int:
    mesh = Mesh(start_server(options.binary))
    filters_jwt.set_up(mesh)
    set_up_scripts(mesh)
    set_up_others(mesh)
    mesh.extend("web", script("outbound", OUTBOUND_SCRIPT), set_up_overrides(mesh))
    authorizer = set_up_authorization(mesh)
    mesh.start_caller()

    filters_jwt.check(mesh)
    check_authorization(mesh, authorizer)
    check_overrides(mesh)
    check_scripts(mesh)
    check_others(mesh)
    for name, envoy in mesh.envoys.items():
        mesh.checks.check(
            envoy.is_content(), f"the Envoy of {name} has rejected no update, and met no deprecated field"
        )
    return mesh.checks.exit_code()


def extension(name: str, required: bool = True, **arguments: Json) -> Json:
    return {"Name": f"builtin/{name}", "Required": required, "Arguments": {"ProxyType": "connect-proxy", **arguments}}


def script(direction: str, text: str) -> Json:
    return extension("lua", Listener=direction, Script=text)


def patch(kind: str, direction: str, path: str, value: Json, *services: str) -> Json:
    selected = {"ResourceType": kind, "TrafficDirection": direction, "Services": [{"Name": it} for it in services]}
    return {"ResourceFilter": selected, "Op": "add", "Path": path, "Value": value}


def set_up_scripts(mesh: Mesh) -> None:
    mesh.extend("scripted", script("inbound", INBOUND_SCRIPT % "first"))
    mesh.add("scripted")


def check_scripts(mesh: Mesh) -> None:
    def seen(service: str) -> tuple[str | None, str | None]:
        headers = mesh.call(service).seen
        return headers.get("x-outbound"), headers.get("x-inbound")

    check = mesh.checks.check
    check(seen("scripted") == ("web", "first"), "the caller's and the service's Lua scripts add their headers")
    check(seen("optional") == ("web", None), "another service gets only the header of the caller's script")
    check(mesh.call("scripted", "/teapot") == Reply(418, "from Lua"), "a Lua script responds instead of the service")
    mesh.extend("scripted", script("inbound", INBOUND_SCRIPT % "second"))
    check(until(lambda: seen("scripted") == ("web", "second"), DRAIN_SECONDS), "a changed script takes effect")
    mesh.extend("scripted")
    check(until(lambda: seen("scripted") == ("web", None), DRAIN_SECONDS), "a removed script has no more effect")


def set_up_overrides(mesh: Mesh) -> Json:
    """Returns the extension for web."""
    for service in ("ejected", "kept"):
        mesh.add(service, mock(lambda path, _: (500 if path == "/fail" else 200, {}, "")).server_port)
    inbound = patch("listener", "inbound", "/stat_prefix", "patched")
    mesh.extend("kept", extension("property-override", Patches=[inbound]))
    outliers = {"consecutive_5xx": FAILURES, "max_ejection_percent": 100}
    patches = [
        patch("cluster", "outbound", "/outlier_detection", outliers, "ejected"),
        patch("cluster", "outbound", "/outlier_detection/base_ejection_time/seconds", 300, "ejected"),
    ]
    return extension("property-override", Patches=patches)


def check_overrides(mesh: Mesh) -> None:
    for service in ("ejected", "kept"):
        for _ in range(FAILURES):
            mesh.call(service, "/fail")
    mesh.expect(503, mesh.call("ejected"), f"an override ejects the instance of an upstream after {FAILURES} failures")
    mesh.expect(200, mesh.call("kept"), "an upstream that the override does not select keeps its instance")
    connections = mesh.envoys["kept"].count("listener.patched.downstream_cx_total")
    mesh.checks.check(connections > 0, "an override renames the counters of the public listener")


def authorize(path: str, headers: Message) -> tuple[int, dict[str, str], str]:
    if headers["x-user"] != "ada":
        return 401, {}, "unknown user"
    told = f"{path} {headers['x-added']} {headers['x-private']}"
    return 200, {"x-authorized": told, "x-internal": "1"}, ""


def set_up_authorization(mesh: Mesh) -> ThreadingHTTPServer:
    authorizer = mock(authorize)

    def calling(target: Json, required: bool = True, **config: Json) -> Json:
        service = {
            "Target": target,
            "PathPrefix": "/check",
            "AuthorizationRequest": {
                "AllowedHeaders": [{"Exact": "x-user"}],
                "HeadersToAdd": [{"Key": "x-added", "Value": "added"}],
            },
            "AuthorizationResponse": {"AllowedUpstreamHeaders": [{"Prefix": "x-auth"}]},
        }
        return extension("ext-authz", required, Config={"HttpService": service, **config})

    port = authorizer.server_port
    mesh.extend("required", calling({"URI": f"127.0.0.1:{port}", "Timeout": "8s"}, StatusOnError=503))
    mesh.extend("optional", calling({"URI": f"localhost:{port}", "Timeout": "8s"}, required=False))
    mesh.extend("by-upstream", calling({"Service": {"Name": "authorizer"}, "Timeout": "8s"}))
    mesh.add("required")
    mesh.add("optional")
    mesh.add("authorizer", port, Sources=[{"Name": name, "Action": "allow"} for name in ("web", "by-upstream")])
    mesh.add("by-upstream", upstream="authorizer")
    return authorizer


def check_authorization(mesh: Mesh, authorizer: ThreadingHTTPServer) -> None:
    known = {"x-user": "ada", "x-private": "1"}
    for service in ("required", "optional", "by-upstream"):
        reply = mesh.call(service, "/orders", known)
        mesh.expect(200, reply, f"{service}: the authorizer allows a request")
        is_filtered = reply.seen.get("x-authorized") == "/check/orders added None" and "x-internal" not in reply.seen
        mesh.checks.check(is_filtered, f"{service}: only the configured headers reach the authorizer and the service")
        is_denied = mesh.call(service, "/orders", {"x-user": "eve"}) == Reply(401, "unknown user")
        mesh.checks.check(is_denied, f"{service}: the caller gets the authorizer's denial")
    authorizer.shutdown()
    authorizer.server_close()
    mesh.expect(503, mesh.call("required", "/orders", known), "required: the authorizer is down, with StatusOnError")
    mesh.expect(403, mesh.call("by-upstream", "/orders", known), "by-upstream: the authorizer is down")
    mesh.expect(200, mesh.call("optional", "/orders"), "optional: the authorizer is down")


def set_up_others(mesh: Mesh) -> None:
    """Extensions that Envoy only has to accept. None of them is required, and their targets do not listen."""
    plugin = work_dir() / "empty.wasm"
    plugin.write_bytes(EMPTY_PLUGIN)
    closed = {"Target": {"URI": f"127.0.0.1:{free_ports(1)[0]}"}}
    machine = {"VmConfig": {"Code": {"Local": {"Filename": str(plugin)}}}}
    retries = {"NumRetries": 1}
    mesh.extend(
        "others",
        extension("ext-authz", False, Config={"HttpService": closed}),
        extension("otel-access-logging", False, Config={"GrpcService": closed, "RetryPolicy": retries}),
        extension("wasm", False, Protocol="http", ListenerType="inbound", PluginConfig=machine),
    )
    mesh.add("others")


def check_others(mesh: Mesh) -> None:
    mesh.expect(200, mesh.call("others"), "optional extensions with their defaults let a request pass")
    listeners = get(mesh.envoys["others"].admin, "/config_dump?resource=dynamic_listeners")[1]
    names = ("filters.http.ext_authz", "access_loggers.open_telemetry", "filters.http.wasm")
    mesh.checks.check(all(name in listeners for name in names), "Envoy has an authorizer, a logger and a Wasm plugin")
    dials = until(lambda: mesh.envoys["others"].count("cluster.local_access_log.upstream_cx_total"), 60, 0.5)
    mesh.checks.check(dials, "the logger dials its collector")
