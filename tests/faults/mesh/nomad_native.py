"""Nomad runs a job with `connect { native = true }`: two servers and a caller on proconsul-mesh, without sidecars.

Nomad registers the services, and gives each task the token of its workload identity. The ACLs deny by default.
"""

import argparse
import signal
from pathlib import Path

from faults.build import build, executable
from faults.lab import Checks, Failure, until
from faults.lab.namespaces import isolate_network
from faults.mesh.lab import variables
from faults.mesh.nomad import AGENT_RULES, HERE, SECONDS, allocation, logins, start_cluster
from faults.mesh.nomad_agent import Nomad
from faults.options import Options

CHARGED = "charged 250 cents for shop"


class NomadNativeOptions(Options):
    example: Path | None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--example", type=executable, help="the example `billing` of proconsul-mesh (default: build it)"
    )


def main(options: NomadNativeOptions) -> int:
    program = options.example or build("--example", "-p", "proconsul-mesh", "--example", "billing")
    isolate_network()
    client = start_cluster(options.binary)
    client.api("PUT", "acl/policy", {"Name": "nomad-agents", "Rules": AGENT_RULES})
    nomad = Nomad(client, client.api("PUT", "acl/token", {"Policies": [{"Name": "nomad-agents"}]})["SecretID"])
    checks = Checks()
    with nomad.running():
        nomad.cli("setup", "consul", "-y", "-jwks-url", f"{nomad.url}/.well-known/jwks.json", **variables(client))
        nomad.cli("job", "run", "-detach", f"-var=program={program}", str(HERE / "nomad_native.hcl"))
        if not until(lambda: (nomad.api("job/native/deployment") or {}).get("Status") == "successful", SECONDS, 1):
            raise Failure(f"the job does not become healthy:\n{nomad.cli('job', 'status', 'native')}")
        found = instances(nomad)
        is_only_nomads = len(found) == 2 and all(name.startswith("_nomad") for name in found)
        checks.check(
            is_only_nomads, f"the mesh has the two instances that Nomad has registered, and no others: {found}"
        )
        traffic(checks, nomad, program)

        nomad.cli("job", "stop", "-detach", "native")
        checks.check(until(lambda: not instances(nomad), SECONDS, 0.5), "stopping the job removes its instances")
        checks.check(until(lambda: not logins(client), SECONDS, 0.5), "stopping the job deletes its tokens")
    return checks.exit_code()


def traffic(checks: Checks, nomad: Nomad, program: Path) -> None:
    client = nomad.consul
    shop = allocation(nomad, "shop", "native")

    def call() -> str:
        """The output of one run of the caller, or its error."""
        return nomad.cli("alloc", "exec", "-i=false", shop, "sh", "-c", '"$0" call 2>&1; true', str(program)).strip()

    def intend(action: str) -> None:
        sources = [{"Name": "shop", "Action": action}]
        client.api("PUT", "config", {"Kind": "service-intentions", "Name": "billing", "Sources": sources})

    denied = call()
    checks.check("no intention allows it" in denied, f"without an intention, billing denies shop: {denied}")
    intend("allow")
    checks.check(until(lambda: call() == CHARGED, SECONDS, 0.2), "with an intention, shop calls billing")

    before = instances(nomad)
    nomad.cli("alloc", "stop", "-detach", allocation(nomad, "billing", "native"))
    results = {call()}

    def is_replaced() -> bool:
        results.add(call())
        now = instances(nomad)
        return len(now) == 2 and now != before

    checks.check(until(is_replaced, SECONDS, 0.2), "Nomad replaces an allocation of billing")
    checks.check(results == {CHARGED}, f"no call fails meanwhile: {results}")

    client.stop(signal.SIGKILL)
    client.start().serves()
    intend("deny")
    is_denied = until(lambda: all("an intention denies it" in call() for _ in range(4)), SECONDS, 0.2)
    checks.check(is_denied, "after the agent's restart, an intention denies shop")


def instances(nomad: Nomad) -> list[str]:
    """The IDs of the passing instances of billing in the mesh."""
    return sorted(entry["Service"]["ID"] for entry in nomad.consul.api("GET", "health/connect/billing?passing"))
