"""Cuts the power of the leader, a follower, two servers or all: what they had not synced to disk is lost."""

import argparse
import functools

from faults import needs
from faults.cluster import harness
from faults.cluster.cluster import Cluster
from faults.cluster.judge import Report
from faults.cluster.kill import crash_all_once, crash_repeatedly
from faults.cluster.node import Node, NodeSettings
from faults.lab.processes import run
from faults.options import Options

_SYNCS = "fsync,fdatasync,syncfs,sync_file_range"
_WITHOUT_SYNCS = f"strace -D -f --seccomp-bpf -qq -o /dev/null -e trace={_SYNCS} -e inject={_SYNCS}:retval=0".split()


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser)
    harness.add_seconds(parser)
    harness.add_faults(parser, {**harness.WORKLOAD_FAULTS, "nosync": "syncs succeed without effect, by strace"})


def validate(options: Options) -> None:
    harness.validate(options)
    if options.fault == "nosync":
        needs.require("--fault nosync", [needs.STRACE])


def main(options: Options) -> int:
    if options.fault == "nosync":
        settings = NodeSettings(options.multiplier, trailing_logs=None, own_disk=True, wrapper=_WITHOUT_SYNCS)
        return harness.run(options, _lose_unsynced_entries, settings)
    settings = NodeSettings(options.multiplier, options.trailing, own_disk=True)
    return harness.run(options, functools.partial(crash_repeatedly, crash=Node.cut_power), settings)


def _lose_unsynced_entries(cluster: Cluster, options: Options) -> Report:
    """Only log entries may be lost. With other files damaged, no server starts, and the history is never judged."""
    for node in cluster.nodes:
        run("sync", "--file-system", node.data)
    return crash_all_once(cluster, options, Node.cut_power)
