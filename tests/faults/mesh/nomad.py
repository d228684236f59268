"""Nomad runs a job with two groups and their sidecars, against three servers and a client agent that deny by default.

`nomad setup consul` creates the auth method and the binding rules, so each service and task logs in with its workload
identity. The groups have bridge networks, and their Envoys run by the driver raw_exec.
"""

import contextlib
import shutil
import signal
import sys
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from faults.lab import Checks, Failure, Json, Refused, until, wait_for
from faults.lab.namespaces import isolate_network
from faults.mesh.lab import mesh_host, variables
from faults.mesh.nomad_agent import ADDRESS, CNI, Nomad
from faults.needs import Need, require
from faults.options import Options
from faults.switching.host import Host

IPTABLES = Need(
    "iptables", lambda: shutil.which("iptables") is not None, "install it (Debian: apt-get install iptables)"
)

# The policy of Nomad's own token, as in docs/mesh/nomad.md.
AGENT_RULES = """
agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "write" }
"""
SERVICES = {"api", "api-sidecar-proxy", "web", "web-sidecar-proxy"}
HERE = Path(__file__).resolve().parent
SECONDS = 120


def main(options: Options) -> int:
    require(options.scenario, (CNI, IPTABLES))
    isolate_network()
    client = start_cluster(options.binary)
    client.api("PUT", "acl/policy", {"Name": "nomad-agents", "Rules": AGENT_RULES})
    nomad = Nomad(client, client.api("PUT", "acl/token", {"Policies": [{"Name": "nomad-agents"}]})["SecretID"])
    checks = Checks()
    with nomad.running():
        fingerprint(checks, nomad)
        nomad.cli("setup", "consul", "-y", "-jwks-url", f"{nomad.url}/.well-known/jwks.json", **variables(client))
        deployment(checks, nomad)
        traffic(checks, nomad)
        removal(checks, nomad)
    return checks.exit_code()


def start_cluster(binary: Path) -> Host:
    """Returns the client agent."""
    servers = [mesh_host(binary, f"s{number}", bootstrap_expect=3) for number in (1, 2, 3)]
    client = mesh_host(binary, "c1", server=False)
    for host in (*servers, client):
        host.conf["retry_join"] = [server.serf for server in servers]
        host.start()
    client.serves()
    return client


def fingerprint(checks: Checks, nomad: Nomad) -> None:
    attributes = nomad.api(f"node/{nomad.api('nodes')[0]['ID']}")["Attributes"]
    expected = {
        "consul.connect": "true",
        "consul.datacenter": "dc1",
        "consul.dns.port": "-1",
        "consul.grpc": str(nomad.consul.ports["grpc"]),
        "consul.server": "false",
        "consul.sku": "oss",
        "unique.consul.name": "c1",
    }
    found = {name: attributes.get(name) for name in expected}
    checks.check(found == expected, f"Nomad finds the client agent: {found}")
    is_registered = until(lambda: are_healthy(nomad.consul, {"nomad", "nomad-client"}), SECONDS, 0.5)
    checks.check(is_registered, "Nomad registers its own services, and their checks pass")


def deployment(checks: Checks, nomad: Nomad) -> None:
    client = nomad.consul
    client.api("PUT", "kv/shop/greeting", b"hello")
    values = [f"-var=python={sys.executable}", f"-var=script={HERE / 'nomad_task.py'}"]
    nomad.cli("job", "run", "-detach", *values, str(HERE / "nomad_job.hcl"))
    if not until(lambda: (nomad.api("job/shop/deployment") or {}).get("Status") == "successful", 2 * SECONDS, 1):
        raise Failure(f"the job does not become healthy:\n{events(nomad)}")
    checks.check(until(lambda: are_healthy(client, SERVICES)), "both services and both sidecars pass their checks")
    found = sorted(map(grant, logins(client)))
    checks.check(found == ["api", "nomad-default-tasks", "web"], f"each workload has logged in for a token: {found}")
    rendered = nomad.dir / "alloc" / allocation(nomad, "web") / "web/local/greeting"
    is_rendered = until(lambda: rendered.read_text() == "hello api", SECONDS, 0.5)
    checks.check(is_rendered, "a template reads a key and a service with the task's token")


