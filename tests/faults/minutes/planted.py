"""The judge of `bad-minutes` passes a calm history, and reports each fault that is planted into it.

For the totals, the same binary without the planted faults takes the place of Consul.
"""

from dataclasses import replace

from faults.lab import Checks, Failure
from faults.lab.trials import side_by_side
from faults.minutes import judge
from faults.minutes.history import Fault, History
from faults.minutes.plants import DIFFERENCES, FURTHER_VIOLATIONS, VIOLATIONS
from faults.minutes.runs import Program, measure
from faults.options import Options

_CALM = History(0, 1, False, (Fault(1, "overload-reads", "spare", 3.6, 30),), round_trip_ms=10)
"""No caller uses the server that this fault hits, and it exempts nothing that is planted."""
_BLOCKED = replace(_CALM, faults=(Fault(1, "overload-writes", "leader", 0.6, 8), Fault(2, "lag", "spare", 3.6, 2)))
"""A lag begins with a write, which the leader refuses throughout."""
_PLANTS = {"further": FURTHER_VIOLATIONS, "sound": {}, "violations": VIOLATIONS, "differences": DIFFERENCES}


def main(options: Options) -> int:
    def run(name: str) -> judge.Run | Failure:
        program = Program(name, options.binary, tuple(_PLANTS.get(name, ())))
        return measure(_BLOCKED if name == "blocked" else _CALM, program)

    checks, runs = Checks(), {}
    for name, result in side_by_side(run, [*_PLANTS, "blocked"], jobs=3, stagger=3):
        if name == "blocked":
            report = str(result) if isinstance(result, Failure) else "no report"
            checks.check("never began" in report, f"a fault that cannot begin: {report.splitlines()[-2:]}")
        elif isinstance(result, Failure):
            raise result
        else:
            runs[name] = result
    reports = {name: [f"{kind}: {seen}" for kind, seen in run["anomalies"].items()] for name, run in runs.items()}
    reports["differences"] = [str(it) for it in judge.totals([runs["differences"]], [runs["sound"]]) if not it.holds]
    checks.check(not reports["sound"], f"without a planted fault: {reports['sound'] or 'no report'}")
    for name, plants in _PLANTS.items():
        for plant, expected in plants.items():
            line = next((line for line in reports[name] if line.startswith(expected)), None)
            checks.check(line, f"{plant}: {line or f'not among {reports[name]}'}")
    return checks.exit_code()
