"""Fixed histories. Each returns whether its rule holds, and what it saw."""

import signal
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import median, quantiles

from faults.lab import Failure, wait_for
from faults.lab.agents import Agent
from faults.links.link import Shape
from faults.links.rig import ENDLESS_BYTES, Call, Keepalive, Outcome, Pair, Rig, begin_request, beside, throttle

MIB = 1 << 20
WIDE = Shape(round_trip_ms=70, bytes_per_second=12.5e6, queue_ms=70)
_VALUE_BYTES = 192 << 10

Verdict = tuple[bool, str]


@dataclass(frozen=True)
class Programs:
    binary: Path
    peer: Path
    is_tonic: bool
    """Whether tonic takes the place of both RPC systems."""

    def pair(self, rig: Rig, system: str, tls: bool = False, server_keepalive: Keepalive = None) -> Pair:
        return Pair(rig, self.peer, "tonic" if self.is_tonic else system, tls, server_keepalive=server_keepalive)


def download_keeps_its_rate(programs: Programs, jitter_ms: float = 0, paused_ms: float = 0) -> Verdict:
    """A net/rpc download gets a third of a link whose delay varies, or although its client is short of CPU."""
    rig = Rig(Shape(20, 5e6, 100, jitter_ms=jitter_ms), mtu=9000)
    pair = programs.pair(rig, "netrpc")
    pair.begin().require()
    pair.begin("download", ENDLESS_BYTES)
    if paused_ms:
        throttle(pair.client, paused_ms)
    time.sleep(2)
    before, began = rig.link.to_near.delivered_bytes, time.monotonic()
    time.sleep(7)
    share = (rig.link.to_near.delivered_bytes - before) / (time.monotonic() - began) / rig.link.shape.bytes_per_second
    return share > 0.35, f"the stream gets {share:.0%} of the link"


def throttled_server_keeps_its_rate(programs: Programs, method: str) -> Verdict:
    """A net/rpc client gets 60 % of its link, although its server runs for only 50 of every 200 ms."""
    rig = Rig(Shape(20, 5e6, 100), mtu=9000)
    pair = programs.pair(rig, "netrpc")
    pair.begin().require()
    throttle(pair.server, 150)
    count, size = (1, 32_000_000) if method == "upload" else (8, 4_000_000)
    outcomes = [pair.begin(method, size).outcome() for _ in range(count)]
    share = count * size / sum(outcome.seconds for outcome in outcomes) / rig.link.shape.bytes_per_second
    succeed, seen = _all_succeed(outcomes)
    return succeed and share > 0.6, f"{share:.0%} of the link; {seen}"


def large_request_after_a_pause(programs: Programs) -> Verdict:
    """A net/rpc request of 4 MB takes at most 18 round trips after an idle time. TCP's slow start needs 8 of them."""
    rig = Rig(Shape(200, 12.5e6, 200), mtu=9000)
    pair = programs.pair(rig, "netrpc")
    pair.begin().require()
    outcomes = []
    for _ in range(2):
        time.sleep(2)
        outcomes.append(pair.begin("request", 4_000_000).outcome())
    round_trips = min(outcome.seconds for outcome in outcomes) * 1000 / rig.link.shape.round_trip_ms
    succeed, seen = _all_succeed(outcomes)
    return succeed and round_trips <= 18, f"{round_trips:.0f} round trips; {seen}"


def replies_through_a_congested_link(programs: Programs) -> Verdict:
    """20 net/rpc clients each get 100 kB through one link of 256 kbit/s, whose queue holds 2 s."""
    rig = Rig(WIDE)
    calls = programs.pair(rig, "netrpc").crowd(rig, Shape(60, 32e3, 2000), 20, "reply", 100_000)
    return _all_succeed([call.outcome(deadline=150) for call in calls])


