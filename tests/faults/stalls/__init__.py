"""Histories in which a server pauses, stalls or lags, and a remedy can do more harm than waiting.

Some cases have Consul as a peer. All of them hold with Consul as `--binary`.
"""

import argparse

from faults.lab.trials import check_cases
from faults.options import Options, UsageError, positive
from faults.stalls.cases import CASES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES), metavar="CASE", help=", ".join(CASES))
    parser.add_argument("--jobs", type=positive, default=5, help="cases at a time (default: 5)")


def main(options: Options) -> int:
    if not options.consul:
        raise UsageError("stalls needs --consul PATH, as a peer")
    return check_cases("faults.stalls.trial", options.cases, options.jobs, options.binary, options.consul)
