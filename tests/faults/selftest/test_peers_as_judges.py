"""The generator and the judges of `bad-minutes` and `proxies`, and the relays' count of requests."""

import argparse
import unittest
from collections import Counter

from faults.lab import request
from faults.lab.relay import GRPC, RAFT, YAMUX, RequestCounter
from faults.minutes import judge, numbers
from faults.minutes.callers import Call, Journal, write_anomalies
from faults.minutes.history import KINDS, MINUTE, generate
from faults.proxies.plan import PATHS, RELOAD, Path, is_worse


def run(calls: dict[str, str] | None = None, anomaly: str = "", load: tuple[int, int, int] = (50, 0, 50)) -> judge.Run:
    return {
        "calls": calls or {},
        "views": {},
        "anomalies": {anomaly: "seen"} if anomaly else {},
        "load": {"the history": {"calls": load[0], "dials": load[1], "attempts": load[2]}},
        "starved": 0,
    }


def differences(ours: judge.Run, *consuls: judge.Run) -> list[str]:
    return [name for name, _ in judge.differences(ours, consuls)]


class Histories(unittest.TestCase):
    def test_the_default_seeds_have_every_fault_at_every_target_within_the_minute(self) -> None:
        faults = [fault for seed in range(1, 101) for fault in generate(seed).faults]
        possible = {(kind, target) for kind, (_, _, near, far) in KINDS.items() for target in near + far}
        self.assertEqual({(fault.kind, fault.target) for fault in faults}, possible)
        self.assertTrue(all(0 < fault.start < fault.end <= MINUTE for fault in faults))
        pauses = [fault.seconds for fault in faults if fault.kind == "pause"]
        self.assertTrue(0.5 <= min(pauses) < 1 and 40 < max(pauses) <= 45)

    def test_a_seed_has_one_history_whose_faults_can_be_left_out(self) -> None:
        self.assertEqual(generate(7).only([2]).faults, generate(7).faults[1:2])

    def test_seeds_are_lists_and_ranges(self) -> None:
        self.assertEqual(numbers("7,20-22"), [7, 20, 21, 22])
        for text in ("", "3-1", "1-", "a"):
            self.assertRaises(argparse.ArgumentTypeError, numbers, text)


class BadMinutes(unittest.TestCase):
    def test_a_failed_write_may_be_applied_but_not_after_a_later_acknowledged_one(self) -> None:
        self.assertFalse(write_anomalies([0, 4], {0: 10, 2: 11, 4: 12}))
        self.assertIn("after a newer", str(write_anomalies([0, 4], {0: 10, 2: 13, 4: 12})))
        self.assertIn("lost", str(write_anomalies([0, 4], {0: 10})))

    def test_the_error_of_a_watch_counts_for_each_beat_in_which_it_was_open(self) -> None:
        journal = Journal(20)
        journal.calls = [
            Call("watch", 0, 5, ""),
            Call("watch", 5, 9, "EOF"),
            Call("watch", 10, 11, ""),
            Call("watch", 11),
        ]
        self.assertEqual(journal.outcomes(), {"watch at 0": "", "watch at 4": "EOF", "watch at 8": "EOF"})

    def test_a_failed_call_counts_only_if_consul_made_it_and_always_served_it(self) -> None:
        failed, served = run({"write at 4": "EOF"}), run({"write at 4": ""})
        self.assertEqual(differences(failed, served, run()), ["write at 4"])
        for references in ([failed], [run()], [served, failed]):
            self.assertFalse(differences(failed, *references))

    def test_an_outdated_view_counts_only_if_that_of_consul_is_newer(self) -> None:
        for second, expected in ((7, []), (11, ["view at 29"])):
            ours, consuls = run({"view at 29": "outdated"}), run({"view at 29": ""})
            ours["views"], consuls["views"] = {"view at 29": 7}, {"view at 29": second}
            self.assertEqual(differences(ours, consuls), expected)

    def test_consul_excuses_only_the_same_kind_of_anomaly(self) -> None:
        self.assertEqual(differences(run(anomaly="lost"), run(anomaly="goes back")), ["lost"])
        self.assertFalse(differences(run(anomaly="lost"), run(), run(anomaly="lost")))

    def test_load_may_be_twice_that_of_consul_for_as_many_calls(self) -> None:
        for load, count in (((50, 40, 100), 0), ((50, 41, 100), 1), ((50, 41, 101), 2), ((100, 0, 200), 0)):
            self.assertEqual(len(differences(run(load=load), run(load=(50, 20, 50)))), count, load)

    def test_a_difference_counts_if_it_shows_in_three_of_four_rounds(self) -> None:
        for rounds, verdict in (
            (".", {}),
            ("x", None),
            ("x.", None),
            ("x..", {}),
            ("xx.", None),
            ("xx..", {}),
            ("xxx", {"lost": "seen"}),
            ("x.xx", {"lost": "seen"}),
        ):
            runs = [run(anomaly="lost" * (mark == "x")) for mark in rounds]
            self.assertEqual(judge.verdict(runs, [run()]), verdict, rounds)

    def test_an_exit_counts_at_once(self) -> None:
        self.assertTrue(judge.verdict([run(anomaly="a process exits")], [run()]))


class Requests(unittest.TestCase):
    def test_the_count_does_not_depend_on_where_a_read_ends(self) -> None:
        calls = request("KVS.Get", {}) + request("Status.Ping", {}) + request("Catalog.ServiceNodes", {})
        frames = b"".join(b"\0\0\x14" + bytes([kind]) + bytes(5) + b"\x01" * 20 for kind in (4, 1, 0, 1, 8, 1))
        for stream, count in (
            (bytes([YAMUX]) + calls, 2),
            (bytes([RAFT]) + calls, 0),
            (bytes([GRPC]) + b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frames, 3),
        ):
            for size in range(1, len(stream) + 1):
                counter = RequestCounter()
                pieces = [stream[at : at + size] for at in range(0, len(stream), size)]
                self.assertEqual(sum(map(counter.feed, pieces)), count, size)


class Proxies(unittest.TestCase):
    def test_every_path_has_its_twin_on_tonic(self) -> None:
        self.assertLessEqual({path.on_tonic() for path in PATHS}, set(PATHS))

    def test_one_more_failed_call_is_worse_unless_tonics_client_meets_a_reload(self) -> None:
        good, bad = Counter({"OK rust": 10}), Counter({"OK rust": 9, "Unavailable": 1})
        ours, theirs = Path("proconsul", "tonic", "nginx"), Path("tonic", "proconsul", "nginx")
        self.assertTrue(is_worse(ours, RELOAD, bad, good) and is_worse(theirs, "unary", bad, good))
        self.assertFalse(is_worse(ours, "unary", bad, bad) or is_worse(theirs, RELOAD, bad, good))
        self.assertTrue(is_worse(theirs, RELOAD, Counter({"Unavailable": 50}), bad))
