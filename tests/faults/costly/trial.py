"""Runs a case: from the largest request down to the first that no limit refuses, for both callers."""

import dataclasses
import enum
from dataclasses import dataclass
from pathlib import Path

from faults.costly.calls import Call
from faults.costly.case import Case, Response
from faults.costly.datacenter import Datacenter
from faults.costly.measure import MEMORY_MIB_MAX, PING_SECONDS_MAX, Cost, measure
from faults.lab import ROOT

_HALVINGS_MAX = 24
PING_ATTEMPTS = 3
"""A busy machine can delay a ping by not scheduling its thread. A delay that the request causes comes every time."""


class Caller(enum.StrEnum):
    MANAGEMENT = enum.auto()
    ANONYMOUS = enum.auto()


@dataclass(frozen=True)
class Result:
    caller: Caller
    request: str
    cost: Cost
    responses: list[Response]
    violations: list[str]


class Trials:
    """Runs cases on a cluster, and replaces the cluster when a case has spoiled it."""

    def __init__(self, binary: Path, calls_at_once: int, through_follower: bool, verbose: bool) -> None:
        self._calls_at_once, self._verbose = calls_at_once, verbose
        self._binary, self._through_follower = binary, through_follower
        self._datacenter: Datacenter | None = None

    def __enter__(self) -> Trials:
        return self

    def __exit__(self, *_: object) -> None:
        self._discard_cluster()

    def run(self, case: Case) -> list[Result]:
        results = []
        for halvings in range(_HALVINGS_MAX):
            results.append(self._run(case, Caller.MANAGEMENT, halvings))
            if not any(map(case.is_limited, results[-1].responses)):
                break
        else:
            results[-1].violations.append(f"refused at every size: {results[-1].responses[0]}")
        return results + [self._run(case, Caller.ANONYMOUS, size) for size in sorted({0, halvings})]

    def _run(self, case: Case, caller: Caller, halvings: int) -> Result:
        result = self._attempt(case, caller, halvings)
        for _ in range(PING_ATTEMPTS - 1):
            if result.cost.ping_seconds < PING_SECONDS_MAX or len(result.violations) > 1:
                break
            result = self._attempt(case, caller, halvings)
        return result

    def _attempt(self, case: Case, caller: Caller, halvings: int) -> Result:
        is_fresh = self._datacenter is None
        datacenter = self._datacenter = self._datacenter or Datacenter(self._binary, self._through_follower)
        is_anonymous = caller is Caller.ANONYMOUS
        calls = [Call(case, datacenter, "" if is_anonymous else ROOT, halvings) for _ in range(self._calls_at_once)]
        cost, responses = measure(datacenter, calls)
        request = f"{case.request} ({len(calls[0].body):,} bytes)"
        if self._verbose:
            print(f"      {case.method} {caller} {cost}  {request} -> {responses[0]}", flush=True)
        if cost.election or cost.stopped or cost.total_memory_mib > MEMORY_MIB_MAX:
            self._discard_cluster()
            own_cost = dataclasses.replace(cost, total_memory_mib=cost.memory_mib, ping_seconds=0)
            if not is_fresh and not own_cost.violations():
                return self._attempt(case, caller, halvings)  # the memory may be that of earlier cases
        unexpected = {
            f"unexpected response: {response}"
            for response in responses
            if not (cost.stopped or case.is_expected(response, is_anonymous) or case.is_limited(response))
        }
        return Result(caller, request, cost, responses, cost.violations() + sorted(unexpected)[:1])

    def _discard_cluster(self) -> None:
        if self._datacenter:
            self._datacenter.close()
        self._datacenter = None
