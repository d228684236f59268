"""The judge of `bad-minutes` passes a calm history, and reports each fault that is planted into it.

Violations of safety must be reported after one round. For counts and times, the same binary without the planted faults
takes the place of Consul.
"""

from dataclasses import replace

from faults.lab import Checks
from faults.lab.trials import side_by_side
from faults.minutes import Comparison, Program, compare
from faults.minutes.history import Fault, History
from faults.minutes.plants import DIFFERENCES, FURTHER_VIOLATIONS, VIOLATIONS
from faults.options import Options

_CALM = History(0, 1, False, (Fault(1, "overload-reads", "spare", 3.6, 8),))
"""No caller uses the server that this fault hits, and it exempts nothing that is planted."""


def main(options: Options) -> int:
    sound = Program("sound", options.binary)
    # A lag begins with a write, which the leader refuses throughout.
    blocked = (Fault(1, "overload-writes", "leader", 0.6, 8), Fault(2, "lag", "spare", 3.6, 2))
    plans = {
        "further": (_CALM, Program("further", options.binary, tuple(FURTHER_VIOLATIONS)), None),
        "sound": (_CALM, sound, None),
        "violations": (_CALM, Program("violations", options.binary, tuple(VIOLATIONS)), None),
        "differences": (_CALM, Program("differences", options.binary, tuple(DIFFERENCES)), sound),
        "blocked": (replace(_CALM, faults=blocked), sound, None),
    }
    results: dict[str, Comparison] = dict(side_by_side(lambda name: compare(*plans[name]), plans, jobs=3, stagger=3))
    checks = Checks()
    checks.check(not results["sound"].faults, f"without a planted fault: {results['sound'].faults or 'no report'}")
    for name, expected in (("violations", VIOLATIONS), ("further", FURTHER_VIOLATIONS), ("differences", DIFFERENCES)):
        lines, rounds = results[name].faults, len(results[name].ours)
        for plant, report in expected.items():
            line = next((line for line in lines if line.startswith(report)), None)
            checks.check(line, f"{plant}, in round {rounds}: {line or f'not among {lines}'}")
    reports = "".join(results["blocked"].faults)
    checks.check("never began" in reports, f"a fault that cannot begin: {reports.splitlines()[-1:]}")
    return checks.exit_code()
