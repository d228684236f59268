"""`web` calls `db` through two Envoys. Each of six faults is made in turn, and `troubleshoot proxy` must name it.

With `--oracle`, Consul's command runs on the same Envoy, and its result lines must equal ours. With `--server`,
Consul can be the server, and only the commands are ours.
"""

import argparse
import contextlib
import json
import subprocess
from collections.abc import Callable
from http.client import HTTPConnection
from pathlib import Path

from faults.lab.checks import Checks, until, wait_for
from faults.lab.msgpack import Json
from faults.lab.processes import environment, free_ports
from faults.lab.rpc import CALL_ERRORS
from faults.mesh.lab import Envoy, allow, application, get, start_server, variables
from faults.options import Options
from faults.switching.host import Host

_BAD_LISTENER = {
    "@type": "type.googleapis.com/envoy.config.listener.v3.Listener",
    "name": "db:192.0.2.1:1",
    "address": {"socket_address": {"address": "192.0.2.1", "port_value": 1}},
    "filter_chains": [{"filters": []}],
}
"""Envoy cannot bind it, since the namespace does not have this address."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--oracle", type=Path, metavar="PATH", help="Consul, to compare its command's results")
    parser.add_argument("--server", type=Path, metavar="PATH", help="another binary for the server, such as Consul")


class _Pair:
    def __init__(self, server: Host, options: Options) -> None:
        self.server, self.options, self.checks = server, options, Checks()
        self.local, web_port, db_port = free_ports(3)
        self.ports = {"web": (1, web_port), "db": (application("db"), db_port)}
        self.register("db")
        self.register("web")
        allow(server, "web", "db")
        self.token = server.api("PUT", "acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]})
        # The lab starts Envoy with the host's binary, and only ours writes a bootstrap for every Envoy.
        server.binary = options.binary
        self.db = Envoy(server, "-sidecar-for", "db")
        self.web = Envoy(server, "-sidecar-for", "web", "-token", self.token["SecretID"])

    def register(self, name: str, upstream_config: Json = None, **proxy: Json) -> None:
        if name == "web":
            proxy["Upstreams"] = [{"DestinationName": "db", "LocalBindPort": self.local, "Config": upstream_config}]
        port, public = self.ports[name]
        own = {"Port": public, "Proxy": proxy, "Checks": [{"CheckID": name, "TTL": "24h", "Status": "passing"}]}
        self.server.api(
            "PUT", "agent/service/register", {"Name": name, "Port": port, "Connect": {"SidecarService": own}}
        )

    def run(self, binary: Path, *words: str) -> subprocess.CompletedProcess[str]:
        command = [str(binary), "troubleshoot", *words, "-envoy-admin-endpoint", f"127.0.0.1:{self.web.admin}"]
        env = environment(variables(self.server))
        return subprocess.run(command, capture_output=True, text=True, env=env, check=False)

    def verdict(self, *flags: str) -> tuple[int, str]:
        """The exit code, and the cause of the first problem or else the verdict."""
        done = self.run(self.options.binary, "proxy", "-upstream-envoy-id", "db", "--json", *flags)
        report = json.loads(done.stdout)
        return done.returncode, report["problem"]["cause"] if report["problem"] else report["verdict"]

    def is_served(self) -> bool:
        try:
            return get(self.local)[0] == 200
        except CALL_ERRORS:
            return False

    def expect(self, what: str, code: int, verdict: str, *flags: str) -> None:
        holds = until(lambda: self.verdict(*flags) == (code, verdict), 60, 0.3)
        self.checks.check(holds, f"{what}: {verdict}, exit code {code}")
        if not holds or self.options.keep:
            print(self.run(self.options.binary, "proxy", "-upstream-envoy-id", "db", *flags).stdout)

    def is_healthy(self, what: str) -> None:
        wait_for("web reaches db", self.is_served, 90, 0.3)
        self.expect(what, 0, "no-problem", "-upstream-admin-endpoint", f"127.0.0.1:{self.db.admin}")
        self.compare()

    def fault(self, cause: str, make: Callable[[], object], repair: Callable[[], object]) -> None:
        make()
        wait_for(f"the fault {cause} stops the traffic", lambda: not self.is_served(), 60, 0.3)
        self.expect("the traffic fails", 1, cause)
        self.compare()
        self.checks.check(not self.is_served(), "it still fails")
        repair()
        self.is_healthy("after the repair")

    def compare(self) -> None:
        """Compares the results with Consul's. The advice between and after them differs."""
        consul = self.options.oracle

        def results(binary: Path) -> tuple[str, list[str]]:
            validation = self.run(binary, "proxy", "-upstream-envoy-id", "db").stdout.partition("==> Diagnosis")[0]
            upstreams = self.run(binary, "upstreams").stdout.partition("  -> ")[0]
            return upstreams, [line for line in validation.splitlines() if not line.startswith("  ")]

        if consul and not until(lambda: results(consul) == results(self.options.binary), 20, 1):
            self.checks.check(False, f"Consul prints {results(consul)}, and proconsul {results(self.options.binary)}")


