"""Checks that no call harms the other callers, over RPC, HTTP, DNS and xDS. docs/run/limits.md states the rule."""

import argparse
import json
import os
import re
import subprocess
from pathlib import Path

from faults.costly import interfaces
from faults.costly.case import Case
from faults.costly.cases import CASES
from faults.costly.measure import Cost
from faults.costly.trial import Caller, Trials
from faults.lab import Failure, verdict
from faults.options import Options


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", metavar="REGEX", default="", help="only cases whose 'method: request' matches")
    parser.add_argument("--follower", action="store_true", help="call a follower, which forwards to the leader")
    parser.add_argument("--verbose", action="store_true", help="print every request, not only a method's worst")


def main(options: Options) -> int:
    check_coverage(methods_of(options.binary))
    selected = [case for case in CASES if re.search(options.only, f"{case.method}: {case.request}")]
    of_interfaces = interfaces.matching(options.only)
    if not selected and not of_interfaces:
        raise Failure(f"no case matches {options.only!r}")
    code = run_methods(options, selected) if selected else 0
    return max(code, interfaces.run(options, of_interfaces) if of_interfaces else 0)


def run_methods(options: Options, selected: list[Case]) -> int:
    methods = list(dict.fromkeys(case.method for case in selected))
    failed = 0
    print(f"{'':5} {'method':46} {'caller':10} {Cost.HEADING}  most costly request")
    with Trials(options.binary, len(os.sched_getaffinity(0)), options.follower, options.verbose) as trials:
        for method in methods:
            results = [result for case in selected if case.method == method for result in trials.run(case)]
            for caller in Caller:
                own = [result for result in results if result.caller is caller]
                violations = [f"{result.request}: {text}" for result in own for text in result.violations]
                worst = max(own, key=lambda result: result.cost.cpu_seconds)
                cost = Cost.highest([result.cost for result in own])
                print(f"{'FAULT' if violations else 'ok':5} {short(method):46} {caller:10} {cost}  {worst.request}")
                print("".join(f"        {text}\n" for text in violations), end="", flush=True)
                failed += bool(violations)
    return verdict(not failed, f"{len(methods)} methods with two callers each, {failed} of which break the rule")


def methods_of(binary: Path) -> set[str]:
    """The names in the binary's method tables."""
    listed = subprocess.run([binary, "rpc", "list", "--json"], capture_output=True, check=True)
    return set(json.loads(listed.stdout))


def check_coverage(methods: set[str]) -> None:
    """Raises `Failure` unless each of these methods has a case."""
    if missing := methods - {case.method for case in CASES}:
        raise Failure(f"no case for {', '.join(sorted(missing))}: add one to tests/faults/costly/cases")


def short(method: str) -> str:
    """A method's name without Consul's protobuf package."""
    return ".".join(method.split(".")[-2:]) if method.startswith("hashicorp.") else method.removeprefix("grpc.")
