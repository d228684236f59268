"""Thousands of callers read without pause, while about 50 calls a second write. The writes must stay fast."""

import argparse
import json

from faults.cluster import harness, judge, stalls
from faults.cluster.cluster import Cluster
from faults.cluster.workload import Workload
from faults.lab.processes import run
from faults.options import Options, positive

validate = harness.validate


def add_arguments(parser: argparse.ArgumentParser) -> None:
    harness.add_arguments(parser)
    harness.add_seconds(parser)
    parser.add_argument("--callers", type=positive, default=4000, help="concurrent readers (default: 4000)")
    parser.add_argument("--p99-ms", type=positive, default=100, help="the limit for writes at p99 (default: 100)")


def main(options: Options) -> int:
    return harness.run(options, _flood)


def _flood(cluster: Cluster, options: Options) -> judge.Report:
    cluster.fill(5000)
    workload = Workload(cluster, options.seed, "-writers", 3, "-every", "150ms")
    servers = ",".join(node.address for node in cluster.nodes)
    leader = cluster.leader()
    roles = {node.address: "leader" if node is leader else node.name for node in cluster.nodes}
    recorder = stalls.Recorder(cluster.nodes, workload.pid)
    flags = ["-servers", servers, "-seconds", options.seconds, "-callers", options.callers]
    cluster.begin_event("flood")
    with recorder.recording():
        reads = run("nice", cluster.client, "flood", *flags)
    cluster.end_event()
    report = workload.finish()
    flood = cluster.events[-1]
    writes = [write for write in workload.steady_writes() if flood.end and flood.start <= write.start <= flood.end]
    report.figures |= {"write_ms": judge.latency_ms(writes), "flood": json.loads(reads)}
    report.figures["write_ms_through"] = {
        role: judge.latency_ms(write for write in writes if write.server == address) for address, role in roles.items()
    }
    report.figures |= stalls.explain(writes, options.p99_ms, recorder.readings, roles)
    report.faults += judge.latency_faults(writes, options.p99_ms)
    if not report.figures["flood"]["responses_per_s"]:
        report.faults.append("the readers got no responses")
    return report
