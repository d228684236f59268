"""100 TCP connections and an HTTP/2 stream stay open while every leaf is renewed and the root is rotated.

A leaf lives for at least an hour, so the CA gets a new key six times. Each time, the proxies get the new root at once,
and within 30 s their server renews each leaf in the same way as an old one. With `--inline`, the scenario must fail.
"""

import argparse
import socket
import time
from functools import partial

from faults.lab.checks import Checks, wait_for
from faults.lab.rpc import Refused
from faults.mesh import http2
from faults.mesh.fleet import DRAIN_SECONDS, Sidecar, Traffic, copy, serve
from faults.mesh.lab import allow, start_server
from faults.options import Options, positive
from faults.switching.host import Host

_CONNECTIONS = 100


class RotationOptions(Options):
    inline: bool
    rotations: int


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--inline", action="store_true", help="set xds.inline_certificates, which drains connections")
    parser.add_argument("--rotations", type=positive, default=6, help="rotations, each with a renewal (default: 6)")


def _connect(port: int) -> socket.socket:
    return _exchange(socket.create_connection(("127.0.0.1", port), timeout=30))


def _exchange(connection: socket.socket) -> socket.socket:
    connection.sendall(b"x")
    if connection.recv(1) != b"x":
        raise Refused("the connection is closed")
    return connection


def _rotate(server: Host, number: int, sidecars: list[Sidecar]) -> None:
    """Gives the CA a key of another size, and waits until each sidecar presents only a new leaf."""
    before = {leaf for sidecar in sidecars for leaf in sidecar.leaves()}
    config = {"PrivateKeyType": "ec", "PrivateKeyBits": 256 if number % 2 else 384}
    server.api("PUT", "connect/ca/configuration", {"Provider": "consul", "Config": config})

    def are_renewed() -> bool:
        return all(leaves and not leaves & before for leaves in map(Sidecar.leaves, sidecars))

    wait_for("every leaf is renewed", are_renewed, 90, pause=0.5)
    print(f"rotation {number + 1}: every leaf is renewed", flush=True)


def main(options: RotationOptions) -> int:
    checks = Checks()
    server = start_server(options.binary, **({"xds": {"inline_certificates": True}} if options.inline else {}))
    server.api("PUT", "config", {"Kind": "service-defaults", "Name": "feed", "Protocol": "http2"})
    allow(server, "web", "db")
    allow(server, "web", "feed")
    db = Sidecar(server, "db", serve(lambda connection: copy(connection, connection)))
    feed = Sidecar(server, "feed", serve(http2.echo))
    web = Sidecar(server, "web", serve(socket.socket.close), ["db", "feed"])
    sidecars = [db, feed, web]
    for sidecar in sidecars:
        sidecar.ready()

    wait_for("web reaches db", partial(_connect, web.upstreams["db"])).close()
    stream = wait_for("web reaches feed", lambda: http2.Stream(web.upstreams["feed"]).exchange())
    connections = [_connect(web.upstreams["db"]) for _ in range(_CONNECTIONS)]
    kinds = {
        f"exchanges on {_CONNECTIONS} open connections": Traffic([partial(_exchange, it) for it in connections]),
        "exchanges on the HTTP/2 stream": Traffic([stream.exchange], pause=0.1),
        "new connections": Traffic([lambda: _connect(web.upstreams["db"]).close()], pause=0.1),
    }
    for number in range(options.rotations):
        _rotate(server, number, sidecars)
    time.sleep(2 * DRAIN_SECONDS)

    for kind, traffic in kinds.items():
        outcome = traffic.stop()
        checks.check(not traffic.failures, f"{kind}: {outcome}")
    roots = len(server.api("GET", "connect/ca/roots")["Roots"])
    checks.check(roots == options.rotations + 1, f"the CA has had {roots} roots")
    replacements = sum(sidecar.replacements() for sidecar in sidecars)
    checks.check(replacements == 0, f"{replacements} listeners and clusters were replaced")
    checks.check(all(sidecar.is_content() for sidecar in sidecars), "no update is rejected, and no field is deprecated")
    return checks.exit_code()
