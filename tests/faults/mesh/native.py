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
    seeds: str


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--tests", type=executable, help="the test program `it` of proconsul-mesh (default: build it)")
    parser.add_argument(
        "--seeds", default="0..200", metavar="FIRST..END", help="for mesh-native-envoy (default: 0..200)"
    )


def main(options: NativeOptions) -> int:
    if not options.tests:
        build("--tests", "--workspace", "--example", "billing", folder="crates/mesh")
    # The test of a dead host needs root, and the gate runs it.
    is_passed = passes(options, ["--test-threads=3", "--skip=dead_host::"], PROCONSUL_MESH_SCENARIO="1")
    return verdict(is_passed, "the end-to-end tests of proconsul-mesh pass")


def envoy_judges(options: NativeOptions) -> int:
    """Seeded intentions, extensions, resolvers, splitters, health and requests, on proconsul-mesh and on a real Envoy.

    The crate must admit nothing that Envoy denies, and must call the same instances. While entries and instances
    change under load, its HTTP client must give each subset Envoy's share of the calls, and fail no more of them. Under
    seeded routers, each request must arrive as the sidecar's does. No panic or cut body may look like a success.
    """
    is_passed = passes(options, ["envoy_judges::"], PROCONSUL_MESH_SEEDS=options.seeds)
    return verdict(is_passed, f"proconsul-mesh agrees with Envoy on the seeds {options.seeds}")


def passes(options: NativeOptions, arguments: list[str], **more: str) -> bool:
    # With the workspace's features, `cargo test` has built this program already.
    tests = options.tests or build("--tests", "--workspace", "--test", "it", folder="crates/mesh")
    variables = {"PROCONSUL_BIN": str(options.binary), **more}
    return spawn([tests, *arguments, "--include-ignored", "--show-output"], env=variables).wait() == 0
