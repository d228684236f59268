"""Seeded bad minutes, while applications call through client agents.

A seed picks one or two datacenters, a round trip of 1 to 50 ms, and two to four faults: pauses, stalled, lossy or
refused links, lag, a frozen subscriber, overload, an isolated agent, a server outside the WAN pool, a follower that
cannot forward, or an address that another cluster takes over. Every third seed above 1000 has a partition instead,
which heals just after the agent has left its server. One violation of a safety property fails the seed. With --consul,
the failures, latencies and load of all seeds together are compared with Consul's. tests/faults/README.md has the rules.
"""

import argparse
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults.lab import Checks, Failure
from faults.lab.trials import side_by_side
from faults.minutes import judge
from faults.minutes.history import QUICK_SEEDS, History, generate
from faults.minutes.judge import Run
from faults.minutes.runs import Program, measure
from faults.options import Options, UsageError, positive

_STAGGER_SECONDS = 6
"""Starting processes costs most of the CPU time, so the first seeds do not begin together."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--seeds",
        type=lambda text: QUICK_SEEDS if text == "quick" else numbers(text),
        default=range(1, 101),
        help="as in 7,20-29, or `quick` for a few that have every kind of fault (default: 1-100)",
    )
    parser.add_argument("--faults", type=numbers, help="shorten each history to the faults with these numbers")
    parser.add_argument("--jobs", type=positive, default=8, help="seeds at a time (default: 8)")
    parser.add_argument(
        "--results", type=Path, metavar="DIR", help="store each run in this folder, and repeat none that it already has"
    )


def validate(options: Options) -> None:
    for history in map(generate, options.seeds if options.faults else ()):
        if (count := len(history.faults)) < max(options.faults):
            raise UsageError(f"--faults: seed {history.seed} has only the faults 1 to {count}")


def numbers(text: str) -> list[int]:
    """The type of an option that lists numbers and ranges."""
    ranges = [[positive(end) for end in part.split("-", 1)] for part in text.split(",")]
    if any(ends[0] > ends[-1] for ends in ranges):
        raise argparse.ArgumentTypeError(f"{text!r} has a range that ends before it begins")
    return [number for ends in ranges for number in range(ends[0], ends[-1] + 1)]


def main(options: Options) -> int:
    programs = [Program("proconsul", options.binary)]
    if options.consul:
        programs.append(Program("consul", options.consul))
    histories = [generate(seed) for seed in options.seeds]
    if options.faults:
        histories = [history.only(options.faults) for history in histories]

    def on_each_program(history: History) -> list[Run | Failure]:
        with ThreadPoolExecutor(len(programs)) as pool:
            return list(pool.map(lambda program: measure(history, program, options.results), programs))

    checks, measured = Checks(), []
    for history, results in side_by_side(on_each_program, histories, options.jobs, _STAGGER_SECONDS):
        checks.check(*seed_verdict(history, results))
        if len(runs := [run for run in results if not isinstance(run, Failure)]) == len(programs):
            measured.append(runs)
    starved = sum(any(run["starved"] > judge.STARVED_SHARE for run in runs) for runs in measured)
    checks.check(
        starved <= len(histories) // 10,
        f"{starved} of {len(histories)} seeds were starved of CPU time; beyond a tenth, lower --jobs",
    )
    by_program = list(zip(*measured, strict=True))
    for program, its_runs in zip(programs, by_program, strict=False):
        print(f"{program.name}: {_summary(its_runs)}")
    if options.consul and len(measured) >= judge.SEEDS_MIN:
        for total in judge.totals(*by_program):
            checks.check(total.holds, str(total))
    else:
        print(f"Only safety was judged. The comparison of totals needs --consul, and {judge.SEEDS_MIN} seeds or more.")
    return checks.exit_code()


def seed_verdict(history: History, results: Sequence[Run | Failure]) -> tuple[bool, str]:
    """Whether a seed passes, and its report. `results` has proconsul's, followed by Consul's if there is one."""
    faults: list[str] = []
    notes: list[str] = []
    for prefix, run in zip(("", "with Consul: "), results, strict=False):
        if isinstance(run, Failure):
            faults.append(f"{prefix}not measured: {run}")
            continue
        violations = [f"{prefix}{kind}: {evidence}" for kind, evidence in run["anomalies"].items()]
        (notes if prefix else faults).extend(violations)
        notes += [f"{prefix}exempt: {kind}: {evidence}" for kind, evidence in run["exempt"].items()]
        if run["starved"] > judge.STARVED_SHARE:
            notes.append(f"{prefix}starved of CPU time")
    return not faults, "\n       ".join([f"seed {history.seed}: {history}", *faults, *notes])


def _summary(runs: Sequence[Run]) -> str:
    figures = [
        f"{sum(bool(run['anomalies']) for run in runs)} of {len(runs)} seeds with a violation",
        f"{sum(len(run['calls']) for run in runs)} calls",
        f"{sum(run['given_up'] for run in runs)} given-up writes",
        *(f"{sum(map(count.of, runs))} {name}" for name, count in judge.COUNTS.items()),
        *(f"p{rank} {judge.latency(runs, rank):g} s" for rank in judge.PERCENTILES),
    ]
    return ", ".join(figures)