def _rotate_unseen(pair: _Pair) -> None:
    """Takes the token from the caller's Envoy, and then replaces the root without cross-signing."""
    pair.server.api("DELETE", f"acl/token/{pair.token['AccessorID']}")
    # A stream is authorized again when there is something to send.
    pair.register("web", {"connect_timeout_ms": 4000})
    wait_for("the stream is closed", lambda: pair.web.count("control_plane.connected_state") == 0, 90)
    config = pair.server.api("GET", "connect/ca/configuration")
    config["Config"] |= {"PrivateKeyType": "ec", "PrivateKeyBits": 384}
    pair.server.api("PUT", "connect/ca/configuration", {**config, "ForceWithoutCrossSigning": True})


def main(options: Options) -> int:
    server = start_server(options.server or options.binary)
    pair = _Pair(server, options)
    pair.db.ready()
    pair.web.ready()
    pair.is_healthy("a healthy pair")
    pair.expect("with the caller's own token", 0, "no-problem", "-token", pair.token["SecretID"])
    blind = server.api("PUT", "acl/token", {"Description": "without permissions"})
    pair.expect("with a token that may read nothing", 3, "incomplete", "-token", blind["SecretID"])
    pair.expect("without an agent", 3, "incomplete", "-http-addr", f"127.0.0.1:{free_ports(1)[0]}")

    def set_intention(**fields: Json) -> None:
        server.api(
            "PUT", "config", {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", **fields}]}
        )

    def set_protocol(protocol: str) -> None:
        server.api("PUT", "config", {"Kind": "service-defaults", "Name": "db", "Protocol": protocol})

    def mismatch() -> None:
        # With HTTP, the caller's Envoy would keep using a connection that it made between these steps.
        set_intention(Action="deny")
        wait_for("the intention stops the traffic", lambda: not pair.is_served(), 60, 0.3)
        pair.register("db", Config={"protocol": "tcp"})
        set_protocol("http")
        set_intention(Permissions=[{"Action": "allow", "HTTP": {"PathPrefix": "/"}}])

    def match() -> None:
        set_intention(Action="allow")
        set_protocol("tcp")
        pair.register("db")

    def restore_token() -> None:
        fields = ("AccessorID", "SecretID", "ServiceIdentities")
        server.api("PUT", "acl/token", {field: pair.token[field] for field in fields})

    def accept() -> None:
        pair.register("web")
        wait_for("web reaches db", pair.is_served, 90, 0.3)
        with contextlib.closing(HTTPConnection("127.0.0.1", pair.web.admin, timeout=10)) as conn:
            conn.request("POST", "/reset_counters")
            conn.getresponse()

    pair.fault("no-instance", lambda: server.api("PUT", "agent/service/deregister/db"), lambda: pair.register("db"))
    pair.fault(
        "failing-check",
        lambda: server.api("PUT", "agent/check/fail/db"),
        lambda: server.api("PUT", "agent/check/pass/db"),
    )
    pair.fault("intention", lambda: set_intention(Action="deny"), lambda: set_intention(Action="allow"))
    pair.fault("protocol", mismatch, match)
    pair.fault("certificate", lambda: _rotate_unseen(pair), restore_token)
    pair.checks.check(pair.web.is_content() and pair.db.is_content(), "so far no rejection and no deprecated field")
    pair.fault(
        "rejected-update", lambda: pair.register("web", {"envoy_listener_json": json.dumps(_BAD_LISTENER)}), accept
    )
    return pair.checks.exit_code()
