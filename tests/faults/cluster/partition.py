"""Partitions the network between the servers for 2 to 12 s, in five shapes. The client still reaches every server."""

import argparse
import random
import time
from collections.abc import Callable

from faults.cluster import harness
from faults.cluster.cluster import Cluster
from faults.cluster.judge import Report
from faults.options import Options

_SHAPES: dict[str, Callable[[int, int], bool]] = {
    "leader isolated": lambda sender, receiver: 0 in (sender, receiver),
    "leader cannot receive": lambda _, receiver: receiver == 0,
    "leader cannot send": lambda sender, _: sender == 0,
    "one link of the leader": lambda sender, receiver: {sender, receiver} == {0, 1},
    "all isolated": lambda *_: True,
}
"""Whether packets from one server to another are dropped. Servers are numbered, and the leader is 0."""

validate = harness.validate


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser)
    harness.add_seconds(parser)
    harness.add_faults(parser, harness.WORKLOAD_FAULTS)


def main(options: Options) -> int:
    return harness.run(options, _partition_repeatedly)


def _partition_repeatedly(cluster: Cluster, options: Options) -> Report:
    def inject(shape: str, rng: random.Random) -> None:
        leader = cluster.leader()
        nodes = sorted(cluster.nodes, key=lambda node: node is not leader)
        cluster.begin_event(shape, nodes[0])
        for receiver, node in enumerate(nodes):
            node.drop_packets_from(
                [other for sender, other in enumerate(nodes) if other is not node and _SHAPES[shape](sender, receiver)]
            )
        time.sleep(rng.choice([2, 6, 12]))
        for node in nodes:
            node.drop_packets_from([])

    return harness.inject_repeatedly(cluster, options, list(_SHAPES), inject)
