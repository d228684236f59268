"""One transaction changes a node that has 2,000 services hundreds of times. It must not cause an election."""

import argparse

from faults.lab import Json, Refused, cluster, flood, leader, request, verdict
from faults.options import Options, positive


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--operations", type=positive, default=400, help="of the transaction (default: 400)")
    parser.add_argument("--multiplier", type=positive, default=1, help="raft_multiplier (default: 1)")


def main(options: Options) -> int:
    servers = cluster(options.binary, performance={"raft_multiplier": options.multiplier})
    flood(leader(servers).addr, (request("Catalog.Register", _instance(number)) for number in range(2000)), 64)
    server = leader(servers)
    term, cpu = server.term(), server.cpu()
    operations = [
        {"Node": {"Verb": "set", "Node": {"Node": "external", "Address": f"10.0.0.{2 + number % 2}"}}}
        for number in range(options.operations)
    ]
    try:
        errors = server.call("Txn.Apply", {"Ops": operations}, timeout=600)["Errors"]
        outcome = f"rolled back: {errors[0]}" if errors else "applied"
    except Refused as error:
        outcome = f"refused: {error}"
    for member in servers:
        member.settle()
    print(f"the transaction took {server.cpu() - cpu:.1f} s of the leader's CPU, and was {outcome}")
    final_term = leader(servers, 120).ready().term()
    return verdict(final_term == term, f"term {term} -> {final_term}")


def _instance(number: int) -> Json:
    name = f"external-{number}"
    check = {"CheckID": f"check-{number}", "ServiceID": name}
    return {"Node": "external", "Address": "10.0.0.1", "Service": {"Service": name}, "Check": check}
