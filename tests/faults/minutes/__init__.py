"""Seeded bad minutes, while applications call through client agents.

A seed picks one or two datacenters, and two to four faults: pauses, stalled, lossy or refused links, lag, a frozen
subscriber, overload, an isolated agent, a server outside the WAN pool, a follower that cannot forward, or an address
that another cluster takes over. One violation of a safety property fails the seed. With --consul, proconsul must also
serve the calls that Consul serves, about as fast, with at most twice its dials and attempts. tests/faults/README.md has
the rules.
"""

import argparse
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from faults.lab import Checks, Failure
from faults.lab.trials import run_trial, side_by_side
from faults.minutes import judge
from faults.minutes.history import QUICK_SEEDS, History, generate
from faults.options import Options, UsageError, positive

_SETUPS_MAX = 2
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


@dataclass(frozen=True)
class Program:
    name: str
    binary: Path
    plants: tuple[str, ...] = ()
    """Deliberate faults, from the module `plants`."""


@dataclass
class Comparison:
    ours: list[judge.Run] = field(default_factory=list)
    consuls: list[judge.Run] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)

    @property
    def is_starved(self) -> bool:
        return any(run["starved"] > judge.STARVED_SHARE for run in self.ours + self.consuls)


def main(options: Options) -> int:
    ours = Program("proconsul", options.binary)
    consul = Program("consul", options.consul) if options.consul else None
    histories = [generate(seed) for seed in options.seeds]
    if options.faults:
        histories = [history.only(options.faults) for history in histories]
    checks, comparisons = Checks(), []
    for history, comparison in side_by_side(
        lambda history: compare(history, ours, consul), histories, options.jobs, _STAGGER_SECONDS
    ):
        comparisons.append(comparison)
        lines = [f"seed {history.seed}{' (starved)' * comparison.is_starved}: {history}", *comparison.faults]
        if not comparison.faults:
            dismissed = judge.sightings(comparison.ours[:1], comparison.consuls[:1])
            lines += [f"not repeated: {line}" for line in judge.summary({k: v[0] for k, v in dismissed.items()})]
        for run in comparison.ours[:1]:
            lines += [f"exempt: {line}" for line in judge.summary(run["exempt"])]
        for run in comparison.consuls[:1]:
            lines += [f"with Consul: {line}" for line in judge.summary(run["anomalies"] | run["exempt"])]
        checks.check(not comparison.faults, "\n       ".join(lines))
    starved = sum(comparison.is_starved for comparison in comparisons)
    checks.check(
        starved <= len(comparisons) // 10,
        f"{starved} of {len(comparisons)} seeds were starved of CPU time; beyond a tenth, lower --jobs",
    )
    measured = [comparison for comparison in comparisons if comparison.ours]
    print(f"In the first round of {len(measured)} seeds:")
    print(_totals("proconsul", [comparison.ours[0] for comparison in measured]))
    if consul:
        print(_totals("Consul", [run for comparison in measured for run in comparison.consuls[:1]]))
    else:
        print("  Without --consul, only the safety properties were checked.")
    return checks.exit_code()


def compare(history: History, program: Program, reference: Program | None) -> Comparison:
    """Runs a history for as many rounds as its verdict needs."""
    comparison, found = Comparison(), None
    try:
        while found is None:
            with ThreadPoolExecutor(1) as beside:
                theirs = [beside.submit(_run, history, reference)] if reference else []
                comparison.ours.append(_run(history, program))
                comparison.consuls += [run.result() for run in theirs]
            found = judge.verdict(comparison.ours, comparison.consuls)
        comparison.faults = judge.summary(found)
    except Failure as failure:
        comparison.faults = [*judge.summary(judge.verdict(comparison.ours, []) or {}), f"not measured: {failure}"]
    return comparison


def _run(history: History, program: Program, setups: int = _SETUPS_MAX) -> judge.Run:
    label, arguments = f"{history.seed}-{program.name}", (program.binary, history.to_json(), *program.plants)
    try:
        run: judge.Run = run_trial(label, "faults.minutes.trial", *arguments)
    except Failure as failure:
        if setups == 1 or judge.SETUP_FAILED not in str(failure):
            raise
        return _run(history, program, setups - 1)
    return run


def _totals(program: str, runs: list[judge.Run]) -> str:
    loads = [run["load"]["the history"] for run in runs]
    errors = [(name.startswith("freshness"), error) for run in runs for name, error in run["calls"].items()]
    return (
        f"  {program}: {sum(bool(run['anomalies']) for run in runs)} seeds with an anomaly, "
        f"{sum(load['calls'] for load in loads)} calls, "
        f"{sum(bool(error) for is_view, error in errors if not is_view)} failures, "
        f"{sum(bool(error) for is_view, error in errors if is_view)} outdated views, "
        f"{sum(load['attempts'] for load in loads)} attempts, {sum(load['dials'] for load in loads)} dials"
    )
