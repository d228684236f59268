"""The safety properties of `bad-minutes`, and the limits of their exemptions."""

import unittest
from collections.abc import Iterable

from faults.minutes import safety
from faults.minutes.history import Fault
from faults.minutes.safety import NEW, OLD, Call, Exemptions, Finding, LockCall, Overwrite, Replica, Tenure

ROLES = {"own": ["a"], "leader": ["b"], "spare": ["c"], "all": ["a", "b", "c"], "far-own": ["x"], "far-all": ["x"]}


def history(*faults: tuple[str, str, float, float]) -> Exemptions:
    """Each fault is its kind, its target, its start and its duration."""
    return Exemptions([Fault(1, *fault) for fault in faults], ROLES)


def violations(findings: Iterable[Finding]) -> list[str]:
    return [finding.kind for finding in findings if not finding.exemption]


def served(second: float) -> Call:
    return Call("", second, second + 0.1, "")


class Writes(unittest.TestCase):
    def test_nothing_exempts_a_lost_write(self) -> None:
        findings = safety.write_findings({0: served(0), 2: served(2)}, {0: 10}, history(("refuse", "agent-all", 0, 9)))
        self.assertEqual(violations(findings), ["an acknowledged write is lost"])

    def test_writes_that_overlap_may_be_applied_in_any_order(self) -> None:
        writes = {0: Call("", 0, 9, ""), 2: served(2), 4: Call("", 4, 5, "EOF"), 6: served(6)}
        self.assertFalse(list(safety.write_findings(writes, {2: 10, 4: 11, 6: 12, 0: 13}, history())))

    def test_a_failed_write_may_land_late_only_if_the_history_has_cut_it_off(self) -> None:
        for faults, failed_at, is_violation in (
            ([], 20, True),
            ([("refuse", "agent-own", 5, 2)], 6, False),
            ([("refuse", "agent-own", 7, 2)], 6, True),
            ([("refuse", "wan", 5, 2)], 6, True),
            ([("lag", "own", 0, 30), ("overload-writes", "own", 0, 30)], 20, True),
            ([("pause", "own", 3.6, 30)], 11, True),
            ([("pause", "own", 3.6, 30)], 14, False),
            ([("pause", "own", 3.6, 8)], 20, True),
            ([("pause", "own", 3.6, 8), ("stall", "agent-all", 10, 8)], 20, False),
        ):
            writes = {4: Call("", 4, failed_at, "EOF"), 22: served(22)}
            findings = list(safety.write_findings(writes, {22: 10, 4: 11}, history(*faults)))
            self.assertEqual((len(findings), bool(violations(findings))), (1, is_violation), (faults, failed_at))


class GivenUpWrites(unittest.TestCase):
    GIVEN_UP = Call("", 3.8, 5.8, "timed out", is_given_up=True)

    def test_a_successor_is_undone_once_it_was_read_back_and_swapped_before(self) -> None:
        for read_back, final, found, is_swapped in (
            (NEW, NEW, [], False),
            (NEW, OLD, ["a given-up write undoes its successor"], False),
            (OLD, OLD, [], True),
            (None, OLD, [], True),
            (None, None, ["an acknowledged write is lost"], False),
        ):
            overwrite = Overwrite(self.GIVEN_UP, served(5.8), read_back, final)
            findings = safety.overwrite_findings([overwrite], history())
            self.assertEqual((violations(findings), overwrite.is_swapped), (found, is_swapped), (read_back, final))

    def test_only_what_happens_before_the_successors_acknowledgement_exempts(self) -> None:
        stall = ("stall", "agent-own", 3.6, 30)
        for faults, acknowledged, is_violation in (
            ([stall], 6, True),
            ([stall], 14, False),
            ([stall, ("refuse", "agent-own", 7, 2)], 6, True),
            ([stall, ("refuse", "agent-own", 7, 2)], 8, False),
            ([("stall", "agent-own", 3.6, 8)], 14, True),
        ):
            overwrite = Overwrite(self.GIVEN_UP, Call("", 5.8, acknowledged, ""), NEW, OLD)
            findings = list(safety.overwrite_findings([overwrite], history(*faults)))
            self.assertEqual((len(findings), bool(violations(findings))), (1, is_violation), (faults, acknowledged))


