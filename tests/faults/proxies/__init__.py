"""proconsul-rpc's gRPC client and server, each beside tonic's, through proxies and against other libraries.

No cell may have more failed calls than tonic's. A cell that has is measured again, and so is tonic's. It counts if two
of up to three results are worse than tonic's best. docs/develop/proxies.md has the results.
"""

import argparse
import threading
import time
from collections import defaultdict
from collections.abc import Sequence

from faults.build import build, executable
from faults.lab import Checks, wait_for
from faults.lab.processes import raise_priority
from faults.lab.trials import side_by_side
from faults.options import Options
from faults.proxies.cases import CASES
from faults.proxies.peers import Client, Libraries, Order, Outcomes, Rig, failures
from faults.proxies.plan import PATHS, RELOAD, RELOADS, ROWS, Path, is_worse
from faults.proxies.programs import PROXIES, Proxy

_SIGHTINGS, _ROUNDS_MAX = 2, 3
_LONG_ROWS = [row for row, order in ROWS.items() if order.pauses_seconds > 60]
_BUSY_ROWS_MAX = 8
_STAGGER_SECONDS = 0.5
_WARM_UP_SECONDS_MAX = 300

Cells = dict[Path, dict[str, Outcomes]]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parts = [*dict.fromkeys(path.peer for path in PATHS), *CASES]
    parser.add_argument("--only", nargs="+", choices=parts, default=parts, metavar="PART", help=", ".join(parts))
    parser.add_argument(
        "--peer", type=executable, metavar="PATH", help="the example `proxy_peer` (default: a debug build)"
    )


def main(options: Options) -> int:
    libraries = Libraries(options.peer or build("--peer", "--workspace", "--example", "proxy_peer"))
    raise_priority()
    checks = Checks()
    if paths := [path for path in PATHS if path.peer in options.only]:
        _compare(libraries, paths, checks)

    def run_case(name: str) -> tuple[bool, Outcomes]:
        with Rig(libraries, name) as rig:
            return CASES[name](rig)

    for name, (holds, outcomes) in side_by_side(run_case, [name for name in CASES if name in options.only], len(CASES)):
        checks.check(holds, f"{name}: {_described(outcomes)}")
    return checks.exit_code()


def _compare(libraries: Libraries, paths: Sequence[Path], checks: Checks) -> None:
    results: dict[tuple[Path, str], list[Outcomes]] = defaultdict(list)

    def best(path: Path, row: str) -> Outcomes:
        return min(results[path, row], key=failures)

    def worse(path: Path, row: str) -> list[Outcomes]:
        return [seen for seen in results[path, row] if is_worse(path, row, seen, best(path.on_tonic(), row))]

    plan = {path: path.rows for path in paths}
    for number in range(1, _ROUNDS_MAX + 1):
        cells = _measure(libraries, plan)
        for path, rows in plan.items():
            print(f"round {number}, {path}:{_failed_rows(cells[path]) or ' no failed call'}", flush=True)
            for row in rows:
                results[path, row].append(cells[path][row])
        doubts = [cell for cell in results if cell[0] != cell[0].on_tonic() and 0 < len(worse(*cell)) < _SIGHTINGS]
        # The long rows share a proxy's connections to the server, so one of them is repeated only with the others.
        again = {
            (twin, repeated)
            for path, row in doubts
            for twin in (path, path.on_tonic())
            for repeated in (_LONG_ROWS if row in _LONG_ROWS else [row])
        }
        plan = {path: rows for path in paths if (rows := [row for row in path.rows if (path, row) in again])}

    for path in paths:
        if path == path.on_tonic():
            # A path on which tonic can do nothing would let every cell pass.
            checks.check(not failures(best(path, "unary")), f"{path} works")
        else:
            lines = _failed_rows({row: seen[0] for row in path.rows if len(seen := worse(path, row)) >= _SIGHTINGS})
            checks.check(not lines, f"{path} is no worse than on tonic{lines}")


def _measure(libraries: Libraries, plan: dict[Path, list[str]]) -> Cells:
    """All paths run at once, so that their quiet minutes overlap. The rows that need the CPU take turns."""
    turns = threading.Semaphore(_BUSY_ROWS_MAX)

    def measure(path: Path) -> dict[str, Outcomes]:
        with Rig(libraries, str(path).replace(" > ", "-").replace(" ", "")) as rig:
            client, server = rig.client(path.client), rig.server(path.server)
            # A JVM loads its classes during its first call, which can take longer than a row may.
            wait_for(
                f"a first call of {path}", lambda: not failures(client.call(Order(), server)), _WARM_UP_SECONDS_MAX
            )
            # The rows that take turns have a proxy of their own, whose connections and reloads disturb no long row.
            long, short = (PROXIES[path.proxy](rig, server, path.is_tuned) if path.proxy else None for _ in range(2))
            rows = plan[path]
            waits = {row: client.begin(ROWS[row], long.port if long else server) for row in rows if row in _LONG_ROWS}
            cells = {}
            for row in (row for row in rows if row not in waits):
                with turns:
                    cells[row] = _short_row(client, row, short, server)
            cells |= {row: wait() for row, wait in waits.items()}
            return {row: cells[row] for row in rows}

    return dict(side_by_side(measure, plan, max(len(plan), 1), _STAGGER_SECONDS))


def _short_row(client: Client, row: str, proxy: Proxy | None, server: int) -> Outcomes:
    outcomes = client.begin(ROWS[row], proxy.port if proxy else server)
    if proxy and row == RELOAD:
        for _ in range(RELOADS):
            time.sleep(ROWS[row].seconds / (RELOADS + 1))
            proxy.reload()
    return outcomes()


def _failed_rows(cells: dict[str, Outcomes]) -> str:
    return "".join(f"\n       {row}: {_described(outcomes)}" for row, outcomes in cells.items() if failures(outcomes))


def _described(outcomes: Outcomes) -> str:
    return "; ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common(3))