def clients_all_connect(programs: Programs) -> Verdict:
    """150 gRPC clients with TLS connect within a second through a link of 384 kbit/s, as after a restart.

    Every call succeeds, and nine in ten take at most 1.25 times as long as tonic's do on the same link. TCP's backoff
    decides which handshakes come last, so the calls of five rounds are compared, in turns with tonic.

    The harness sets the pace at which the clients arrive, so that it is the same for both systems. If they arrived all
    at once, TCP would retransmit their handshakes in step. No call would then end between 12 and 19 s, and chance would
    decide on which side of that gap the 90th percentile falls.
    """
    rig, clients = Rig(Shape(60, 48e3, 1000)), 150
    ours: list[Outcome] = []
    tonics: list[Outcome] = []
    for _ in range(5):
        for system, outcomes in (("grpc", ours), ("tonic", tonics)):
            pair = programs.pair(rig, system, tls=True)
            pair.build_clients(clients)
            calls = []
            for client in range(clients):
                calls.append(pair.begin(client=client))
                time.sleep(1 / clients)
            outcomes.extend(call.outcome() for call in calls)
            pair.stop()

    our_p90, tonics_p90 = (quantiles((call.seconds for call in calls), n=10)[-1] for calls in (ours, tonics))
    succeed, seen = _all_succeed(ours)
    return succeed and our_p90 <= 1.25 * tonics_p90, f"p90 is {our_p90:.1f} s, and tonic's {tonics_p90:.1f} s; {seen}"


def reply_survives_narrowing(programs: Programs) -> Verdict:
    """A large net/rpc reply arrives although its link has only 25 kB/s for 14 s. The client reads all the time."""
    rig = Rig(WIDE)
    pair = programs.pair(rig, "netrpc")
    reply = _second_transfer(rig, lambda: pair.begin("reply", 7 * MIB))
    _narrow_for_a_while(rig)
    return not reply.outcome().error, f"the reply {reply.outcome()}"


def reply_survives_outage(programs: Programs, seconds: float) -> Verdict:
    """The same reply arrives although its link drops all packets for a while. TCP's backoff can double that time."""
    rig = Rig(WIDE)
    pair = programs.pair(rig, "netrpc")
    reply = _second_transfer(rig, lambda: pair.begin("reply", 7 * MIB))
    rig.link.is_down = True
    time.sleep(seconds)
    rig.link.is_down = False
    outcome = reply.outcome(deadline=2 * seconds + 40)
    return not outcome.error, f"the reply {outcome}"


def agents_read_survives_narrowing(programs: Programs) -> Verdict:
    """An agent's read of 6 MiB, and a small write beside it, succeed although the link has only 25 kB/s for 14 s."""
    rig = Rig(WIDE)
    agent = _agent_with_large_values(rig, programs, 6 * MIB)
    read = _second_transfer(rig, lambda: begin_request(agent, "GET", "kv/large?recurse"))
    write = begin_request(agent, "PUT", "kv/small", "value")
    _narrow_for_a_while(rig)
    return not (read.outcome().error or write.outcome().error), f"the read {read.outcome()}; a write {write.outcome()}"


def agents_writes_beside_a_read(programs: Programs, bytes_per_second: float) -> Verdict:
    """An agent's windows grow on a wide link, which then narrows. Writes beside its next read of 3 MiB succeed."""
    rig = Rig(WIDE)
    agent = _agent_with_large_values(rig, programs, 3 * MIB)
    for _ in range(2):
        begin_request(agent, "GET", "kv/large?recurse").require()
    rig.link.shape = replace(WIDE, bytes_per_second=bytes_per_second, queue_ms=200)
    read = begin_request(agent, "GET", "kv/large?recurse")
    writes = beside(read, lambda: begin_request(agent, "PUT", "kv/small", "value"), every=0.5, seconds=12)
    return _all_succeed([write.outcome(deadline=40) for write in writes])


