"""The load of a soak. Names never repeat and every record is removed again, so whatever accumulates is a leak."""

import contextlib
import uuid
from collections.abc import Callable

from faults.lab import Refused, dns, wait_for
from faults.lab.agents import PORTS, Agent
from faults.matrix import xds

_PATIENCE = 30
_BALLAST = "x" * (128 << 10)
"""Fills a segment of the Raft log every few minutes."""
_DNS_REPLIES_KEPT = 16_384
"""The limit of an agent's last DNS replies, which it keeps for 72 hours."""


def fill_dns_cache(agent: Agent) -> None:
    """Brings the last DNS replies to their limit. The churn would take most of a day, and until then they grow."""
    for number in range(_DNS_REPLIES_KEPT):
        with contextlib.suppress(Refused):
            _resolves(agent, f"absent-{number}.service.consul")


def deploy(agent: Agent, with_proxy: bool) -> None:
    """The life of one application: a token, a service with checks, a lock, keys, watches and perhaps a proxy."""
    name = f"app-{uuid.uuid4().hex[:12]}"
    with contextlib.ExitStack() as undo:

        def finally_call(method: str, path: str) -> None:
            undo.callback(agent.http, method, path)

        created = agent.call("PUT", "acl/token", {"Policies": [{"Name": "application"}], "ExpirationTTL": "10m"})
        finally_call("DELETE", f"acl/token/{created['AccessorID']}")
        token = created["SecretID"]

        checks = [
            {"CheckID": name, "TTL": "5m"},
            {"HTTP": f"http://{agent.host.ip}:{PORTS['http']}/v1/status/leader", "Interval": "1s", "Status": "passing"},
        ]
        sidecar = {"SidecarService": {"Proxy": {"Upstreams": [{"DestinationName": name, "LocalBindPort": 9000}]}}}
        service = {"Name": name, "Port": 80, "Checks": checks, "Connect": sidecar if with_proxy else None}
        agent.http("PUT", "agent/service/register", service, token)
        finally_call("PUT", f"agent/service/deregister/{name}")
        agent.http("PUT", f"agent/check/pass/{name}", token=token)
        watch = f"health/service/{name}?passing&index=1&wait=1s"
        _eventually("a health watch shows a new service", lambda: agent.call("GET", watch, token=token))
        _eventually("DNS has a new service", lambda: _resolves(agent, f"{name}.service.consul"))

        session = agent.call("PUT", "session/create", {"TTL": "30s", "Behavior": "delete"}, token)["ID"]
        if not with_proxy:  # the other sessions expire
            finally_call("PUT", f"session/destroy/{session}")
        if not agent.call("PUT", f"kv/locks/{name}?acquire={session}", name, token):
            raise Refused("a free lock was not acquired")
        agent.http("PUT", "kv/ballast", name + _BALLAST, token)
        index = agent.http("GET", f"kv/locks/{name}", token=token).index
        with contextlib.suppress(TimeoutError):  # a watcher that goes away
            agent.http("GET", f"kv/locks/{name}?index={index}", token=token, timeout=0.5)

        if with_proxy:
            agent.http("GET", f"agent/connect/ca/leaf/{name}", token=token)
            with contextlib.closing(xds.endpoints(agent, f"{name}-sidecar-proxy", token, _PATIENCE)) as responses:
                next(responses)


def _eventually(what: str, condition: Callable[[], object]) -> None:
    wait_for(what, condition, _PATIENCE, pause=0.2)


def _resolves(agent: Agent, name: str) -> bool:
    dns.resolve((agent.host.ip, PORTS["dns"]), name, timeout=5)
    return True
