"""The entry point: finds the scenario, checks its prerequisites, builds the server, runs, and cleans up."""

import argparse
import difflib
import importlib
import json
import os
import resource
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

from faults.lab import Failure, clean_up
from faults.options import Options
from faults.table import SCENARIOS, Scenario

USAGE = """\
cargo xtask faults SCENARIO [--binary PATH] [--consul PATH] [--keep] [OPTION...]

Runs one scenario against real server processes, on Linux. Exits with 0 if all its checks hold, 1 if not, and 2 if it
cannot be run. `cargo xtask faults SCENARIO --help` lists a scenario's options."""


class UsageError(Exception):
    """The scenario cannot be run as it was asked for."""


def main(arguments: list[str]) -> int:
    if not arguments or arguments[0] in ("--list", "--help", "-h"):
        print(listing())
        return 0
    try:
        scenario = find(arguments[0])
        module = importlib.import_module(f"faults.{scenario.module}")
        options = parse(scenario, getattr(module, "add_arguments", None), arguments[1:])
        check_needs(scenario)
        options.binary = options.binary or build_release()
    except UsageError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return run(module.main, options)


def listing() -> str:
    lines = [USAGE]
    for heading, scenarios in SCENARIOS.items():
        lines += ["", heading]
        for scenario in scenarios:
            needs = f" [needs {', '.join(need.name for need in scenario.needs)}]" if scenario.needs else ""
            lines.append(f"  {scenario.name:<22} {scenario.duration:>6}  {scenario.about}{needs}")
    return "\n".join(lines)


def find(name: str) -> Scenario:
    by_name = {scenario.name: scenario for scenarios in SCENARIOS.values() for scenario in scenarios}
    if name not in by_name:
        similar = "".join(f" Did you mean {match}?" for match in difflib.get_close_matches(name, by_name, n=1))
        raise UsageError(f"there is no scenario {name!r}.{similar} `cargo xtask faults --list` lists them.")
    return by_name[name]


def parse(
    scenario: Scenario, add_arguments: Callable[[argparse.ArgumentParser], None] | None, arguments: list[str]
) -> Options:
    parser = argparse.ArgumentParser(prog=f"cargo xtask faults {scenario.name}", description=scenario.about)
    parser.add_argument("--binary", type=executable, metavar="PATH", help="the server (default: a new release build)")
    parser.add_argument("--consul", type=executable, metavar="PATH", help="Consul, for scenarios that can use it")
    parser.add_argument("--keep", action="store_true", help="keep logs and data after a run without faults, too")
    if add_arguments:
        add_arguments(parser)
    return parser.parse_args(arguments, Options(scenario=scenario.name))


def executable(text: str) -> Path:
    path = Path(text).absolute()
    if not (path.is_file() and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return path


def check_needs(scenario: Scenario) -> None:
    if missing := [f"\n  {need.name}: {need.remedy}" for need in scenario.needs if not need.is_met()]:
        raise UsageError(f"{scenario.name} needs what this machine lacks:{''.join(missing)}")


def build_release() -> Path:
    command = [os.environ.get("CARGO", "cargo"), "build", "--release", "--locked", "--package", "proconsul"]
    command += ["--bin", "proconsul", "--message-format", "json-render-diagnostics"]
    built = subprocess.run(command, cwd=Path(__file__).parent, stdout=subprocess.PIPE, check=False)
    if built.returncode != 0:
        raise UsageError("the release build failed; fix it, or give --binary PATH")
    messages = map(json.loads, built.stdout.splitlines())
    return next(Path(message["executable"]) for message in messages if message.get("executable"))


def run(scenario_main: Callable[[Options], int], options: Options) -> int:
    """Runs a scenario and cleans up however it ends. Logs and data are kept after a fault, but not after Ctrl-C."""
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    code = 1
    try:
        code = scenario_main(options)
    except Failure as failure:
        print(f"FAULT: {failure}")
    except KeyboardInterrupt:
        code = 130
    except Exception:
        traceback.print_exc()
    finally:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        clean_up(keep=options.keep or code == 1)
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