def first_call_after_a_pause(programs: Programs) -> Verdict:
    """A net/rpc client is stopped and offline for 45 s, so a server with a keepalive of 40 s closes its session."""
    rig = Rig(replace(WIDE, round_trip_ms=200))
    pair = programs.pair(rig, "netrpc", server_keepalive=(30, 10))
    pair.begin().require()
    time.sleep(0.5)
    pair.client.send_signal(signal.SIGSTOP)
    rig.link.is_down = True
    time.sleep(45)
    rig.link.is_down = False
    call = pair.begin()
    pair.client.send_signal(signal.SIGCONT)
    outcome = call.outcome(deadline=10)
    return not outcome.error, f"the call {outcome}"


def small_calls_beside_a_download(programs: Programs) -> Verdict:
    """On a link of 1 Mbit/s whose queue holds 0.5 s, a small gRPC call waits at most 1.25 times tonic's 2 s."""
    pair = programs.pair(Rig(Shape(100, 125e3, 500)), "grpc")
    pair.begin().require()
    outcomes = [call.outcome() for call in beside(pair.begin("download", ENDLESS_BYTES), pair.begin, 0.25, seconds=8)]
    succeed, seen = _all_succeed(outcomes)
    return succeed and median(outcome.seconds for outcome in outcomes) < 2.5, seen


def _all_succeed(outcomes: list[Outcome]) -> Verdict:
    if not outcomes:
        return False, "the transfer has ended before the first call"
    if failed := [outcome for outcome in outcomes if outcome.error]:
        return False, f"{len(failed)} of {len(outcomes)} calls fail; the first {failed[0]}"
    seconds = [outcome.seconds for outcome in outcomes]
    return (
        True,
        f"{len(seconds)} calls succeed; the median takes {median(seconds):.1f} s, the longest {max(seconds):.1f} s",
    )


def _agent_with_large_values(rig: Rig, programs: Programs, size: int) -> Agent:
    server, agent = rig.datacenter(programs.binary)
    for number in range(size // _VALUE_BYTES):
        server.insist("PUT", f"kv/large/{number}", "x" * _VALUE_BYTES)
    return agent


def _second_transfer(rig: Rig, begin: Callable[[], Call]) -> Call:
    """Lets the windows grow during one transfer. Returns a second transfer when 2 MiB of it have arrived."""
    begin().require()
    before, transfer = rig.link.to_near.delivered_bytes, begin()
    wait_for("2 MiB arrive", lambda: rig.link.to_near.delivered_bytes > before + 2 * MIB, pause=0.002)
    if rig.link.to_near.delivered_bytes > before + 4 * MIB:
        raise Failure("the harness has missed the middle of the transfer; the machine is too busy")
    return transfer


def _narrow_for_a_while(rig: Rig) -> None:
    rig.link.shape = replace(WIDE, bytes_per_second=25e3, queue_ms=400)
    time.sleep(14)
    rig.link.shape = WIDE


CASES: dict[str, Callable[[Programs], Verdict]] = {
    "clients-all-connect": clients_all_connect,
    "replies-through-a-congested-link": replies_through_a_congested_link,
    "reply-survives-a-long-outage": partial(reply_survives_outage, seconds=45),
    "first-call-after-a-pause": first_call_after_a_pause,
    "download-with-jitter": partial(download_keeps_its_rate, jitter_ms=100),
    "download-to-a-throttled-client": partial(download_keeps_its_rate, paused_ms=150),
    "upload-to-a-throttled-server": partial(throttled_server_keeps_its_rate, method="upload"),
    "requests-to-a-throttled-server": partial(throttled_server_keeps_its_rate, method="request"),
    "large-request-after-a-pause": large_request_after_a_pause,
    "small-calls-beside-a-download": small_calls_beside_a_download,
    "reply-survives-narrowing": reply_survives_narrowing,
    "reply-survives-outage": partial(reply_survives_outage, seconds=12),
    "agents-read-survives-narrowing": agents_read_survives_narrowing,
    "agents-writes-at-250-kBps": partial(agents_writes_beside_a_read, bytes_per_second=250e3),
    "agents-writes-at-50-kBps": partial(agents_writes_beside_a_read, bytes_per_second=50e3),
}
