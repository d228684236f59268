"""Traffic through transparent proxies, whose hosts have the rules of `connect redirect-traffic`.

The server, a terminating gateway and the outside destinations are in the namespace that routes. `web` and `db` have a
namespace each, and their proxies are registered in the catalog. `nft` runs only in those two namespaces.
"""

import json
import socket
import subprocess
import sys
import threading

from faults.lab import network
from faults.lab.checks import Checks, until, wait_for
from faults.lab.msgpack import Json
from faults.lab.network import ROUTER, SUBNET, Network
from faults.lab.processes import environment, free_ports, run, spawn, work_dir
from faults.mesh.lab import Envoy, allow, application, mesh_host, variables
from faults.options import Options
from faults.switching.host import Host

_PROXY_UID = 1234
_AS_PROXY = ["setpriv", f"--reuid={_PROXY_UID}", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
"""Runs a command as the proxy's user, who may still read a binary in a private directory."""
_GATED, _OPEN = f"{SUBNET}.100", f"{SUBNET}.101"
"""Addresses outside the mesh: a destination of the terminating gateway, and one that the mesh does not know."""
_PREFIX_V6 = "fd00:18::"
_OPEN_V6 = f"{_PREFIX_V6}101"
_APP_PORT, _PUBLIC_PORT, _ADMIN_PORT = 8080, 20000, 19000
"""Ports in the namespaces of the hosts, where nothing else listens."""

_GET = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 3) as conn:
    conn.sendall(b"GET %s HTTP/1.1\\r\\nHost: %s\\r\\nConnection: close\\r\\n\\r\\n" % (sys.argv[3].encode(), b"host"))
    print(conn.makefile(errors="replace").read())
"""


def _get(host: network.Host, address: str, port: int, path: str = "/") -> str:
    """The response to a request from a host; empty if there is none."""
    command = [*host.enter, sys.executable, "-IS", "-c", _GET, address, str(port), path]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


class _Machine:
    """A host with one service, whose sidecar is a transparent proxy."""

    def __init__(self, server: Host, host: network.Host, name: str, **proxy: Json) -> None:
        self.server, self.host, self.name = server, host, name
        self.env = {key: value.replace("127.0.0.1", ROUTER) for key, value in variables(server).items()}
        self.register(**proxy)
        flags = ["-node-name", name, "-proxy-id", f"{name}-proxy", f"-admin-bind=127.0.0.1:{_ADMIN_PORT}"]
        own = ["--", "--concurrency", "1", "-l", "warn"]
        command = [*host.enter, *_AS_PROXY, server.binary, "connect", "envoy", *flags, *own]
        with (work_dir() / f"envoy-{name}.log").open("wb") as log:
            spawn(command, stdout=log, stderr=log, env=self.env)

    def register(self, **proxy: Json) -> None:
        own = {"DestinationServiceName": self.name, "LocalServicePort": _APP_PORT, "Mode": "transparent", **proxy}
        sidecar = {"Service": f"{self.name}-proxy", "Kind": "connect-proxy", "Port": _PUBLIC_PORT, "Proxy": own}
        for service in ({"Service": self.name, "Port": _APP_PORT}, sidecar):
            self.server.api("PUT", "catalog/register", {"Node": self.name, "Address": self.host.ip, "Service": service})

    def command(self, *words: str, from_outside: bool = False) -> subprocess.CompletedProcess[str]:
        command = [*([] if from_outside else self.host.enter), str(self.server.binary), *words]
        return subprocess.run(command, capture_output=True, text=True, env=environment(self.env), check=False)

    def redirect(self, *flags: str, by_netns: bool = False) -> None:
        """Loads the rules, from inside the host's namespace or with -netns."""
        words = ["connect", "redirect-traffic", "-node-name", self.name, "-proxy-id", f"{self.name}-proxy"]
        words += ["-proxy-uid", str(_PROXY_UID), "-exclude-outbound-port", str(self.server.ports["http"]), *flags]
        if by_netns:
            words += ["-netns", self.host.enter[1].removeprefix("--net=")]
        done = self.command(*words, from_outside=by_netns)
        print(done.stderr, end="", file=sys.stderr)
        done.check_returncode()

    def rules(self) -> str:
        return run(*self.host.enter, "nft", "list", "ruleset")

    def count(self, start: str, ending: str) -> int:
        """The sum of Envoy's counters with this start and ending."""
        lines = _get(self.host, "127.0.0.1", _ADMIN_PORT, "/stats?usedonly").splitlines()
        stats = (line.partition(": ") for line in lines)
        return sum(int(value) for name, _, value in stats if name.startswith(start) and name.endswith(ending))

    def is_ready(self) -> bool:
        return "LIVE" in _get(self.host, "127.0.0.1", _ADMIN_PORT, "/ready")


