"""The judges of `matrix` and `soak`, and the stalls of `flood`."""

import argparse
import itertools
import unittest
from collections.abc import Callable

from faults.cluster import stalls
from faults.cluster.judge import Write
from faults.lab import Refused
from faults.matrix import judge, rows_named, tables
from faults.matrix.judge import Attempt
from faults.matrix.plan import DEPENDENCIES, EXEMPTIONS, PERIOD, PROBES, ROWS, TOTALLED, WORST_CASES, fault_seconds
from faults.matrix.watches import Beacon, Watch
from faults.soak.judge import RESOURCES, growth_faults


def rows(name: str, probe: str, during: float, back: float = 0, recovered: bool = True) -> judge.Rows:
    cell: judge.Cell = {"during": during, "back": back, "recovered": recovered, "errors": {}}
    return {name: {"cells": {probe: cell}, "began": "", "victims": [], "starved": 0}}


class Outages(unittest.TestCase):
    def test_overlapping_timeouts_count_once_and_a_quick_error_counts_a_period(self) -> None:
        attempts = [Attempt(1, 4, "late"), Attempt(0, 3, "late"), Attempt(5, 7, None), Attempt(8, 8.01, "500")]
        self.assertEqual(judge.outage(attempts, 0, 20), 5)
        self.assertEqual(judge.outage(attempts, 2, 8.5), 2.5)

    def test_a_call_that_was_lost_during_the_fault_does_not_count_against_the_recovery(self) -> None:
        cell = judge.cell([Attempt(9, 12, "late"), Attempt(13, 13, "500"), Attempt(19, 19, None)], 0, 10, 20)
        self.assertEqual((cell["during"], cell["back"], cell["recovered"]), (1, 1, True))

    def test_a_probe_that_still_fails_or_has_stopped_has_not_recovered(self) -> None:
        for attempts in ([], [Attempt(1, 1, None)], [Attempt(15, 18, "late"), Attempt(19, 19, None)]):
            self.assertFalse(judge.cell(attempts, 0, 10, 20)["recovered"], attempts)

    def test_a_watch_is_out_unless_it_shows_the_last_acknowledged_write(self) -> None:
        beacon = Beacon()
        beacon.acknowledged = 257
        watch = Watch(beacon)
        for outdated in (b"198.19.1.0", b"[]"):
            watch.show(b'{"Address": "198.19.1.1"}')
            watch.require_current(0)
            watch.show(outdated)
            self.assertRaises(Refused, watch.require_current, 0)


