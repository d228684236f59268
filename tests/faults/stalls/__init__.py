"""Histories in which a server pauses, stalls or lags, and a remedy can do more harm than waiting.

Some cases have Consul as a peer. All of them hold with Consul as `--binary`.
"""

import argparse

from faults.lab import Checks, Failure
from faults.lab.trials import run_trial, side_by_side
from faults.options import Options, UsageError, positive
from faults.stalls.cases import CASES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES), metavar="CASE", help=", ".join(CASES))
    parser.add_argument("--jobs", type=positive, default=5, help="cases at a time (default: 5)")


def main(options: Options) -> int:
    if not options.consul:
        raise UsageError("stalls needs --consul PATH, as a peer")

    def run(name: str) -> tuple[bool, str]:
        try:
            holds, seen = run_trial(name, "faults.stalls.trial", name, options.binary, options.consul)
        except Failure as failure:
            return False, f"not measured: {failure}"
        return holds, seen

    checks = Checks()
    for name, (holds, seen) in side_by_side(run, options.cases, options.jobs, stagger=2):
        checks.check(holds, f"{name}: {seen}")
    return checks.exit_code()
