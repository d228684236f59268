"""Runs one case: `python3 -m faults.failed_servers.trial CASE BINARY`."""

import sys
from pathlib import Path

from faults.failed_servers.cases import CASES
from faults.lab.bed import Bed
from faults.lab.trials import be_trial

if __name__ == "__main__":
    _case, _binary = sys.argv[1:]
    be_trial(lambda: CASES[_case](Bed(Path(_binary))))
