"""Compares the runs of one RPC system with tonic's runs of the same seeds."""

from collections.abc import Iterator, Mapping
from statistics import geometric_mean

from faults.links.history import KINDS, Run, generate

RATE_RATIO_MIN = 0.8
WAIT_RATIO_MAX = 1.25

Runs = Mapping[int, Run]


def failed_calls(ours: Runs, tonics: Runs) -> tuple[bool, str]:
    lines = ""
    for seed, run in sorted(ours.items()):
        if names := [name for name in run["failures"] if name not in tonics[seed]["failures"]]:
            lines += f"\n       seed {seed}: {len(names)} calls; {names[0]} {run['failures'][names[0]]}"
    return not lines, f"no call fails that tonic completes{lines}"


def totals(ours: Runs, tonics: Runs) -> Iterator[tuple[bool, str]]:
    """The links differ by orders of magnitude, so a total is a geometric mean, in which each seed weighs the same."""
    for kind in KINDS:
        seeds = [seed for seed in ours if generate(seed).kind == kind]
        rate = geometric_mean(ours[seed]["bytes_per_second"] / tonics[seed]["bytes_per_second"] for seed in seeds)
        wait = geometric_mean(ours[seed]["wait_seconds"] / tonics[seed]["wait_seconds"] for seed in seeds)
        yield rate >= RATE_RATIO_MIN, f"{kind}: {rate:.2f} of tonic's rate (at least {RATE_RATIO_MIN})"
        yield wait <= WAIT_RATIO_MAX, f"{kind}: small calls wait {wait:.2f} times as long (at most {WAIT_RATIO_MAX})"
