"""The command line of a scenario."""

import argparse
from pathlib import Path


class Options(argparse.Namespace):
    """The options of every scenario, and those that the scenario's `add_arguments` declares."""

    scenario: str
    binary: Path
    """The server under test: proconsul, or Consul for comparison."""
    consul: Path | None
    """HashiCorp's Consul, for scenarios that can use it beside the server under test."""
    keep: bool
