"""The leader of three servers feeds 50 sidecars, and is killed while each of them carries requests.

The sidecars reach the servers through a relay, as through a load balancer. They must move to the other servers, which
give them other leaves, without a failed request and without a replaced listener or cluster.
"""

import argparse
import itertools
import signal
import time
from functools import partial

from faults.lab.checks import Checks, until, wait_for
from faults.lab.namespaces import isolate_network
from faults.lab.servers import bootstrap
from faults.mesh.fleet import DRAIN_SECONDS, Relay, Sidecar, Traffic, request
from faults.mesh.lab import allow, application, get, mesh_host
from faults.options import Options, positive

_SERVICES = 5


class KillOptions(Options):
    instances: int


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--instances", type=positive, default=10, help="sidecars of each of 5 services (default: 10)")


def main(options: KillOptions) -> int:
    isolate_network()
    checks = Checks()
    servers = [
        mesh_host(options.binary, name, performance={"enable_xds_load_balancing": False}) for name in ("s1", "s2", "s3")
    ]
    leader = bootstrap(servers)
    [victim] = [server for server in servers if server is leader]
    others = [server for server in servers if server is not leader]
    in_turn = itertools.cycle(others)
    relay = Relay(lambda: victim if victim.running else next(in_turn))

    victim.serves()
    victim.api("PUT", "config", {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}})
    # Each service calls the next one.
    ring = [(f"app{number}", f"app{(number + 1) % _SERVICES}") for number in range(_SERVICES)]
    for service, upstream in ring:
        allow(victim, service, upstream)
    sidecars: list[Sidecar] = []
    for service, upstream in ring:
        port = application(service)
        started = [Sidecar(victim, service, port, [upstream], grpc=relay.port) for _ in range(options.instances)]
        sidecars += [sidecar for sidecar in started if sidecar.ready()]
    ports = [port for sidecar in sidecars for port in sidecar.upstreams.values()]
    for port in ports:
        wait_for("a request succeeds", partial(request, port), 60)

    before = {leaf for sidecar in sidecars for leaf in sidecar.leaves()}
    traffic = Traffic([partial(request, port) for port in ports], pause=0.005)
    wait_for("every sidecar carries requests", lambda: traffic.calls > 2 * len(ports), 120)
    victim.stop(signal.SIGKILL)

    def have_moved() -> bool:
        return all(leaves and not leaves & before for leaves in map(Sidecar.leaves, sidecars))

    checks.check(until(have_moved, 180, pause=1), f"{len(sidecars)} sidecars have a leaf from another server")
    time.sleep(2 * DRAIN_SECONDS)
    outcome = traffic.stop()
    checks.check(not traffic.failures, f"requests: {outcome}")
    replacements = sum(sidecar.replacements() for sidecar in sidecars)
    checks.check(replacements == 0, f"{replacements} listeners and clusters were replaced")

    for service, upstream in ring:
        others[0].api("DELETE", f"connect/intentions/exact?source={service}&destination={upstream}")
    are_denied = until(lambda: all(get(port)[0] == 403 for port in ports), 120, pause=1)
    checks.check(are_denied, "a later change of the intentions takes effect")
    checks.check(all(sidecar.is_content() for sidecar in sidecars), "no update is rejected, and no field is deprecated")
    return checks.exit_code()