class _Trial:
    """Requests from `web`."""

    def __init__(self, web: _Machine) -> None:
        self.web, self.checks = web, Checks()

    def reaches(self, what: str, address: str, port: int, cluster: str) -> None:
        """Checks that a request succeeds, and passes this cluster of the caller's Envoy."""

        def attempt() -> bool:
            before = self.web.count(f"cluster.{cluster}", ".upstream_cx_total")
            is_served = "200 OK" in _get(self.web.host, address, port)
            return is_served and self.web.count(f"cluster.{cluster}", ".upstream_cx_total") > before

        self.checks.check(until(attempt, 60, 0.3), f"reached {what}")

    def is_denied(self, what: str, address: str, port: int) -> None:
        def attempt() -> bool:
            return not any("200 OK" in _get(self.web.host, address, port) for _ in range(2))

        self.checks.check(until(attempt, 60, 0.3), f"denied {what}")


def _deny(server: Host, destination: str) -> None:
    path = f"connect/intentions/exact?source=web&destination={destination}"
    server.api("PUT", path, {"SourceType": "consul", "Action": "deny"})


def _serve_ipv6() -> int:
    listener = socket.create_server((_OPEN_V6, 0), family=socket.AF_INET6)

    def serve() -> None:
        while True:
            with listener.accept()[0] as conn:
                conn.recv(1 << 16)
                conn.sendall(b"HTTP/1.1 200 OK\r\n\r\n")

    threading.Thread(target=serve, daemon=True).start()
    return int(listener.getsockname()[1])


def _add_addresses(web: network.Host, db: network.Host) -> None:
    for address in (_GATED, _OPEN):
        run("ip", "address", "add", f"{address}/32", "dev", "lo")
    for host in (web, db):
        run(*host.enter, "ip", "route", "add", "default", "via", ROUTER)
    run("ip", "address", "add", f"{_OPEN_V6}/64", "dev", web.link, "nodad")
    run(*web.enter, "ip", "address", "add", f"{_PREFIX_V6}10/64", "dev", "eth0", "nodad")


def _resolving(host: network.Host) -> network.Host:
    """Gives the commands of a host a resolv.conf that names the server, in a mount namespace of their own."""
    settings = work_dir() / "resolv.conf"
    settings.write_text(f"nameserver {ROUTER}\n")
    script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    host.enter = [*host.enter, "unshare", "--mount", "sh", "-c", script, str(settings)]
    return host


def _gateway(server: Host, port: int) -> Envoy:
    destination = {"Addresses": [_GATED], "Port": port}
    server.api("PUT", "config", {"Kind": "service-defaults", "Name": "gated", "Destination": destination})
    server.api("PUT", "config", {"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": "gated"}]})
    service = {"Name": "exit", "Kind": "terminating-gateway", "Address": ROUTER, "Port": free_ports(1)[0]}
    server.api("PUT", "agent/service/register", service)
    return Envoy(server, "-gateway", "terminating", "-proxy-id", "exit")


def _mesh(trial: _Trial, server: Host, db: _Machine) -> None:
    web, check = trial.web, trial.checks.check
    virtual_ip = server.api("GET", "discovery-chain/db")["Chain"]["AutoVirtualIPs"][0]
    ways = {
        "db by its virtual IP": (virtual_ip, 80, "db."),
        "db by DNS": ("db.virtual.consul", 80, "db."),
        "db, dialled directly": (db.host.ip, _APP_PORT, "passthrough~db."),
    }

    def cause(*flags: str) -> Json:
        report = json.loads(web.command("troubleshoot", "proxy", "--json", *flags).stdout)
        return report["problem"]["cause"] if report["problem"] else report["verdict"]

    for what, (address, port, cluster) in ways.items():
        trial.reaches(what, address, port, cluster)
    names = [("-upstream", "db"), ("-upstream-ip", virtual_ip)]
    found = [cause(*flags) for flags in [*names, ("-upstream-ip", db.host.ip)]]
    check(set(found) == {"no-problem"}, f"troubleshoot finds no problem on these ways: {found}")
    check(virtual_ip in web.command("troubleshoot", "upstreams").stdout, "troubleshoot lists the virtual IP")

    _deny(server, "db")
    for what, (address, port, _) in ways.items():
        trial.is_denied(what, address, port)
    found = [cause(*flags) for flags in names]
    check(set(found) == {"intention"}, f"troubleshoot names the intention: {found}")


