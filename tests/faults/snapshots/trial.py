"""Runs one case: `python3 -m faults.snapshots.trial CASE BINARY CONSUL`."""

import sys
from pathlib import Path

from faults.lab.bed import Bed
from faults.lab.trials import be_trial
from faults.snapshots.cases import CASES

if __name__ == "__main__":
    _case, _binary, _consul = sys.argv[1:]
    be_trial(lambda: CASES[_case](Bed(Path(_binary)), Path(_consul)))