class Locks(unittest.TestCase):
    def test_tenures_must_not_overlap(self) -> None:
        for began, found in ((3.9, ["two sessions hold one lock"]), (4.1, [])):
            tenures = [Tenure("one", 2, 4), Tenure("two", began, 6)]
            self.assertEqual(violations(safety.lock_findings(tenures, [], history())), found)

    def test_a_release_that_was_cut_off_exempts_one_later_tenure_of_its_holder(self) -> None:
        tenures = [Tenure("one", 10, 12, is_lost=True), Tenure("two", 11, 13), Tenure("one", 20, 22, is_lost=True)]
        refusal = history(("refuse", "agent-own", 3, 30))
        for holder, failed_at, exemptions, count in (
            ("one", 5, refusal, 1),
            ("one", 5, history(), 3),
            ("one", 25, refusal, 3),
            ("other", 5, refusal, 3),
        ):
            findings = safety.lock_findings(tenures, [(holder, Call("", 4, failed_at, "EOF"))], exemptions)
            self.assertEqual(len(violations(findings)), count, (holder, failed_at))

    def test_a_released_lock_is_refused_only_if_its_holder_may_have_taken_it_again(self) -> None:
        refused, release = LockCall("two", False, served(11), is_refused=True), LockCall("one", True, served(10))
        failed = LockCall("one", False, Call("", 4, 5, "EOF"))
        for others, exemptions, is_violation in (
            ([release], history(), True),
            ([release, LockCall("one", False, served(12))], history(), True),
            ([release, LockCall("one", False, Call("", 11.05))], history(), False),
            ([LockCall("one", True, Call("", 10, 11.05, ""))], history(), False),
            ([LockCall("one", True, Call("", 10, 10.5, "EOF"))], history(), False),
            ([failed, release], history(), True),
            ([failed, release], history(("refuse", "agent-own", 3, 3)), False),
        ):
            findings = safety.release_findings([refused, *others], exemptions)
            self.assertEqual(bool(violations(findings)), is_violation, others)


class Views(unittest.TestCase):
    def test_a_view_may_go_back_only_while_no_reachable_server_has_its_index(self) -> None:
        reads = [(served(18), 7), (served(20), 5), (served(22), 5)]
        replicas = [Replica("a", 17, 7), Replica("b", 17, 7), Replica("c", 19, 5), Replica("c", 21, 7)]
        for faults, is_violation in (
            ([], True),
            ([("pause", "own", 19, 9)], True),
            ([("pause", "own", 19, 9), ("overload-reads", "leader", 19, 9)], False),
            ([("pause", "leader", 19, 9), ("stall", "agent-own", 19, 9)], False),
            ([("pause", "leader", 19, 9), ("lossy", "agent-own", 19, 9)], True),
            ([("pause", "leader", 1, 9), ("stall", "agent-own", 19, 9)], True),
        ):
            findings = list(safety.view_findings("read", reads, replicas, history(*faults)))
            self.assertEqual((len(findings), bool(violations(findings))), (1, is_violation), faults)

    def test_a_slow_read_may_be_older_than_one_that_overtook_it(self) -> None:
        reads = [(served(2), 7), (Call("", 0, 9, ""), 5), (served(10), 7)]
        self.assertFalse(list(safety.view_findings("read", reads, [Replica("a", 1, 7)], history())))


class Keys(unittest.TestCase):
    def test_only_a_member_that_the_history_took_out_of_gossip_may_keep_a_removed_key(self) -> None:
        paused = history(("pause", "own", 2, 20))
        for holder, second, is_violation in (("a", 12, False), ("b", 12, True), ("a", 0, True), ("a", 56, True)):
            findings = safety.key_findings(second, [served(second), served(second + 1)], [holder], paused)
            self.assertEqual(bool(violations(findings)), is_violation, (holder, second))