def traffic(checks: Checks, nomad: Nomad) -> None:
    client = nomad.consul
    port = client.api("GET", "catalog/service/web")[0]["ServicePort"]

    def is_reached() -> bool:
        return from_api(port) == (200, "api")

    def is_denied() -> bool:
        """Compares the counter of api's RBAC filter, as a connection can be closed for other reasons too."""
        before = count(nomad, "api", "rbac.denied")
        return from_api(port)[0] == 502 and count(nomad, "api", "rbac.denied") > before

    def intend(action: str) -> None:
        sources = [{"Name": "web", "Action": action}]
        client.api("PUT", "config", {"Kind": "service-intentions", "Name": "api", "Sources": sources})

    checks.check(until(is_denied, SECONDS), "without an intention, api's sidecar denies web")
    intend("allow")
    checks.check(until(is_reached, SECONDS, 0.2), "with an intention, web reaches api through the sidecars")

    client.stop(signal.SIGKILL)  # an agent that is asked to stop leaves, and takes its services along
    checks.check(is_reached(), "web reaches api while the client agent is down")
    client.start().serves()
    intend("deny")
    checks.check(until(is_denied, SECONDS), "after the agent's restart, an intention denies web")

    for group in ("api", "web"):
        faults = count(nomad, group, "update_rejected", "deprecated_feature_use")
        checks.check(faults == 0, f"{group}'s Envoy has rejected no update, and met no deprecated field")


def removal(checks: Checks, nomad: Nomad) -> None:
    client = nomad.consul
    nomad.cli("job", "stop", "-detach", "shop")
    is_removed = until(lambda: not SERVICES & set(client.api("GET", "catalog/services")), SECONDS, 0.5)
    checks.check(is_removed, "stopping the job removes its services from the catalog")
    checks.check(until(lambda: not logins(client), SECONDS, 0.5), "stopping the job deletes its tokens")


def are_healthy(client: Host, services: set[str]) -> bool:
    return all(client.api("GET", f"health/service/{name}?passing") for name in services)


def logins(client: Host) -> list[Json]:
    return client.api("GET", "acl/tokens?authmethod=nomad-workloads") or []


def grant(token: Json) -> str:
    """The names of a token's service identities and roles."""
    services = [identity["ServiceName"] for identity in token.get("ServiceIdentities") or []]
    return ",".join(services + [role["Name"] for role in token.get("Roles") or []])


def allocation(nomad: Nomad, group: str, job: str = "shop") -> str:
    def find() -> str | None:
        running = (it for it in nomad.api(f"job/{job}/allocations") if it["ClientStatus"] == "running")
        return next((it["ID"] for it in running if it["TaskGroup"] == group), None)

    return wait_for(f"the group {group} runs", find)


def events(nomad: Nomad) -> str:
    """What Nomad reports about the job's placement and its tasks."""
    lines = [nomad.cli("job", "status", "shop")]
    for it in nomad.api("job/shop/allocations"):
        for task, state in (it["TaskStates"] or {}).items():
            lines += [f"{task}: {event['Type']}: {event['DisplayMessage']}" for event in state["Events"]]
    return "\n".join(lines)


def from_api(port: int) -> tuple[int, str]:
    """Lets web, at its mapped port, send a request to its upstream."""
    try:
        with contextlib.closing(HTTPConnection(ADDRESS, port, timeout=10)) as conn:
            conn.request("GET", "/upstream")
            response = conn.getresponse()
            return response.status, response.read().decode()
    except HTTPException as error:
        raise Refused(repr(error)) from error


def count(nomad: Nomad, group: str, *endings: str) -> int:
    """The sum of the counters with these endings, from the admin port in the group's network namespace."""
    read = (
        "import http.client, os;"
        f"admin = http.client.HTTPConnection(os.environ['NOMAD_ENVOY_ADMIN_ADDR_{group}']);"
        "admin.request('GET', '/stats');"
        "print(admin.getresponse().read().decode())"
    )
    task = ["-i=false", f"-task=connect-proxy-{group}", allocation(nomad, group)]
    stats = (
        line.partition(": ") for line in nomad.cli("alloc", "exec", *task, sys.executable, "-c", read).splitlines()
    )
    values = [int(value) for name, _, value in stats if name.endswith(endings)]
    if not values:
        raise Failure(f"{group}'s Envoy has no counter {endings}")
    return sum(values)