class Goals(unittest.TestCase):
    def test_the_limit_depends_on_what_the_probe_needs(self) -> None:
        for measured, is_fault in (
            (rows("datacenter:silent", "dns", 1), False),
            (rows("datacenter:silent", "dns", 2), True),
            (rows("datacenter:silent", "dns", 0, back=2), True),
            (rows("datacenter:silent", "remote-read", 25, back=9), False),
            (rows("datacenter:silent", "remote-read", 0, back=11), True),
            (rows("leader:refusing", "write", 16), False),
            (rows("leader:refusing", "write", 24), True),
            (rows("server:cut-off", "write", 49), True),
            (rows("datacenter:silent", "remote-read", 25, recovered=False), True),
            (rows("server:cut-off", "xds", 15), False),
            (rows("server:cut-off", "xds", 16), True),
            (rows("server:cut-off-busy", "register", 24), False),
            (rows("server:refusing", "register", 24), True),
            (rows("server:slow", "read", 24), False),
            (rows("server:slow", "read", 24, back=4), True),
            (rows("server:silent", "register", 41, back=3), True),
            (rows("server:slow", "stale-read", 16), True),
            (rows("server:slow", "client-write", 16), True),
            (rows("server:slow", "leaf", 2), True),
        ):
            self.assertEqual(bool(judge.spread_faults(measured)), is_fault, measured)

    def test_each_phase_is_compared_with_consul(self) -> None:
        consuls = rows("leader:refusing", "write", 8)
        for during, back, faults in ((11, 3, 0), (12, 0, 1), (0, 4, 1)):
            ours = rows("leader:refusing", "write", during, back)
            self.assertEqual(len(judge.comparison_faults(ours, consuls)), faults)

    def test_consuls_worst_case_replaces_the_comparison_with_one_run(self) -> None:
        for (row, probe), limit in WORST_CASES.items():
            self.assertIn(row, ROWS)
            self.assertNotEqual(PROBES[probe].group, "Rust client")
            self.assertFalse(judge.comparison_faults(rows(row, probe, limit), rows(row, probe, 0)))
            self.assertFalse(judge.spread_faults(rows(row, probe, limit)))
            self.assertTrue(judge.spread_faults(rows(row, probe, limit, back=1)))

    def test_a_repeated_row_keeps_the_longer_outage_of_each_phase(self) -> None:
        first, second, worst = (rows("peer:slow", "dns", *cell)["peer:slow"] for cell in ((6, 4), (23, 0), (23, 4)))
        self.assertEqual(judge.worst_of(first, second), worst)

    def test_a_missing_row_a_fault_without_effect_and_an_overloaded_machine_prove_nothing(self) -> None:
        measured = rows("leader:silent", "write", 5)
        self.assertFalse(judge.measurement_faults(measured, ["leader:silent"]))
        self.assertTrue(judge.measurement_faults(measured, ["leader:slow"]))
        self.assertTrue(judge.measurement_faults(rows("leader:silent", "write", 0), []))
        for seconds in (0, 3):
            overloaded = rows("leader:slow", "dns", seconds)
            overloaded["leader:slow"]["starved"] = 4
            self.assertEqual(bool(judge.measurement_faults(overloaded, [])), seconds > 0)

    def test_the_plan_is_consistent(self) -> None:
        for probe in PROBES.values():
            self.assertLessEqual({*probe.needs, *probe.leaves}, set(DEPENDENCIES))
        for name, dependency in DEPENDENCIES.items():
            if dependency.witness:
                self.assertIn(name, PROBES[dependency.witness].needs)

    def test_an_exemption_names_a_cell_that_has_a_limit_and_is_not_the_rust_clients(self) -> None:
        for row, probe in [
            (name, each) for name, probes in (*EXEMPTIONS.items(), *TOTALLED.items()) for each in probes
        ]:
            self.assertIn(row, ROWS)
            self.assertNotIn(row.partition(":")[0], PROBES[probe].needs)
            self.assertNotEqual(PROBES[probe].group, "Rust client")

    def test_every_fault_outlasts_the_limits_of_its_row(self) -> None:
        for row, probe in itertools.product(ROWS, PROBES):
            self.assertLess(judge.limit_of(row, probe) or 0, fault_seconds(row) - PERIOD, (row, probe))

    def test_an_agent_that_stalls_fails_every_cell(self) -> None:
        for row in ROWS:
            back = fault_seconds(row)
            stalled = [Attempt(at, at + 3, "timed out" if at < back + 13 else None) for at in range(back + 25)]
            cell = judge.cell(stalled, 0, back, back + 25)
            self.assertTrue(cell["recovered"])
            for probe in PROBES:
                self.assertTrue(judge.spread_faults(rows(row, probe, cell["during"], cell["back"])), (row, probe))

    def test_the_watches_at_a_slow_server_are_compared_by_their_total(self) -> None:
        def watches(*outages: float) -> judge.Rows:
            row = rows("server:slow", "watch", 0)
            for probe, seconds in zip(TOTALLED["server:slow"], outages, strict=True):
                row["server:slow"]["cells"] |= rows("", probe, seconds)[""]["cells"]
            return row

        self.assertFalse(judge.comparison_faults(watches(24, 24, 0, 0, 15), watches(0, 0, 24, 24, 0)))
        self.assertTrue(judge.comparison_faults(watches(24, 24, 0, 0, 16), watches(0, 0, 24, 24, 0)))

    def test_rows_are_chosen_by_name_or_dependency(self) -> None:
        self.assertEqual(rows_named("disk,peer:slow"), ["peer:slow", "disk:refusing", "disk:silent", "disk:slow"])
        self.assertRaises(argparse.ArgumentTypeError, rows_named, "disk:cut-off")

    def test_the_tables_have_consuls_figure_in_brackets(self) -> None:
        programs = [rows("server:slow", "read", 4), rows("server:slow", "read", 25, 45, recovered=False)]
        for text in (tables.details(programs), tables.summary(programs)):
            self.assertIn("4 (25)", text)
            self.assertIn("0 (45+)", text)


class Levels(unittest.TestCase):
    def grows(self, resource: str, by_minute: Callable[[int], float]) -> bool:
        return bool(growth_faults([dict.fromkeys(RESOURCES, 0.0) | {resource: by_minute(m)} for m in range(60)]))

    def test_a_leak_is_found(self) -> None:
        self.assertTrue(self.grows("memory_mib", lambda minute: 20 + minute / 5))
        self.assertTrue(self.grows("memory_mib", lambda minute: 100 + minute / 5))
        self.assertTrue(self.grows("descriptors", lambda minute: 30 + minute // 2))
        self.assertTrue(self.grows("raft_log_mib", lambda minute: minute * 5))

    def test_a_warm_up_a_spike_and_a_sawtooth_are_no_leaks(self) -> None:
        self.assertFalse(self.grows("memory_mib", lambda minute: 20 + min(minute, 25)))
        self.assertFalse(self.grows("descriptors", lambda minute: 90 if minute == 58 else 30))
        self.assertFalse(self.grows("raft_log_mib", lambda minute: minute % 7 * 5))


class Stalls(unittest.TestCase):
    def test_late_writes_that_overlap_are_one_stall_with_the_readings_of_its_time(self) -> None:
        writes = [Write(0, 0.01, True, "a"), Write(1, 1.2, True, "a"), Write(1.1, 1.3, True, "b")]
        readings = [stalls.Reading("steal_ms", 0, 0.1, 90), stalls.Reading("steal_ms", 1.1, 1.2, 70)]
        found = stalls.explain(writes, 100, readings, {"a": "leader", "b": "p2"})
        self.assertEqual(found["stalls"], [{"at_s": 1, "ms": 300, "through": {"leader": 1, "p2": 1}, "steal_ms": 70}])