def _rules(trial: _Trial, db: _Machine, open_port: int) -> None:
    web, check = trial.web, trial.checks.check

    def bypasses(address: str, port: int, host: network.Host = web.host) -> bool:
        return "200 OK" in _get(host, address, port)

    check(not bypasses(_OPEN, open_port), "the proxy still closes the passthrough")
    web.redirect("-exclude-outbound-cidr", f"{_OPEN}/32", "-exclude-outbound-cidr", "fd00::/8", "-dry-run")
    check(_OPEN not in web.rules(), "a dry run changes nothing")
    exclusions = {"outbound-cidr": f"{_OPEN}/31", "outbound-port": f"{open_port}:65535", "uid": "root"}
    for name, value in exclusions.items():
        web.redirect(f"-exclude-{name}", value)
        check(bypasses(_OPEN, open_port), f"-exclude-{name} bypasses the proxy")
    for dns in (["-consul-dns-ip", ROUTER], ["-consul-dns-ip", _OPEN_V6], ["-consul-dns-ip=::1", "-consul-dns-port=1"]):
        web.redirect(*dns, "-exclude-outbound-cidr", "::ffff:1.2.3.4")
    web.redirect()
    is_replaced = web.rules().count("redirect to") == 2 and "dnat" not in web.rules()
    check(is_replaced and not bypasses(_OPEN, open_port), "a later run replaces the earlier rules")

    def is_open() -> bool:
        with socket.create_connection((db.host.ip, _APP_PORT), 3) as conn:
            conn.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return b"200 OK" in conn.recv(1 << 16)

    check(not until(is_open, 0), "db's own port takes no plaintext from outside the mesh")
    db.redirect("-exclude-inbound-port", str(_APP_PORT), by_netns=True)
    check(until(is_open, 10), "-exclude-inbound-port bypasses the proxy")


def main(options: Options) -> int:
    lab = Network()
    hosts = [lab.add_host(), lab.add_host()]
    _add_addresses(*hosts)
    server = mesh_host(options.binary, "s1", client_addr="0.0.0.0")
    server.ports["dns"] = free_ports(1)[0]
    server.conf["acl"] = {**server.conf["acl"], "tokens": {**server.conf["acl"]["tokens"]}}
    server.conf["acl"]["tokens"]["dns"] = server.conf["acl"]["tokens"]["agent"]
    server.start().serves()
    gated_port, open_port, ipv6_port = application("gated", _GATED), application("open", _OPEN), _serve_ipv6()
    app = [sys.executable, "-m", "http.server", "--bind", "0.0.0.0", _APP_PORT]
    spawn([*hosts[1].enter, *app], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=server.dir)

    for destination in ("db", "gated"):
        allow(server, "web", destination)
    gateway = _gateway(server, gated_port)
    db = _Machine(server, hosts[1], "db", TransparentProxy={"DialedDirectly": True})
    web = _Machine(server, _resolving(hosts[0]), "web", Config={"bind_address": "::"})
    db.redirect(by_netns=True)
    web.redirect("-consul-dns-ip", ROUTER, "-consul-dns-port", str(server.ports["dns"]))
    gateway.ready()
    wait_for("both proxies are ready", lambda: web.is_ready() and db.is_ready(), 90, 0.5)

    trial = _Trial(web)
    _mesh(trial, server, db)
    trial.reaches("a destination through the gateway", _GATED, gated_port, "destination.")
    trial.reaches("an outside address by passthrough", _OPEN, open_port, "original-destination")
    trial.reaches("an outside IPv6 address by passthrough", _OPEN_V6, ipv6_port, "original-destination")
    _deny(server, "gated")
    trial.reaches("a denied destination while the passthrough is open", _GATED, gated_port, "original-destination")
    allow(server, "web", "gated")
    server.api("PUT", "config", {"Kind": "mesh", "TransparentProxy": {"MeshDestinationsOnly": True}})
    trial.is_denied("the passthrough, by MeshDestinationsOnly", _OPEN, open_port)
    trial.is_denied("the IPv6 passthrough, by MeshDestinationsOnly", _OPEN_V6, ipv6_port)
    trial.reaches("the destination without a passthrough", _GATED, gated_port, "destination.")
    _deny(server, "gated")
    trial.is_denied("the destination behind the gateway", _GATED, gated_port)
    _rules(trial, db, open_port)

    faults = [it.count("", ending) for it in (web, db) for ending in ("update_rejected", "deprecated_feature_use")]
    trial.checks.check(
        not any(faults) and gateway.is_content(), "no Envoy rejected an update or met a deprecated field"
    )
    return trial.checks.exit_code()
