"""Operations whose work is constant, at 200 and 2,000 service names, with 5,000 and 50,000 tokens.

None may cost more than twice as much at ten times the size. This is a short form of `growth`.
"""

import uuid
from collections.abc import Callable

from faults.lab import ACL, Checks, Server, flood, request
from faults.load.datacenter import (
    TOKENS_BY_AUTH_METHOD,
    TOKENS_BY_POLICY,
    Datacenter,
    defaults,
    intention_match,
    service_name,
)
from faults.options import Options

_TOKENS_PER_NAME = 25
_OPERATIONS: dict[str, tuple[int, Callable[[int], bytes]]] = {
    "token list by auth method": (50, lambda _: request("ACL.TokenList", TOKENS_BY_AUTH_METHOD)),
    "token list by policy": (50, lambda _: request("ACL.TokenList", TOKENS_BY_POLICY)),
    "intention match by source": (100, lambda n: request("Intention.Match", intention_match("source", n))),
    "intention upstreams": (50, lambda n: request("Internal.IntentionUpstreams", {"ServiceName": service_name(n)})),
    "write service-defaults": (10, lambda n: defaults(n, uuid.uuid4().hex)),
}
"""How many requests are timed together, and the request for a service."""


def main(options: Options) -> int:
    server = Server(options.binary, acl=ACL).ready()
    _grow(server, 0, 200)
    small = {name: _cost_us(server, *operation) for name, operation in _OPERATIONS.items()}
    _grow(server, 200, 2000)
    checks = Checks()
    for name, operation in _OPERATIONS.items():
        large = _cost_us(server, *operation)
        checks.check(large <= 2 * small[name], f"{name}: {small[name]:,.0f} -> {large:,.0f} µs")
    return checks.exit_code()


def _grow(server: Server, names_before: int, names: int) -> None:
    datacenter, new = Datacenter(nodes=1, names=names), range(names_before, names)
    datacenter.wait_for_intentions(server)
    instances = ({"Node": "n", "Address": "10.0.0.1", "Service": {"Service": service_name(number)}} for number in new)
    flood(server.addr, (request("Catalog.Register", instance) for instance in instances), 32)
    flood(server.addr, map(datacenter.intentions, new), 16)
    flood(server.addr, map(datacenter.token, range(names_before * _TOKENS_PER_NAME, names * _TOKENS_PER_NAME)), 64)
    server.settle()


def _cost_us(server: Server, count: int, make: Callable[[int], bytes]) -> float:
    """The server's CPU time for one request, in the best of five rounds."""
    costs = []
    for _ in range(5):
        requests, before = [make(number) for number in range(count)], server.cpu()
        flood(server.addr, requests)
        costs.append((server.cpu() - before) / count * 1e6)
    return min(costs)
