"""The generator and the judges of `bad-minutes` and `proxies`, and the relays' latency and count of requests."""

import argparse
import pathlib
import unittest
from collections import Counter
from unittest import mock

from faults.lab import Failure, request
from faults.lab.relay import GRPC, RAFT, YAMUX, RequestCounter
from faults.lab.wire import Wire
from faults.minutes import judge, numbers, seed_verdict
from faults.minutes.callers import Journal
from faults.minutes.history import CUT_OFF, KINDS, MINUTE, QUICK_SEEDS, RESTARTS, Fault, History, generate
from faults.minutes.runs import Program, file_name
from faults.minutes.safety import Call, Exemptions
from faults.proxies.plan import PATHS, RELOAD, Path, is_worse

CALM = Exemptions([], {})


def run(failed: int = 0, slow: int = 0, anomaly: str = "") -> judge.Run:
    """A run of 200 calls."""
    return {
        "calls": {f"write at {second}": "EOF" if second < failed else "" for second in range(200)},
        "waits": {f"write at {second}": (9 if second < slow else 0.02, second >= failed) for second in range(200)},
        "outdated": [],
        "given_up": 0,
        "swapped": 0,
        "dials": 20,
        "attempts": 200,
        "anomalies": {anomaly: "seen"} if anomaly else {},
        "exempt": {},
        "starved": 0,
    }


def differences(ours: list[judge.Run], consuls: list[judge.Run]) -> list[str]:
    return [total.name.split()[0] for total in judge.totals(ours, consuls) if not total.holds]


class Histories(unittest.TestCase):
    def test_the_seeds_have_every_fault_at_every_target_within_the_minute(self) -> None:
        faults = [fault for seed in range(1, 401) for fault in generate(seed).faults]
        possible = {(kind, target) for kind, (_, _, near, far) in KINDS.items() for target in near + far}
        self.assertEqual({(fault.kind, fault.target) for fault in faults}, possible)
        self.assertTrue(all(0 < fault.start < fault.end <= MINUTE for fault in faults))
        pauses = [fault.seconds for fault in faults if fault.kind == "pause"]
        self.assertTrue(0.5 <= min(pauses) < 1 and 40 < max(pauses) <= 45)

    def test_round_trips_range_from_1_to_50_ms(self) -> None:
        round_trips = [generate(seed).round_trip_ms for seed in range(1, 1001)]
        self.assertEqual((min(round_trips), max(round_trips)), (1, 50))

    def test_the_seeds_of_the_full_tier_have_every_kind(self) -> None:
        self.assertEqual({fault.kind for seed in QUICK_SEEDS for fault in generate(seed).faults}, {*KINDS, CUT_OFF})

    def test_no_other_fault_signals_a_server_that_is_restarted(self) -> None:
        for history in map(generate, range(1, 401)):
            if any(map(history.has, RESTARTS)):
                self.assertEqual(sum(fault.target in ("spare", "all") for fault in history.faults), 1, history)

    def test_a_trial_gets_the_same_history(self) -> None:
        self.assertEqual(History.from_json(generate(7).to_json()), generate(7))

    def test_a_seed_has_one_history_whose_faults_can_be_left_out(self) -> None:
        self.assertEqual(generate(7).only([2]).faults, generate(7).faults[1:2])

    def test_seeds_are_lists_and_ranges(self) -> None:
        self.assertEqual(numbers("7,20-22"), [7, 20, 21, 22])
        for text in ("", "3-1", "1-", "a"):
            self.assertRaises(argparse.ArgumentTypeError, numbers, text)


