"""What the cluster scenarios share: options, setting up and reporting, and the loop that injects faults."""

import argparse
import contextlib
import json
import random
import re
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from faults import needs
from faults.cluster import go_client
from faults.cluster.cluster import Cluster
from faults.cluster.judge import Report
from faults.cluster.node import Node, NodeSettings
from faults.cluster.workload import Workload
from faults.lab import Failure, is_consul, until, verdict
from faults.lab.namespaces import isolate_mounts, isolate_network
from faults.options import Options, UsageError, positive

WORKLOAD_FAULTS = {
    "forget": "failed writes count as acknowledged",
    "stale": "consistent reads are sent as stale ones",
    "resend": "acknowledged writes are sent again later",
}
"""Deliberate faults of the client."""


def add_arguments(parser: argparse.ArgumentParser, short_logs: bool = True) -> None:
    parser.add_argument(
        "--servers",
        type=letters,
        default="ppp",
        help="a letter for each server: p is --binary, c is --consul, as in ccp (default: ppp). "
        "With a c, there is no second run for comparison",
    )
    parser.add_argument("--seed", type=int, default=1, help="of the faults and the workload (default: 1)")
    parser.add_argument("--multiplier", type=positive, default=1, help="raft_multiplier (default: 1)")
    parser.add_argument(
        "--round-trip", type=positive, default=0, metavar="MS", help="between any two servers (default: no latency)"
    )
    if short_logs:
        parser.add_argument("--trailing", type=positive, default=1500, help="raft_trailing_logs (default: 1500)")


def add_seconds(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seconds", type=positive, default=60, help="how long faults are injected (default: 60)")


def add_faults(parser: argparse.ArgumentParser, faults: Mapping[str, str]) -> None:
    described = "; ".join(f"{name}: {effect}" for name, effect in faults.items())
    parser.add_argument("--fault", choices=faults, help=f"a deliberate fault, which must fail the run ({described})")


def letters(text: str) -> str:
    if not re.fullmatch("[cp]{3,7}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not 3 to 7 letters, each c or p")
    return text


def validate(options: Options, more_letters: str = "") -> None:
    if options.round_trip:
        needs.require("--round-trip", [needs.TUN])
    if "c" in options.servers + more_letters:
        if not options.consul:
            raise UsageError("a server c is HashiCorp's Consul; give its binary by --consul PATH")
        options.compare = False


def binary_for(letter: str, options: Options) -> Path:
    return options.consul if letter == "c" and options.consul else options.binary


def run(options: Options, scenario: Callable[[Cluster, Options], Report], settings: NodeSettings | None = None) -> int:
    """Runs a scenario on a new cluster. Prints its figures as one line of JSON, and then its faults."""
    program = go_client.build()
    isolate_mounts()
    isolate_network()
    binaries = [binary_for(letter, options) for letter in options.servers]
    with contextlib.closing(
        Cluster(program, settings or NodeSettings(options.multiplier, options.trailing), options.round_trip / 1000)
    ) as cluster:
        try:
            cluster.bootstrap(binaries)
            report = scenario(cluster, options)
        except Failure as failure:
            report = Report([str(failure)])
    head = {
        "scenario": options.scenario,
        "servers": "".join("c" if is_consul(binary) else "p" for binary in binaries),
        "seed": options.seed,
        "multiplier": options.multiplier,
        "round_trip_ms": options.round_trip,
        "ok": not report.faults,
    }
    print(json.dumps({**head, **report.figures, "consul_crashes": cluster.consul_crashes}))
    return verdict(not report.faults, "\n       ".join(report.faults) or "nothing is lost, and all stores are equal")


def inject_repeatedly(
    cluster: Cluster, options: Options, kinds: Sequence[str], inject: Callable[[str, random.Random], None]
) -> Report:
    """Injects faults while the workload runs. Every kind comes once before any comes again."""
    rng = random.Random(options.seed)
    workload = Workload(cluster, options.seed, *(["-fault", options.fault] if options.fault in WORKLOAD_FAULTS else []))
    deadline = time.monotonic() + options.seconds
    remaining: list[str] = []
    recoveries = []
    while time.monotonic() < deadline:
        remaining = remaining or rng.sample(kinds, len(kinds))
        inject(remaining.pop(), rng)
        cluster.end_event()
        if rng.random() < 0.7:  # otherwise the next fault hits a cluster that is still recovering
            began = time.monotonic()
            until(cluster.healthy, 20, pause=0.1)
            recoveries.append(round(time.monotonic() - began, 1))
        time.sleep(rng.uniform(0.5, 2))
    report = workload.finish()
    report.figures["healthy_after_s"] = recoveries
    return report


def victims(cluster: Cluster, kind: str, rng: random.Random) -> list[Node]:
    """The servers that `kind` names now: `leader`, `follower`, `two` or `all`."""
    nodes = rng.sample(cluster.nodes, len(cluster.nodes))
    leader = cluster.leader() or nodes[0]
    followers = [node for node in nodes if node is not leader]
    return {"leader": [leader], "follower": followers[:1], "two": nodes[:2], "all": nodes}[kind]
