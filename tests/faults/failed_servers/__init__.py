"""Histories in which a client agent has to leave a server, a call has to outlast an election, or a follower is slow.

They hold with Consul as `--binary`, unless its keepalive happens to expire during a pause. The exceptions are
`peerings-at-a-paused-leader` and `grpc-writes-at-a-paused-leader`, where Consul's calls wait for that keepalive, and
the writes that are given up at a lost follower or a former leader, which Consul delivers late.
"""

import argparse

from faults.failed_servers.cases import CASES
from faults.lab.trials import check_cases
from faults.options import Options, positive


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES), metavar="CASE", help=", ".join(CASES))
    parser.add_argument("--jobs", type=positive, default=3, help="cases at a time (default: 3)")


def main(options: Options) -> int:
    return check_cases("faults.failed_servers.trial", options.cases, options.jobs, options.binary)
