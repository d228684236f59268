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
    compare: bool
    """Whether the scenario is run a second time, with Consul as the server under test."""
    keep: bool


class UsageError(Exception):
    """The scenario cannot be run as it was asked for. The text gives the remedy."""


def positive(text: str) -> int:
    """The type of an option that is a count."""
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number above 0")
    return int(text)
