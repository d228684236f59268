"""Replaces each server in turn: a new one joins and becomes a voter, then the old one gets SIGTERM."""

import argparse
import time

from faults.cluster import harness
from faults.cluster.cluster import Cluster, seconds_until
from faults.cluster.judge import Report
from faults.cluster.node import Node
from faults.cluster.workload import Workload
from faults.options import Options, UsageError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser)
    parser.add_argument(
        "--to",
        type=lambda text: [harness.letters(generation) for generation in text.split(",")],
        default=[],
        help="the generations that follow --servers, as in ppp,ccc (default: one like the first)",
    )


def validate(options: Options) -> None:
    harness.validate(options, "".join(options.to))
    if any(len(generation) != len(options.servers) for generation in options.to):
        raise UsageError("each generation of --to must have as many letters as --servers")


def main(options: Options) -> int:
    return harness.run(options, _replace)


def _replace(cluster: Cluster, options: Options) -> Report:
    workload = Workload(cluster, options.seed)
    joins, leaves = [], []
    for generation in options.to or [options.servers]:
        for letter, old in zip(generation, list(cluster.nodes), strict=True):
            joins.append(_join(cluster, cluster.create(harness.binary_for(letter, options))))
            workload.update_servers()
            leaves.append(_leave(cluster, old))
            workload.update_servers()
            time.sleep(2)
    report = workload.finish()
    report.figures |= {"voter_after_s": joins, "left_after_s": leaves}
    return report


def _join(cluster: Cluster, node: Node) -> float:
    node.configure(cluster.nodes)
    cluster.begin_event("join", node)
    node.start()
    cluster.nodes.append(node)
    return round(cluster.wait_healthy(), 1)


def _leave(cluster: Cluster, node: Node) -> float:
    cluster.begin_event("leave of the leader" if node is cluster.leader() else "leave", node)
    node.process.terminate()
    took = seconds_until(f"{node.name} exits", lambda: not node.running)
    cluster.nodes.remove(node)
    cluster.wait_healthy()
    return round(took, 1)
