"""Kills a follower, then all servers, with many keys on disk, and times how long each restart takes."""

import argparse
import time

from faults.cluster import harness, judge
from faults.cluster.cluster import Cluster, seconds_until
from faults.cluster.node import Node, NodeSettings
from faults.lab import Json, Refused, wait_for
from faults.options import Options, positive

validate = harness.validate


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser, short_logs=False)
    parser.add_argument("--keys", type=positive, default=300_000, help="how many keys are stored (default: 300000)")


def main(options: Options) -> int:
    return harness.run(options, _restart, NodeSettings(options.multiplier, trailing_logs=None))


def _restart(cluster: Cluster, options: Options) -> judge.Report:
    figures: dict[str, Json] = {"keys": options.keys, "fill_s": cluster.fill(options.keys)}
    last_key, leader = f"fill/{options.keys - 1:07d}", cluster.leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    figures |= {"disk_mb": follower.disk_mb(), "memory_mb": follower.memory_mb()}
    figures["follower"] = _restart_follower(cluster, follower, last_key)
    cluster.wait_healthy()
    figures["all"] = _restart_all(cluster, last_key)
    cluster.wait_healthy()
    figures["memory_after_mb"] = follower.memory_mb()
    faults = judge.store_faults(cluster.differing_stores())
    if not faults:
        kept = sum(line.startswith('"fill/') for line in cluster.dump_file(follower).read_text().splitlines())
        if kept != options.keys:
            faults.append(f"{kept} of {options.keys} keys are left")
    return judge.Report(faults, figures)


def _has(cluster: Cluster, node: Node, key: str, **consistency: bool) -> bool | None:
    """None if the server gives no response."""
    try:
        return bool(cluster.call(node, "KVS.Get", 2, Key=key, **consistency)["Entries"])
    except Refused:
        return None


def _restart_follower(cluster: Cluster, follower: Node, key: str) -> dict[str, float]:
    response_times: list[float] = []

    def has_its_data() -> bool | None:
        found = _has(cluster, follower, key, AllowStale=True)
        if found is not None:
            response_times.append(round(time.monotonic() - began, 2))
        return found

    follower.kill()
    began = time.monotonic()
    follower.start()
    wait_for("the restarted follower has its data", has_its_data, 300, pause=0.02)
    return {
        "responds_after_s": response_times[0],
        "has_its_data_after_s": response_times[-1],
        "responses_without_data": len(response_times) - 1,
    }


def _restart_all(cluster: Cluster, key: str) -> dict[str, float]:
    def readable() -> bool:
        return any(_has(cluster, node, key, RequireConsistent=True) for node in cluster.nodes)

    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.start()
    return {"consistent_read_after_s": round(seconds_until("a consistent read", readable, 300), 2)}
