"""Each judge passes a good result and fails a bad one. `cluster/client/judge_test.go` does the same for histories."""

import contextlib
import io
import unittest

from faults.cluster import judge
from faults.cluster.judge import Event, Write
from faults.lab import Checks, Json
from faults.load.meter import Row

ANOMALIES = ("lost", "revived", "backwards", "invented", "misjudged", "not_linearizable")
CLEAN: dict[str, Json] = {"acked_writes": 1000, "consistent_reads": 1000, "undecided_keys": 0}
CLEAN |= {anomaly: [] for anomaly in ANOMALIES}


class History(unittest.TestCase):
    def test_a_clean_history_passes(self) -> None:
        self.assertEqual(judge.history_faults(CLEAN), [])

    def test_every_anomaly_is_a_fault(self) -> None:
        for anomaly in ANOMALIES:
            [fault] = judge.history_faults(CLEAN | {anomaly: ["pulse/7"]})
            self.assertIn("pulse/7", fault)

    def test_an_undecided_history_is_no_success(self) -> None:
        self.assertTrue(judge.history_faults(CLEAN | {"undecided_keys": 1}))

    def test_a_cluster_that_refuses_nearly_everything_fails(self) -> None:
        for count in ("acked_writes", "consistent_reads"):
            self.assertTrue(judge.history_faults(CLEAN | {count: judge.OPERATIONS_MIN - 1}))


class Stores(unittest.TestCase):
    def test_equal_dumps_do_not_differ(self) -> None:
        self.assertEqual(judge.differing_lines(["a\nb\n"] * 3), [])

    def test_a_missing_changed_or_repeated_record_differs(self) -> None:
        for other, lines in (("a\n", ["b"]), ("a\nc\n", ["b", "c"]), ("a\nb\nb\n", ["b"])):
            self.assertEqual(judge.differing_lines(["a\nb\n", "a\nb\n", other]), lines)


class Latency(unittest.TestCase):
    FAST, SLOW, FAILED = Write(0, 0.01, True), Write(0, 0.2, True), Write(0, 0.01, False)

    def test_one_write_in_a_hundred_may_be_slow(self) -> None:
        self.assertFalse(judge.latency_faults([self.FAST] * 99 + [self.SLOW], 100))
        self.assertTrue(judge.latency_faults([self.FAST] * 98 + [self.SLOW] * 2, 100))

    def test_a_write_that_fails_quickly_is_not_fast(self) -> None:
        self.assertTrue(judge.latency_faults([self.FAST] * 98 + [self.FAILED] * 2, 100))

    def test_no_writes_are_no_success(self) -> None:
        self.assertTrue(judge.latency_faults([], 100))

    def test_a_gap_belongs_to_the_event_in_which_it_lies(self) -> None:
        writes = [Write(0, end, True) for end in (1, 2, 7, 8, 9, 10)] + [Write(0, 4, False)]
        figures = judge.availability(writes, [Event("kill", 2.5, 6), Event("pause", 8.5, 8.75)], began=0)
        self.assertEqual(figures["longest_gap_s"], 5)
        self.assertEqual(figures["gaps_s"], {"kill": [4.5], "pause": [1]})
        self.assertEqual(figures["first_write_after_end_s"], {"kill": [1], "pause": [0.25]})


class Growth(unittest.TestCase):
    def test_a_row_is_flagged_at_three_times_its_work(self) -> None:
        for row, large, flagged in (
            (Row("constant"), 290, False),
            (Row("constant"), 310, True),
            (Row("list", linear=True), 2900, False),
            (Row("list", linear=True), 3100, True),
            (Row("noisy", noise=2000), 1900, False),
        ):
            self.assertEqual(row.is_flagged(100, large, size_ratio=10), flagged, (row, large))


class SeveralChecks(unittest.TestCase):
    def test_one_failed_check_or_none_at_all_fails_the_run(self) -> None:
        for results, code in (([True, True], 0), ([True, False, True], 1), ([], 1)):
            checks = Checks()
            with contextlib.redirect_stdout(io.StringIO()):
                for holds in results:
                    checks.check(holds, "a check")
                self.assertEqual(checks.exit_code(), code)
