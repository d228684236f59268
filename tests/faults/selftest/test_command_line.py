"""The table of scenarios, and what the entry point does with it."""

import contextlib
import io
import sys
import unittest

from faults.__main__ import main, parse
from faults.needs import Need, require
from faults.options import UsageError
from faults.table import SCENARIOS

ALL = [scenario for scenarios in SCENARIOS.values() for scenario in scenarios]


def run(*arguments: str) -> tuple[int, str]:
    output = io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        return main(list(arguments)), output.getvalue()


class Table(unittest.TestCase):
    def test_names_are_unique(self) -> None:
        self.assertEqual(len({scenario.name for scenario in ALL}), len(ALL))

    def test_every_scenario_has_its_entry_and_valid_defaults(self) -> None:
        for scenario in ALL:
            with self.subTest(scenario.name):
                self.assertEqual(parse(scenario, []).scenario, scenario.name)

    def test_the_listing_has_every_scenario_and_its_needs(self) -> None:
        code, listing = run()
        self.assertEqual(code, 0)
        lines = {line.split()[0]: line for line in listing.splitlines() if line.startswith("  ")}
        for scenario in ALL:
            for word in (scenario.duration, *(need.name for need in scenario.needs)):
                self.assertIn(word, lines[scenario.name])


class Errors(unittest.TestCase):
    def test_what_cannot_be_run_is_an_error_with_a_remedy(self) -> None:
        for arguments, remedy in (
            (["partitoin"], "Did you mean partition?"),
            (["kill", "--servers", "ccp"], "--consul PATH"),
            (["replace", "--to", "ccc"], "--consul PATH"),
            (["replace", "--to", "ppppp"], "as many letters"),
            (["newer", "--consul", sys.executable], "leave out --consul"),
            (["growth", "--scales", "10", "1"], "rising numbers"),
            (["bad-minutes", "--seeds", "3", "--faults", "1,9"], "has only the faults 1 to"),
        ):
            code, output = run(*arguments)
            self.assertEqual(code, 2, arguments)
            self.assertIn(remedy, output)

    def test_every_missing_prerequisite_is_named(self) -> None:
        needs = [Need("a", lambda: False, "install a"), Need("b", lambda: True, "-"), Need("c", lambda: False, "be c")]
        with self.assertRaisesRegex(UsageError, "a: install a\n  c: be c"):
            require("scenario", needs)
