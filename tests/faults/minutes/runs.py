"""Runs a history on a program, and stores the result so that it can be judged again."""

import functools
import hashlib
import json
from dataclasses import dataclass
from pathlib import Path

from faults.lab import Failure
from faults.lab.trials import run_trial
from faults.minutes.history import History
from faults.minutes.judge import SETUP_FAILED, Run

_SETUPS_MAX = 2


@dataclass(frozen=True)
class Program:
    name: str
    binary: Path
    plants: tuple[str, ...] = ()
    """Deliberate faults, from the module `plants`."""


def measure(history: History, program: Program, results: Path | None = None) -> Run | Failure:
    """Returns the result of a run, or why there is none. A run that the folder `results` has is not repeated."""
    file = results / file_name(history, program) if results else None
    if file and file.exists():
        stored: Run = json.loads(file.read_text())
        return stored
    run = _run(history, program, _SETUPS_MAX)
    if file and not isinstance(run, Failure):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(run))
    return run


def file_name(history: History, program: Program) -> str:
    """The name of a stored result. Another build or another history has another name."""
    inputs = json.dumps([_digest(program.binary), program.plants, history.to_json()])
    return f"{history.seed}-{program.name}-{hashlib.sha256(inputs.encode()).hexdigest()[:12]}.json"


@functools.cache
def _digest(binary: Path) -> str:
    with binary.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _run(history: History, program: Program, setups: int) -> Run | Failure:
    label, arguments = f"{history.seed}-{program.name}", (program.binary, history.to_json(), *program.plants)
    try:
        run: Run = run_trial(label, "faults.minutes.trial", *arguments)
    except Failure as failure:
        return _run(history, program, setups - 1) if setups > 1 and SETUP_FAILED in str(failure) else failure
    return run
