"""With default deny and 10,000 keys, a caller without a token sends transactions of 100 get-tree operations at once.

They must not cause an election, and no server's peak memory may grow by 500 MB.
"""

import argparse

from faults.lab import ACL, Refused, cluster, flood, leader, request, verdict
from faults.load.datacenter import set_keys
from faults.options import Options, positive


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--transactions", type=positive, default=8, help="how many are sent at once (default: 8)")
    parser.add_argument("--multiplier", type=positive, default=1, help="raft_multiplier (default: 1)")


def main(options: Options) -> int:
    servers = cluster(options.binary, acl=ACL, performance={"raft_multiplier": options.multiplier})
    server = leader(servers)
    flood(server.addr, set_keys("k/", 10_000, "v", per_transaction=100), 2)
    term, cpu, peaks = server.term(), server.cpu(), [member.mb("VmHWM") for member in servers]
    transaction = request("Txn.Apply", {"Ops": [{"KV": {"Verb": "get-tree", "DirEnt": {"Key": "k/"}}}] * 100}, token="")
    try:
        flood(server.addr, [transaction] * options.transactions, options.transactions)
    except Refused as error:
        print("a transaction was refused:", error)
    for member in servers:
        member.settle()
    final_term = leader(servers, 120).ready().term()
    growth = [member.mb("VmHWM") - peak for member, peak in zip(servers, peaks, strict=True)]
    print(f"the leader's CPU: {server.cpu() - cpu:.1f} s")
    restarted = servers[-1]
    restarted.stop()
    restarted.start().ready().settle()
    print(f"a restart replays the log with a peak of {restarted.mb('VmHWM')} MB and {restarted.cpu():.1f} s of CPU")
    return verdict(
        final_term == term and max(growth) < 500, f"term {term} -> {final_term}; peak memory grew by {growth} MB"
    )
