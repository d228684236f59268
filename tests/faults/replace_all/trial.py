"""Runs one case: `python3 -m faults.replace_all.trial CASE BINARY`."""

import sys
from pathlib import Path

from faults.lab.bed import Bed
from faults.lab.trials import be_trial
from faults.replace_all.cases import CASES, replace_all

if __name__ == "__main__":
    _case, _binary = sys.argv[1:]
    be_trial(lambda: replace_all(Bed(Path(_binary)), CASES[_case]))
