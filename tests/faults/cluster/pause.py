"""Stops the leader, a follower or two servers by SIGSTOP for 1 to 12 s, while requests keep arriving at them."""

import argparse
import random
import time

from faults.cluster import harness
from faults.cluster.cluster import Cluster
from faults.cluster.judge import Report
from faults.options import Options

validate = harness.validate


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser)
    harness.add_seconds(parser)
    harness.add_faults(parser, harness.WORKLOAD_FAULTS)


def main(options: Options) -> int:
    return harness.run(options, _pause_repeatedly)


def _pause_repeatedly(cluster: Cluster, options: Options) -> Report:
    def inject(kind: str, rng: random.Random) -> None:
        nodes = harness.victims(cluster, kind, rng)
        cluster.begin_event(f"pause {kind}", *nodes)
        for node in nodes:
            node.pause()
        time.sleep(rng.choice([1, 3, 6, 12]))
        for node in nodes:
            node.resume()

    return harness.inject_repeatedly(cluster, options, ["leader", "leader", "follower", "two"], inject)
