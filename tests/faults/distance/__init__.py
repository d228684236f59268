"""Measures writes, reads and large replies in round trips, with latency on the RPC port of every server.

Each figure is the median of its repeats. A row with a goal fails the run if its figure, rounded to one decimal, is
higher. Data is in memory, there is no TLS, and TCP begins with a large window, so that the programs' own round trips
are counted. Their CPU time counts too: give a debug build or a busy machine a longer round trip.
"""

import argparse
from statistics import median

from faults.distance.parts import GOALS, PARTS
from faults.lab import verdict
from faults.lab.trials import run_trial
from faults.options import Options, positive


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="what to measure (default: all)")
    parser.add_argument("--round-trip", type=positive, default=80, metavar="MS", help="of each link (default: 80)")
    parser.add_argument("--repeats", type=positive, default=3, help="of each measurement (default: 3)")


def main(options: Options) -> int:
    print(f"| round trips of {options.round_trip} ms | median | repeats | goal |\n|---|--:|--:|--:|", flush=True)
    missed = []
    for part in options.parts:
        rows = run_trial(part, "faults.distance.trial", part, options.binary, options.round_trip, options.repeats)
        for name, repeats in rows.items():
            figure, goal = median(repeats), GOALS.get(name)
            print(f"| {name} | {figure:.2f} | {' '.join(f'{it:.2f}' for it in repeats)} | {goal or ''} |", flush=True)
            if goal and round(figure, 1) > goal:
                missed.append(name)
    return verdict(not missed, f"above the goal: {'; '.join(missed)}" if missed else "no row is above its goal")