class BadMinutes(unittest.TestCase):
    def test_the_error_of_a_watch_counts_for_each_beat_in_which_it_was_open(self) -> None:
        journal = Journal(20)
        journal.calls = [
            Call("watch", 0, 5, ""),
            Call("watch", 5, 9, "EOF"),
            Call("watch", 10, 11, ""),
            Call("watch", 11),
        ]
        self.assertEqual(journal.outcomes(CALM), {"watch at 0": "", "watch at 4": "EOF", "watch at 8": "EOF"})

    def test_a_call_that_falls_due_behind_another_waits_from_its_due_second(self) -> None:
        journal = Journal(20)
        journal.origin -= 30
        journal.calls = [Call("lock at 2", 2, 9, ""), Call("watch", 0, 5, "")]
        journal.queued = {"lock at 4": journal.calls[0]}
        self.assertEqual(journal.waits(CALM), {"lock at 2": (7, True), "lock at 4": (5, True)})

    def test_a_failed_change_of_the_keyring_is_compared_unless_the_history_explains_it(self) -> None:
        journal = Journal(20)
        journal.calls = [Call("install a key at 4", 4, 7, "4/5 nodes reported success")]
        self.assertTrue(journal.outcomes(CALM))
        self.assertFalse(journal.outcomes(Exemptions([Fault(1, "pause", "own", 3, 5)], {"own": ["a"]})))

    def test_a_given_up_write_is_no_failed_call(self) -> None:
        journal = Journal(20)
        journal.calls = [Call("write at 3.8", 3.8, 5.8, "timed out", is_given_up=True), Call("write at 5.8", 6, 7, "")]
        self.assertEqual(journal.outcomes(CALM), {"write at 5.8": ""})

    def test_a_violation_fails_its_seed_whatever_consul_does(self) -> None:
        for consuls in ([], [run()], [run(anomaly="lost")]):
            self.assertFalse(seed_verdict(generate(1), [run(anomaly="lost"), *consuls])[0])
            self.assertTrue(seed_verdict(generate(1), [run(failed=90), *consuls])[0])

    def test_a_seed_fails_unless_both_programs_were_measured(self) -> None:
        self.assertFalse(seed_verdict(generate(1), [Failure("no leader"), run()])[0])
        self.assertFalse(seed_verdict(generate(1), [run(), Failure("no leader")])[0])

    def test_a_stored_run_belongs_to_one_build_and_one_history(self) -> None:
        one, other = (Program("proconsul", pathlib.Path(file)) for file in (__file__, judge.__file__))
        keys = ((generate(7), one), (generate(7), other), (generate(7).only([1]), one), (generate(7), one))
        self.assertEqual(len({file_name(*key) for key in keys}), 3)


class Totals(unittest.TestCase):
    def test_a_worse_seed_is_offset_by_a_better_one(self) -> None:
        bad = run(failed=80, slow=80)
        self.assertFalse(differences([bad, run()], [run(), bad]))

    def test_more_seeds_show_a_smaller_excess_of_failures(self) -> None:
        for seeds, failed, found in ((30, 33, []), (30, 35, ["failed"]), (200, 33, ["failed"])):
            self.assertEqual(differences([run(failed)] * seeds, [run(30)] * seeds), found, (seeds, failed))

    def test_each_count_has_a_limit(self) -> None:
        worse = run()
        worse.update({"outdated": ["read at 5"], "swapped": 1, "attempts": 401, "dials": 41})
        self.assertEqual(differences([worse] * 30, [run()] * 30), ["outdated", "swapped", "attempts", "dials"])

    def test_a_percentile_fails_if_many_more_calls_wait_but_not_if_a_few_cross_it(self) -> None:
        for ours, consuls, found in ((21, 19, []), (21, 8, ["p90"]), (3, 0, ["p99"]), (101, 60, ["p50"])):
            self.assertEqual(differences([run(slow=ours)], [run(slow=consuls)]), found, (ours, consuls))


class Latency(unittest.TestCase):
    def arrivals(self, stalled_until: float) -> list[int]:
        """The seconds at which eight pieces arrive that are sent at once, on a virtual clock with a round trip of 2."""
        sleeps: list[float] = []
        clock = mock.Mock(monotonic=lambda: sum(sleeps), sleep=sleeps.append)
        receiver = mock.Mock(recv=mock.Mock(side_effect=[b"piece"] * 8 + [ConnectionResetError()]))
        with mock.patch("faults.lab.wire.select"), mock.patch("faults.lab.wire.time", clock):
            return [round(sum(sleeps)) for _ in Wire(receiver, lambda: 2, lambda: sum(sleeps) < stalled_until)]

    def test_pieces_travel_together_for_half_a_round_trip(self) -> None:
        self.assertEqual(self.arrivals(stalled_until=0), [1] * 8)

    def test_after_a_stall_the_window_doubles_with_each_round_trip(self) -> None:
        self.assertEqual(self.arrivals(stalled_until=10), [10, 12, 12, 14, 14, 14, 14, 16])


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
