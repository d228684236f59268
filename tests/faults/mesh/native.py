"""Services of proconsul-mesh, without sidecars: replaced instances, a restarted agent, a new root, and denials.

It runs the end-to-end tests of that crate with a client agent in front of each server. Unlike in `cargo test`, a
denial must take effect within a second, and a killed instance must be removed.
"""

import argparse
from pathlib import Path

from faults.build import build, executable
from faults.lab.checks import verdict
from faults.lab.processes import spawn
from faults.options import Options


class NativeOptions(Options):
    tests: Path | None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--tests", type=executable, help="the test program `it` of proconsul-mesh (default: build it)")


def main(options: NativeOptions) -> int:
    tests = options.tests or build("--tests", "-p", "proconsul-mesh", "--test", "it")
    variables = {"PROCONSUL_BIN": str(options.binary), "PROCONSUL_MESH_SCENARIO": "1", "PROCONSUL_REQUIRE_ENVOY": "1"}
    run = spawn([tests, "--test-threads=3", "--show-output"], env=variables)
    return verdict(run.wait() == 0, "the end-to-end tests of proconsul-mesh pass")
