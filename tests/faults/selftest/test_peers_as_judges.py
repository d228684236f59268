"""The generator and the judges of `bad-minutes` and `proxies`, and the relays' count of requests."""

import argparse
import unittest
from collections import Counter

from faults.lab import request
from faults.lab.relay import GRPC, RAFT, YAMUX, RequestCounter
from faults.minutes import judge, numbers
from faults.minutes.callers import Journal
from faults.minutes.history import KINDS, MINUTE, QUICK_SEEDS, RESTARTS, Fault, History, generate
from faults.minutes.safety import Call, Exemptions
from faults.proxies.plan import PATHS, RELOAD, Path, is_worse

CALM = Exemptions([], {})


def run(calls: dict[str, str] | None = None, anomaly: str = "", load: tuple[int, int, int] = (50, 0, 50)) -> judge.Run:
    return {
        "calls": calls or {},
        "waits": {},
        "queued": [],
        "views": {},
        "anomalies": {anomaly: "seen"} if anomaly else {},
        "exempt": {},
        "load": {"the history": {"calls": load[0], "dials": load[1], "attempts": load[2]}},
        "starved": 0,
    }


def differences(ours: judge.Run, *consuls: judge.Run) -> list[str]:
    return [name for name, _ in judge.differences(ours, consuls)]


class Histories(unittest.TestCase):
    def test_the_seeds_have_every_fault_at_every_target_within_the_minute(self) -> None:
        faults = [fault for seed in range(1, 401) for fault in generate(seed).faults]
        possible = {(kind, target) for kind, (_, _, near, far) in KINDS.items() for target in near + far}
        self.assertEqual({(fault.kind, fault.target) for fault in faults}, possible)
        self.assertTrue(all(0 < fault.start < fault.end <= MINUTE for fault in faults))
        pauses = [fault.seconds for fault in faults if fault.kind == "pause"]
        self.assertTrue(0.5 <= min(pauses) < 1 and 40 < max(pauses) <= 45)

    def test_the_seeds_of_the_full_tier_have_every_kind(self) -> None:
        self.assertEqual({fault.kind for seed in QUICK_SEEDS for fault in generate(seed).faults}, set(KINDS))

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

    def test_a_call_is_slow_beyond_twice_consuls_time_unless_only_proconsul_serves_it(self) -> None:
        for own, other, is_slow in (
            ((7, True), (2, True), False),
            ((7.1, True), (2, True), True),
            ((19, False), (0, False), True),
            ((19, True), (0, False), False),
        ):
            ours, consuls = run(), run()
            ours["waits"], consuls["waits"] = {"write at 4": own}, {"write at 4": other}
            self.assertEqual(differences(ours, consuls), ["write is slow at 4"] * is_slow, (own, other))

    def test_a_wait_is_judged_once_at_its_call_even_if_consul_was_waiting_then(self) -> None:
        ours, consuls = run(), run()
        ours["waits"], ours["queued"] = {"lock at 4": (20, True), "lock at 6": (18, True)}, ["lock at 6"]
        consuls["waits"], consuls["queued"] = {"lock at 4": (1, True), "lock at 6": (0, True)}, ["lock at 4"]
        self.assertEqual(differences(ours, consuls), ["lock is slow at 4"])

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

    def test_an_anomaly_fails_at_its_first_sighting_whatever_consul_does(self) -> None:
        for references in ([], [run()], [run(anomaly="lost")]):
            self.assertEqual(judge.verdict([run(anomaly="lost")], references), {"lost": "seen"})
        noisy = run({"write at 4": "EOF"})
        self.assertTrue(judge.verdict([noisy, run(anomaly="lost")], [run({"write at 4": ""})]))

    def test_without_consul_no_count_is_judged(self) -> None:
        self.assertEqual(judge.verdict([run({"write at 4": "EOF"}, load=(50, 900, 900))], []), {})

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
            ("xxx", {"write at 4": "EOF"}),
            ("x.xx", {"write at 4": "EOF"}),
        ):
            runs = [run({"write at 4": "EOF" * (mark == "x")}) for mark in rounds]
            self.assertEqual(judge.verdict(runs, [run({"write at 4": ""})]), verdict, rounds)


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
