"""The link, the generator and the judge of `links`."""

import unittest
from dataclasses import replace

from faults.links import SEEDS, judge
from faults.links.history import KINDS, Run, generate
from faults.links.link import Direction, Shape
from faults.links.rig import Call, Outcome

SHAPE = Shape(round_trip_ms=100, bytes_per_second=100_000, queue_ms=200)
HISTORIES = [generate(seed) for seed in range(1, SEEDS + 1)]


def carry(shape: Shape, packets: int, gap_ms: int) -> list[tuple[int, int]]:
    """Sends numbered packets of 1,000 bytes. Returns the number and the millisecond of each packet that arrives."""
    direction, arrived = Direction("seed"), []
    for now in range(packets * gap_ms + 1000):
        arrived += [(int(packet), now) for packet in direction.arrivals((now + 0.5) / 1000, shape)]
        for number in range(packets) if gap_ms == 0 else [now // gap_ms]:
            if number * gap_ms == now and number < packets:
                direction.enter(b"%1000d" % number, now / 1000, shape)
    return arrived


def runs(kind: str = "", rate: float = 1, wait: float = 1) -> dict[int, Run]:
    """The runs of all seeds. The seeds of one kind have their rate and their wait multiplied."""
    return {
        history.seed: Run(
            bytes_per_second=history.shape.bytes_per_second * (rate if history.kind == kind else 1),
            wait_seconds=history.shape.queue_ms / 1000 * (wait if history.kind == kind else 1),
            failures={},
        )
        for history in HISTORIES
    }


def complaints(ours: dict[int, Run]) -> list[str]:
    return [text.partition(" (")[0] for holds, text in judge.totals(ours, runs()) if not holds]


class Links(unittest.TestCase):
    def test_a_burst_arrives_at_the_rate_after_the_delay_and_loses_what_the_queue_does_not_hold(self) -> None:
        self.assertEqual(carry(SHAPE, 30, gap_ms=0), [(number, 60 + 10 * number) for number in range(20)])

    def test_a_queue_drops_its_tail_when_its_link_narrows_and_then_takes_new_packets(self) -> None:
        direction, narrow = Direction("seed"), replace(SHAPE, bytes_per_second=50_000)
        for number in range(20):
            direction.enter(b"%1000d" % number, 0, SHAPE)
        self.assertEqual(list(direction.arrivals(0.03, narrow)), [])
        direction.enter(b"%1000d" % 20, 0.03, narrow)
        self.assertEqual([int(packet) for packet in direction.arrivals(1, narrow)], [*range(10), 20])

    def test_loss_takes_its_share(self) -> None:
        self.assertAlmostEqual(len(carry(replace(SHAPE, loss=0.1), 1000, gap_ms=20)), 900, delta=30)

    def test_jitter_varies_the_delay_and_keeps_the_order(self) -> None:
        arrived = carry(replace(SHAPE, jitter_ms=100), 500, gap_ms=20)
        self.assertEqual([number for number, _ in arrived], list(range(500)))
        delays = [now - 20 * number for number, now in arrived]
        self.assertTrue(60 <= min(delays) < 70 and 150 < max(delays) <= 160, (min(delays), max(delays)))


class Histories(unittest.TestCase):
    def test_each_kind_of_transfer_meets_every_fault(self) -> None:
        for kind in KINDS:
            with self.subTest(kind):
                described = " ".join(str(history) for history in HISTORIES if history.kind == kind)
                for fault in ("loss", "jitter", "client paused", "server paused", "competing flow", "outage"):
                    self.assertIn(fault, described)
                self.assertIn("crowd", described)
                self.assertIn("keepalive", described)
                self.assertEqual("idle" in described, kind == "request")

    def test_outages_last_up_to_25_seconds(self) -> None:
        self.assertEqual({generate(seed).outage_seconds for seed in range(1, 1001)}, set(range(26)))
        self.assertGreater(max(history.outage_seconds for history in HISTORIES), 20)


class Judge(unittest.TestCase):
    def test_one_slow_kind_fails_although_the_others_are_as_fast_as_tonic(self) -> None:
        self.assertEqual(complaints(runs("upload", rate=0.81, wait=1.24)), [])
        self.assertEqual(complaints(runs("upload", rate=0.79)), ["upload: 0.79 of tonic's rate"])
        self.assertEqual(complaints(runs("reply", wait=1.26)), ["reply: small calls wait 1.26 times as long"])

    def test_one_failed_call_fails_unless_the_same_call_of_tonic_has_failed(self) -> None:
        ours, tonics = runs(), runs()
        self.assertTrue(judge.failed_calls(ours, tonics)[0])
        ours[7]["failures"] = tonics[8]["failures"] = {"small call 3": "EOF"}
        tonics[7]["failures"] = {"small call 4": "EOF"}
        self.assertFalse(judge.failed_calls(ours, tonics)[0])
        tonics[7]["failures"] = {"small call 3": "EOF"}
        self.assertTrue(judge.failed_calls(ours, tonics)[0])

    def test_a_call_fails_if_its_result_is_late_or_missing(self) -> None:
        call = Call()
        self.assertTrue(call.outcome(deadline=0).error)
        call.result.set_result(Outcome(seconds=11))
        self.assertTrue(call.outcome(deadline=10).error)
        self.assertFalse(call.outcome(deadline=12).error)
