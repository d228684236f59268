"""Each dependency of a client agent is in turn refusing, silent, slow and back, while every way in is probed.

Prints the seconds of outage of each probe. docs/reliability.md describes the faults, the probes and the goals.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults.build import build, executable
from faults.lab import Checks, spawn, work_dir
from faults.matrix import judge, tables
from faults.matrix.plan import DEADLINE, DEPENDENCIES, ROWS
from faults.options import Options, positive

_CONSUL_REPEATS_MAX = 3


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--rows",
        type=rows_named,
        default=ROWS,
        help=f"dependencies or single rows, as in disk,server:cut-off (default: {','.join(DEPENDENCIES)})",
    )
    parser.add_argument("--jobs", type=positive, default=2, help="deployments of each program at a time (default: 2)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write all cells, with their errors, to this file")
    parser.add_argument(
        "--update", type=_saved, default={}, metavar="FILE", help="take what is not run now from this earlier --json"
    )
    parser.add_argument(
        "--client", type=executable, metavar="PATH", help="proconsul-client's example `probe` (default: a debug build)"
    )


def rows_named(text: str) -> list[str]:
    names = set(text.split(","))
    if unknown := names - {*ROWS, *DEPENDENCIES}:
        raise argparse.ArgumentTypeError(f"there is no row {min(unknown)!r}; the rows are {', '.join(ROWS)}")
    return [row for row in ROWS if names & {row, row.partition(":")[0]}]


def _saved(file: str) -> dict[str, judge.Rows]:
    try:
        return dict(json.loads(Path(file).read_text()))
    except (OSError, ValueError) as error:
        raise argparse.ArgumentTypeError(f"{file} is not a file that --json wrote: {error}") from None


def main(options: Options) -> int:
    client = options.client or build("--client", "--workspace", "--example", "probe")
    binaries = {"proconsul": options.binary} | ({"consul": options.consul} if options.consul else {})
    run = _Run(client)
    run.measure(binaries, options.rows, options.jobs)
    results = {
        program: {**options.update.get(program, {}), **run.rows.get(program, {})}
        for program in ("proconsul", "consul")
        if program in binaries or program in options.update
    }
    if options.consul:
        _repeat_on_consul(results["proconsul"], results["consul"], client, options.consul, options.jobs)
    if options.json:
        options.json.write_text(json.dumps(results, indent=1))
    brackets = ", with Consul's in brackets" if "consul" in results else ""
    print(f"\nSeconds of outage{brackets}. * needs the failed part; + had not recovered.")
    print(tables.details(list(results.values())), tables.summary(list(results.values())), "", sep="\n\n")

    checks = Checks()

    def goal(text: str, faults: Sequence[str]) -> None:
        checks.check(not faults, "\n       ".join([text, *faults]))

    for program, rows in run.rows.items():
        crashes = run.failures[program] if program == "proconsul" else []
        goal(f"every row of {program} is measured", judge.measurement_faults(rows, options.rows) + crashes)
    goal(
        f"no outage where a probe does not need the failed part (tolerance {judge.UNRELATED_SECONDS_MAX:g} s, "
        f"or {judge.FAILOVER_SECONDS_MAX} s to fail over), and none beyond Consul's recorded worst",
        judge.spread_faults(results["proconsul"]),
    )
    if "consul" in results:
        worse = judge.comparison_faults(results["proconsul"], results["consul"])
        goal(f"no cell is worse than Consul's (tolerance {judge.WORSE_SECONDS_MAX:g} s)", worse)
    return checks.exit_code()


def _repeat_on_consul(ours: judge.Rows, consuls: dict[str, judge.Row], client: Path, consul: Path, jobs: int) -> None:
    """Runs Consul again on the rows in which it did better, and keeps its worst cells in `consuls`.

    Consul differs from itself by more than the tolerance. proconsul gets no second run, so its bad cells stay.
    """
    for _ in range(_CONSUL_REPEATS_MAX):
        disputed = [name for name, row in ours.items() if judge.comparison_faults({name: row}, consuls)]
        run = _Run(client)
        run.measure({"consul": consul}, disputed, jobs)
        for name, row in run.rows["consul"].items():
            if row["starved"] <= DEADLINE:
                consuls[name] = judge.worst_of(consuls[name], row)


class _Run:
    """Starts the processes of `trial`, and collects their rows by program."""

    def __init__(self, client: Path) -> None:
        self.rows: dict[str, dict[str, judge.Row]] = {}
        self.failures: dict[str, list[str]] = {}
        self._client = client
        self._directory = work_dir()
        self._over = False

    def measure(self, binaries: dict[str, Path], rows: Sequence[str], jobs: int) -> None:
        self.rows = {program: {} for program in binaries}
        self.failures = {program: [] for program in binaries}
        pool = ThreadPoolExecutor(jobs * len(binaries))
        try:
            tasks = [
                pool.submit(self._complete, program, binary, [row for row in rows if row.startswith(f"{dependency}:")])
                for dependency in DEPENDENCIES
                for program, binary in binaries.items()
            ]
            for task in tasks:
                task.result()
        finally:
            self._over = True
            pool.shutdown(wait=False, cancel_futures=True)

    def _complete(self, program: str, binary: Path, rows: list[str]) -> None:
        """Starts a new deployment whenever one gives up. Skips a row that fails as the first of its deployment."""
        while rows and not self._over:
            self._trial(program, binary, rows)
            rows = [row for row in rows[1:] if row not in self.rows[program]]

    def _trial(self, program: str, binary: Path, rows: Sequence[str]) -> None:
        directory = Path(tempfile.mkdtemp(prefix=f"{program}-{rows[0].partition(':')[0]}.", dir=self._directory))
        command = [sys.executable, "-B", "-m", "faults.matrix.trial", binary, self._client, *rows]
        log = directory / "trial.log"
        with log.open("wb") as errors:
            trial = spawn(command, stdout=subprocess.PIPE, stderr=errors, env={"TMPDIR": str(directory)})
        for line in trial.stdout or ():
            [(name, row)] = json.loads(line).items()
            self.rows[program][name] = row
            out = [f"{probe} {c['during']:.0f}+{c['back']:.0f}" for probe, c in row["cells"].items() if c["errors"]]
            _progress(f"{program} {name}: {', '.join(out) or 'no outage'}")
        if trial.wait() and not self._over:
            self.failures[program].append(f"{directory.name}: {log.read_text()[-1500:].strip()}")
            _progress(self.failures[program][-1])


def _progress(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", file=sys.stderr, flush=True)
