"""Runs one case or seed in namespaces of its own: CASE|SEED SYSTEM BINARY PEER."""

import sys
from pathlib import Path

from faults.lab.trials import be_trial
from faults.links.cases import CASES, Programs
from faults.links.history import generate, play


def _run(name: str, system: str, binary: str, peer: str) -> object:
    if name in CASES:
        return CASES[name](Programs(Path(binary), Path(peer), is_tonic=system == "tonic"))
    return play(generate(int(name)), Path(peer), system)


if __name__ == "__main__":
    be_trial(lambda: _run(*sys.argv[1:]))
