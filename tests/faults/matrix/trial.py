"""A process that measures rows of one dependency on a new deployment of one program.

Arguments: the binary, the Rust client, and the rows. It prints a line of JSON for each row, and exits early if the
deployment does not recover, so that no row inherits an outage.
"""

import json
import os
import sys
import time
from pathlib import Path

from faults.lab import Failure, until
from faults.lab.agents import PORTS, Agent, healthy_leader
from faults.lab.processes import raise_priority
from faults.matrix import judge
from faults.matrix.deployment import Deployment
from faults.matrix.plan import BACK_SECONDS_MAX, CALM_SECONDS, DEADLINE, PERIOD, RESTING, fault_seconds
from faults.matrix.probes import Probes

_CALM_WITHIN_SECONDS = 60
_STEERINGS_MAX = 4


def main(binary: str, rust_client: str, *rows: str) -> None:
    raise_priority()
    deployment = Deployment(Path(binary), in_secondary=rows[0].startswith("primary:"))
    probes = Probes(deployment, Path(rust_client))
    for name in rows:
        row = _measure(deployment, probes, *name.split(":"))
        print(json.dumps({name: row}), flush=True)
        if not all(cell["recovered"] for cell in row["cells"].values()):
            return


def _measure(deployment: Deployment, probes: Probes, dependency: str, mode: str) -> judge.Row:
    deployment.victims = _choose_victims(deployment, probes, dependency)
    _require_calm(probes)
    row = f"{dependency}:{mode}"
    probes.resting = resting = RESTING.get(row, ())
    time.sleep(PERIOD if resting else 0)  # for their last writes
    probes.starved = 0
    time_of_day = time.strftime("%T", time.gmtime())
    began = time.monotonic()
    with deployment.fault(dependency, mode):
        time.sleep(fault_seconds(row))
    back, probes.resting = time.monotonic(), ()
    for servers in (deployment.servers, deployment.remote, [deployment.peer]):
        healthy_leader(servers)  # until then, a return may still cause an outage, or a watch may have nothing to miss
    time.sleep(CALM_SECONDS + PERIOD)
    until(lambda: not probes.failing(CALM_SECONDS), back + BACK_SECONDS_MAX - time.monotonic(), pause=0.5)
    ended = time.monotonic()
    deployment.require_running()
    active = [name for name in probes.attempts if name not in resting]
    return {
        "cells": {name: judge.cell(probes.attempts[name][:], began, back, ended) for name in active},
        "began": time_of_day,
        "victims": [victim.name for victim in deployment.victims],
        "starved": round(probes.starved, 1),
    }


def _choose_victims(deployment: Deployment, probes: Probes, dependency: str) -> list[Agent]:
    if dependency in ("primary", "datacenter"):
        return deployment.remote
    if dependency in ("server", "leader"):
        leader = healthy_leader(deployment.servers)
        # The last victim may still be avoided, so the other follower takes its turn.
        follower = next(s for s in deployment.servers if s is not leader and s not in deployment.victims)
        _steer(deployment, probes, follower)
        return [leader if dependency == "leader" else follower]
    return [deployment.peer] if dependency == "peer" else []


def _steer(deployment: Deployment, probes: Probes, server: Agent) -> None:
    """Moves the calls and streams of both clients to one server, so that chance does not decide what a fault hits."""
    others = [other.host for other in deployment.servers if other is not server]
    # Consul's streams move only once. If their next server refuses too, they stay there until it has served them.
    for _ in range(_STEERINGS_MAX):
        with deployment.network.resetting([deployment.agent.host, deployment.client_host], others, PORTS["server"]):
            time.sleep(CALM_SECONDS + PERIOD)
            has_moved = until(lambda: not probes.failing(2 * PERIOD), CALM_SECONDS, pause=0.5)
        time.sleep(DEADLINE)  # for the clients to find the other servers reachable again
        if has_moved:
            return
        _require_calm(probes)
    raise Failure(f"the clients do not move to {server.name} while the other servers refuse them")


def _require_calm(probes: Probes) -> None:
    if not until(lambda: not probes.failing(CALM_SECONDS), _CALM_WITHIN_SECONDS, pause=0.5):
        raise Failure(f"probes fail before the fault: {probes.failing(CALM_SECONDS)}")


if __name__ == "__main__":
    # The kernel kills the children with this process, and the parent removes its files.
    # A session of its own gives each deployment an equal share of the cores, where Linux groups by session.
    os.setsid()
    try:
        main(*sys.argv[1:])
    except Failure as failure:
        sys.exit(str(failure))
