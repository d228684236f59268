"""The entry point: finds the scenario, checks its prerequisites, builds the server, runs, and cleans up."""

import argparse
import difflib
import resource
import signal
import sys
import traceback
from collections.abc import Callable

from faults.build import build, executable
from faults.lab import Failure, clean_up, is_consul
from faults.needs import require
from faults.options import Options, UsageError
from faults.table import SCENARIOS, ConsulRole, Scenario

USAGE = """\
cargo xtask faults SCENARIO [--binary PATH] [--consul PATH] [--keep] [OPTION...]
cargo xtask faults --check

Runs one scenario against real server processes, on Linux. Exits with 0 if all its checks hold, 1 if not, and 2 if it
cannot be run. `cargo xtask faults SCENARIO --help` lists a scenario's options. `--check` lints and tests the harness.

  --binary PATH  the server under test, instead of a new release build
  --consul PATH  HashiCorp's Consul: the scenario is run on it too, for comparison, or with it as a peer
  --keep         keep logs and data after a run without faults, too"""

INTERRUPTED = 130
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def main(arguments: list[str]) -> int:
    if not arguments or arguments[0] in ("--list", "--help", "-h"):
        print(listing())
        return 0
    try:
        scenario = find(arguments[0])
        options = parse(scenario, arguments[1:])
        require(scenario.name, scenario.needs)
        if scenario.runs_servers and not options.binary:
            options.binary = build("--binary", "--release", "--package=proconsul", "--features=otlp", "--bin=proconsul")
    except UsageError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return INTERRUPTED
    code = run(scenario.main(), options)
    if options.consul and options.compare and code != INTERRUPTED:
        print("For comparison, on Consul (this does not change the exit code):", flush=True)
        options.binary = options.consul
        if run(scenario.main(), options) == INTERRUPTED:
            return INTERRUPTED
    return code


def listing() -> str:
    lines = [USAGE]
    for heading, scenarios in SCENARIOS.items():
        lines += ["", heading]
        for scenario in scenarios:
            needs = f" [needs {', '.join(need.name for need in scenario.needs)}]" if scenario.needs else ""
            lines.append(f"  {scenario.name:<28} {scenario.duration:>6}  {scenario.about}{needs}")
    return "\n".join(lines)


def find(name: str) -> Scenario:
    by_name = {scenario.name: scenario for scenarios in SCENARIOS.values() for scenario in scenarios}
    if scenario := by_name.get(name.replace("_", "-")):
        return scenario
    similar = "".join(f" Did you mean {match}?" for match in difflib.get_close_matches(name, by_name, n=1))
    raise UsageError(f"there is no scenario {name!r}.{similar} `cargo xtask faults --list` lists them.")


def parse(scenario: Scenario, arguments: list[str]) -> Options:
    module = scenario.module()
    parser = argparse.ArgumentParser(
        prog=f"cargo xtask faults {scenario.name}",
        description=scenario.main().__doc__ or module.__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--binary", type=executable, metavar="PATH", help="the server (default: a new release build)")
    parser.add_argument("--consul", type=executable, metavar="PATH", help=scenario.consul.value)
    parser.add_argument("--keep", action="store_true", help="keep logs and data after a run without faults, too")
    if hasattr(module, "add_arguments"):
        module.add_arguments(parser)
    compare = scenario.consul is ConsulRole.COMPARISON
    options = parser.parse_args(arguments, Options(scenario=scenario.name, compare=compare))
    if options.consul and scenario.consul is ConsulRole.NONE:
        raise UsageError(f"{scenario.name} tests what only proconsul has; leave out --consul")
    if options.consul and not is_consul(options.consul):
        raise UsageError(f"--consul: {options.consul} is not HashiCorp's Consul; proconsul is given by --binary")
    if hasattr(module, "validate"):
        module.validate(options)
    return options


def run(scenario_main: Callable[[Options], int], options: Options) -> int:
    """Runs a scenario and cleans up however it ends. Logs and data are kept after a fault, but not after Ctrl-C."""
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    code = 1
    try:
        code = scenario_main(options)
    except UsageError as error:
        print(f"error: {error}", file=sys.stderr)
        code = 2
    except Failure as failure:
        print(f"FAULT: {failure}", flush=True)
    except KeyboardInterrupt:
        code = INTERRUPTED
    except Exception:
        traceback.print_exc()
    finally:
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        clean_up(keep=options.keep or code == 1)
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
