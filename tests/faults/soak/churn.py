"""The load of a soak. Names never repeat and every record is removed again, so whatever accumulates is a leak."""

import contextlib
import uuid
from collections.abc import Callable
from functools import partial

from faults.lab import Refused, dns, wait_for
from faults.lab.agents import PORTS, Agent
from faults.matrix import xds

_PATIENCE = 30
_BALLAST = "x" * (128 << 10)
"""Fills a segment of the Raft log every few minutes."""
_DNS_REPLIES_KEPT = 16_384
"""The limit of an agent's last DNS replies, which it keeps for 72 hours."""
_LEAVES_KEPT = 4096
"""The limit of an agent's leaf certificates, which it keeps as long."""


def fill_caches(agent: Agent) -> None:
    """Brings the leaves and the DNS replies to their limits. The churn would take nine hours, and until then they grow.

    Each name has an instance like the churn's. Empty replies would leave the cache far below its limit of bytes.
    """
    node = {"Node": f"filler-of-{agent.name}", "Address": agent.host.ip}
    checks = [{"Name": f"check-{number}", "ServiceID": "filler", "Status": "passing"} for number in range(3)]
    for number in range(_DNS_REPLIES_KEPT):
        name = _new_name()
        agent.insist("PUT", "catalog/register", node | {"Service": {"ID": "filler", "Service": name}, "Checks": checks})
        wait_for("DNS has a new service", partial(_resolves, agent, f"{name}.service.consul"), _PATIENCE, pause=0.005)
        if number < _LEAVES_KEPT:
            agent.insist("GET", f"agent/connect/ca/leaf/{name}")
    agent.insist("PUT", "catalog/deregister", node)


def deploy(agent: Agent, with_proxy: bool) -> None:
    """The life of one application: a token, a service with checks, a lock, keys, watches and perhaps a proxy."""
    name = _new_name()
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


def _new_name() -> str:
    return f"app-{uuid.uuid4().hex[:12]}"


def _eventually(what: str, condition: Callable[[], object]) -> None:
    wait_for(what, condition, _PATIENCE, pause=0.2)


def _resolves(agent: Agent, name: str) -> bool:
    dns.resolve((agent.host.ip, PORTS["dns"]), name, timeout=5)
    return True
