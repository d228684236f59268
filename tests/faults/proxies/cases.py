"""Rules of gRPC that the client has to keep, whatever tonic does. Each returns whether it holds, and the outcomes."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from faults.lab import free_ports
from faults.proxies.peers import Order, Outcomes, Rig, failures
from faults.proxies.programs import envoy, nginx


def idle_clients(rig: Rig) -> tuple[bool, Outcomes]:
    """Clients that stay connected leave the ten threads of two grpcio servers free for calls."""
    servers = [rig.server("grpcio", "grpcio", 10) for _ in range(2)]
    client, outcomes = rig.client("proconsul"), Counter[str]()
    for _ in range(12):
        outcomes += client.call(Order(callers=4, timeout_ms=20_000), *servers)
        if failures(outcomes):
            break
    return not failures(outcomes), outcomes


def health_watch_cut(rig: Rig) -> tuple[bool, Outcomes]:
    """A server that is not serving gets no calls, also after Envoy's timeout of 15 s has ended its health watch."""
    sick = envoy(rig, rig.server("grpcio", "sick", 10, "NOT_SERVING"), is_tuned=False).port
    servers, client = (sick, rig.server("grpcio", "well")), rig.client("proconsul")
    order = Order(seconds=5, call_gap_ms=200, watch_health=1, channel="only")
    client.call(order, *servers)  # The first calls may precede the first report of health.
    outcomes = client.call(replace(order, seconds=35), *servers)
    return set(outcomes) == {"OK well"}, outcomes


def large_request_after_goaway(rig: Rig) -> tuple[bool, Outcomes]:
    """Requests of 300 kB that nginx's GOAWAY excludes are sent again."""
    proxy = nginx(rig, rig.server("proconsul"), is_tuned=True, more="keepalive_requests 10;")
    outcomes = rig.client("proconsul").call(Order(callers=8, calls=40, request_bytes=300_000), proxy.port)
    return not failures(outcomes), outcomes


def error_page(rig: Rig) -> tuple[bool, Outcomes]:
    """nginx's page for a server that is down is UNAVAILABLE."""
    outcomes = rig.client("proconsul").call(Order(), nginx(rig, free_ports(1)[0], is_tuned=False).port)
    return _all_have("Unavailable", outcomes), outcomes


def reset_at_the_deadline(rig: Rig) -> tuple[bool, Outcomes]:
    """A call that expires is DEADLINE_EXCEEDED, also if grpc-java's reset comes before the client's timer."""
    server, client = rig.server("netty"), rig.client("proconsul")
    client.call(Order(callers=4, calls=50, channel="only"), server)
    outcomes = client.call(Order(callers=3, calls=150, timeout_ms=50, delay_ms=1000, channel="only"), server)
    return _all_have("DeadlineExceeded", outcomes), outcomes


def _all_have(code: str, outcomes: Outcomes) -> bool:
    return {outcome.partition(" ")[0] for outcome in outcomes} == {code}


CASES: dict[str, Callable[[Rig], tuple[bool, Outcomes]]] = {
    case.__name__.replace("_", "-"): case
    for case in (idle_clients, health_watch_cut, large_request_after_goaway, error_page, reset_at_the_deadline)
}
