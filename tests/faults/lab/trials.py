"""Parts of a scenario that run side by side, each in a process of its own, which can enter its own namespaces."""

import json
import os
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import NoReturn

from faults.lab.checks import Checks, Failure
from faults.lab.msgpack import Json
from faults.lab.processes import clean_up, spawn, work_dir

_LOG_LINES = 10


def run_trial(label: str, module: str, *arguments: object) -> Json:
    """Runs a module that calls `be_trial`, and returns its result. Its logs go to a folder that begins with `label`."""
    directory = Path(tempfile.mkdtemp(prefix=f"{label}.", dir=work_dir()))
    log = directory / "trial.log"
    with log.open("wb") as errors:
        command = [sys.executable, "-B", "-m", module, *arguments]
        trial = spawn(command, stdout=subprocess.PIPE, stderr=errors, env={"TMPDIR": str(directory)})
    output, _ = trial.communicate()
    if trial.returncode:
        last_lines = log.read_text(errors="replace").strip().splitlines()[-_LOG_LINES:]
        raise Failure("\n".join([f"{directory.name}, whose log ends with:", *last_lines]))
    (directory / "result.json").write_bytes(output)
    return json.loads(output)


def be_trial(work: Callable[[], object]) -> NoReturn:
    """Prints the result of `work` for `run_trial`, and exits without waiting for threads."""
    os.setsid()  # for `raise_priority`
    code = 1
    try:
        print(json.dumps(work()), flush=True)
        code = 0
    except Failure as failure:
        print(failure, file=sys.stderr)
    except Exception:
        traceback.print_exc()
    clean_up(keep=True)
    os._exit(code)


def side_by_side[Item, Result](
    work: Callable[[Item], Result], items: Iterable[Item], jobs: int, stagger: float = 0
) -> Iterator[tuple[Item, Result]]:
    """Yields each item with its result, as they finish. The first `jobs` items begin `stagger` seconds apart."""
    work_dir()  # Threads must not race to create it.

    def begin(place: int, item: Item) -> Result:
        time.sleep(place * stagger if place < jobs else 0)
        return work(item)

    pool = ThreadPoolExecutor(jobs)
    try:
        tasks = {pool.submit(begin, place, item): item for place, item in enumerate(items)}
        for task in as_completed(tasks):
            yield tasks[task], task.result()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def check_cases(module: str, names: Iterable[str], jobs: int, *arguments: object) -> int:
    """Runs a trial for each case, whose result is whether its rule holds and what it saw. Returns the exit code."""

    def run(name: str) -> tuple[bool, str]:
        try:
            holds, seen = run_trial(name, module, name, *arguments)
        except Failure as failure:
            return False, f"not measured: {failure}"
        return holds, seen

    checks = Checks()
    for name, (holds, seen) in side_by_side(run, names, jobs, stagger=2):
        checks.check(holds, f"{name}: {seen}")
    return checks.exit_code()
