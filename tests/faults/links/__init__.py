"""Calls and streams on links with a rate, a bounded queue, loss, jitter and outages.

First come the fixed cases, and then the seeds. Each seed runs on net/rpc, on gRPC and on tonic at the same time, on
equal links. No call may fail that tonic completes. Over all seeds, each kind of transfer gets at least 0.8 of tonic's
rate, and a small call beside it waits at most 1.25 times as long as tonic's.
"""

import argparse

from faults.build import build, executable
from faults.lab import Checks, is_consul
from faults.lab.trials import check_cases, run_trial, side_by_side
from faults.links import judge
from faults.links.cases import CASES
from faults.links.history import Run, generate
from faults.options import Options, positive

SEEDS = 64
"""The default. The totals of fewer seeds are too noisy, and are not compared."""
_TRIAL = "faults.links.trial"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cases", nargs="*", choices=CASES, metavar="CASE", help="only these: " + ", ".join(CASES))
    parser.add_argument("--seeds", nargs="*", type=positive, metavar="SEED", help=f"only these (all: 1 to {SEEDS})")
    parser.add_argument("--tonic", action="store_true", help="put tonic in proconsul-rpc's place, to check the judge")
    parser.add_argument("--jobs", type=positive, default=4, help="cases or seeds at a time (default: 4)")
    parser.add_argument(
        "--peer", type=executable, metavar="PATH", help="the example `links_peer` (default: a debug build)"
    )


def main(options: Options) -> int:
    options.peer = options.peer or build("--peer", "--workspace", "--example", "links_peer")
    is_tonic = options.tonic or is_consul(options.binary)
    codes = []
    if options.cases is not None or options.seeds is None:
        arguments = ("tonic" if is_tonic else "proconsul", options.binary, options.peer)
        codes.append(check_cases(_TRIAL, options.cases or CASES, options.jobs, *arguments))
    if options.seeds is not None or options.cases is None:
        codes.append(_compare(options, ["tonic"] if is_tonic else ["netrpc", "grpc"]))
    return max(codes)


def _compare(options: Options, systems: list[str]) -> int:
    columns = [*systems, "tonic"]

    def run_seed(seed: int) -> list[Run]:
        def run(column: int) -> Run:
            system = columns[column]
            result: Run = run_trial(f"{seed}-{system}", _TRIAL, seed, system, options.binary, options.peer)
            return result

        runs = dict(side_by_side(run, range(len(columns)), len(columns)))
        return [runs[column] for column in range(len(columns))]

    print(f"| seed | kB/s, wait in seconds, failed calls: {' | '.join(columns)} |", flush=True)
    results = {}
    for seed, runs in side_by_side(run_seed, options.seeds or range(1, SEEDS + 1), options.jobs, stagger=2):
        results[seed] = runs
        cells = (
            f"{run['bytes_per_second'] / 1e3:.0f}, {run['wait_seconds']:.2f}, {len(run['failures'])}" for run in runs
        )
        print(f"| {seed}: {generate(seed)} | {' | '.join(cells)} |", flush=True)

    checks = Checks()
    tonics = {seed: runs[-1] for seed, runs in results.items()}
    # A seed in which tonic fails would excuse the same failures of the other systems.
    checks.check(not any(run["failures"] for run in tonics.values()), "tonic completes every call")
    for column, system in enumerate(systems):
        ours = {seed: runs[column] for seed, runs in results.items()}
        totals = judge.totals(ours, tonics) if len(results) >= SEEDS else []
        for holds, text in [judge.failed_calls(ours, tonics), *totals]:
            checks.check(holds, f"{system}: {text}")
    if len(results) < SEEDS:
        print(f"rates and waits are compared only in a run of {SEEDS} seeds or more")
    return checks.exit_code()
