"""Sidecars move back and forth between a Consul server, which sends inline certificates, and a proconsul server.

Consul writes the bootstrap of one sidecar, and proconsul or `--released` that of the other.
"""

import argparse
import time
from functools import partial
from pathlib import Path

from faults.lab.checks import Checks, until, wait_for
from faults.lab.namespaces import isolate_network
from faults.mesh.fleet import DRAIN_SECONDS, Relay, Sidecar, Traffic, request
from faults.mesh.lab import allow, application, get, mesh_host
from faults.options import Options
from faults.switching.host import require_consul


class MovingOptions(Options):
    released: Path | None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--released", type=Path, help="an earlier proconsul, which writes one of the bootstraps")


def _have_settled(sidecars: list[Sidecar], with_secrets: bool) -> bool:
    """Whether nothing is warming or draining, and the certificates of all sidecars have this form."""
    gauges = ("warming_clusters", "total_listeners_warming", "total_filter_chains_draining", "total_listeners_draining")
    dumps = (get(sidecar.admin, "/config_dump")[1] for sidecar in sidecars)
    has_form = all(("mesh-leaf" in dump) == with_secrets != ('"tls_certificates"' in dump) for dump in dumps)
    return has_form and not any(sidecar.count(gauge) for sidecar in sidecars for gauge in gauges)


def main(options: MovingOptions) -> int:
    consul_binary = require_consul(options)
    isolate_network()
    checks, unlimited = Checks(), {"enable_xds_load_balancing": False}
    consul = mesh_host(consul_binary, "s1", performance=unlimited).start()
    consul.serves()
    ours = mesh_host(options.binary, "s2", performance=unlimited, bootstrap_expect=0, retry_join=[consul.serf]).start()
    ours.serves()
    current = [consul]
    relay = Relay(lambda: current[0])

    allow(consul, "web", "db")
    db = Sidecar(consul, "db", application("db"), grpc=relay.port)
    web = Sidecar(consul, "web", application("web"), ["db"], binary=options.released or options.binary, grpc=relay.port)
    call = partial(request, web.upstreams["db"])
    wait_for("web reaches db", call, 120)
    traffic = Traffic([call], pause=0.05)
    for server in (ours, consul, ours, consul):
        current[0] = server
        relay.cut()
        has_settled = until(partial(_have_settled, [web, db], server is ours), 90, pause=0.5)
        checks.check(has_settled, f"the sidecars have moved to {'proconsul' if server is ours else 'Consul'}")
        time.sleep(DRAIN_SECONDS)
    outcome = traffic.stop()
    checks.check(not traffic.failures, f"requests on new connections: {outcome}")
    checks.check(web.is_content() and db.is_content(), "no update is rejected, and no field is deprecated")
    return checks.exit_code()
