"""Kills the leader, a follower, two servers or all, and restarts them with their data, again and again."""

import argparse
import random
import time
from collections.abc import Callable

from faults.cluster import harness
from faults.cluster.cluster import Cluster
from faults.cluster.judge import Report
from faults.cluster.node import Node
from faults.cluster.workload import Workload
from faults.options import Options

validate = harness.validate


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser)
    harness.add_seconds(parser)
    harness.add_faults(parser, {**harness.WORKLOAD_FAULTS, "wipe": "all servers lose their data"})


def main(options: Options) -> int:
    return harness.run(options, _wipe if options.fault == "wipe" else crash_repeatedly)


def crash_repeatedly(cluster: Cluster, options: Options, crash: Callable[[Node], None] = Node.kill) -> Report:
    def inject(kind: str, rng: random.Random) -> None:
        nodes = harness.victims(cluster, kind, rng)
        cluster.begin_event(f"{options.scenario} {kind}", *nodes)
        for node in nodes:
            crash(node)
        # After 20 s the leader has truncated the entries that the follower lacks.
        time.sleep(rng.choice([0, 1, 5, 20 if kind == "follower" else 8]))
        for node in nodes:
            node.start()

    return harness.inject_repeatedly(cluster, options, ["leader", "follower", "two", "all"], inject)


def crash_all_once(cluster: Cluster, options: Options, crash: Callable[[Node], None]) -> Report:
    workload = Workload(cluster, options.seed)
    time.sleep(5)
    for node in cluster.nodes:
        crash(node)
    for node in cluster.nodes:
        node.start()
    return workload.finish()


def _wipe(cluster: Cluster, options: Options) -> Report:
    """No server keeps its data: it would refuse the others' new cluster, and the history would never be judged."""
    return crash_all_once(cluster, options, Node.wipe)
