"""Followers that need snapshots, behind narrow links and under steady writes.

All cases hold with Consul as `--binary`. The case `follower-of-consul` has Consul as its leader, and is among the
default cases only with `--consul`. The case `large-state` takes four minutes and 2 GB, and runs only if it is named.
"""

import argparse

from faults.lab.trials import check_cases
from faults.options import Options, UsageError, positive
from faults.snapshots.cases import CASES

_WITH_CONSUL = "follower-of-consul"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cases", nargs="+", choices=CASES, metavar="CASE", help=", ".join(CASES))
    parser.add_argument("--jobs", type=positive, default=2, help="cases at a time (default: 2)")


def main(options: Options) -> int:
    usual = ["returning-follower", "reload", "thin-link", *([_WITH_CONSUL] if options.consul else [])]
    cases = options.cases or usual
    if _WITH_CONSUL in cases and not options.consul:
        raise UsageError(f"{_WITH_CONSUL} needs --consul PATH, as a peer")
    return check_cases("faults.snapshots.trial", cases, options.jobs, options.binary, options.consul or "")
