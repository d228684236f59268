"""Three new servers join three old ones, which then stop one at a time without leaving, while an agent writes.

The new servers must end up as the only voters, accept writes, and have every acknowledged write.
"""

import argparse

from faults.lab.trials import check_cases
from faults.options import Options
from faults.replace_all.cases import CASES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES), metavar="CASE", help=", ".join(CASES))


def main(options: Options) -> int:
    return check_cases("faults.replace_all.trial", options.cases, len(CASES), options.binary)
