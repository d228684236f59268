"""A link with a rate, a bounded queue, loss and jitter. It replaces netem, which small kernels lack."""

import contextlib
import fcntl
import os
import random
import select
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from faults.lab.network import ROUTER, SUBNET, Host
from faults.lab.processes import run

_TUNSETIFF = 0x400454CA
_TUN_WITHOUT_HEADER = 0x1001
_ROUTING_TABLE = 101
_QUEUE_BYTES_MIN = 9000
_JITTER_PERIOD_SECONDS = 0.1
_TICK_SECONDS = 0.004
"""Packets move in batches, which saves the CPU of the link and of the programs at its ends."""


@dataclass(frozen=True)
class Shape:
    round_trip_ms: float
    bytes_per_second: float
    queue_ms: float
    """The queue before the bottleneck holds what the link transmits in this time, and drops further packets."""
    loss: float = 0
    """The share of packets that are lost at random."""
    jitter_ms: float = 0
    """Each direction has a further delay of up to this time, which changes every 100 ms. Packets keep their order."""

    @property
    def queue_bytes(self) -> float:
        return max(self.bytes_per_second * self.queue_ms / 1000, _QUEUE_BYTES_MIN)


class Direction:
    """A drop-tail queue before a bottleneck, then random loss, then the delay. It reads no clock."""

    def __init__(self, seed: str) -> None:
        self.delivered_bytes = 0
        self._losses, self._jitters = random.Random(f"loss {seed}"), random.Random(f"jitter {seed}")
        self._queued: deque[tuple[float, bytes]] = deque()
        """Each packet with the time at which it entered."""
        self._travelling: deque[tuple[float, bytes]] = deque()
        """Each packet with the time of its arrival."""
        self._queued_bytes = 0
        self._transmitted_at = self._jitter = self._jitter_drawn_at = 0.0

    @property
    def is_idle(self) -> bool:
        return not self._queued and not self._travelling

    def enter(self, packet: bytes, now: float, shape: Shape) -> None:
        if self._queued_bytes + len(packet) <= shape.queue_bytes:
            self._queued.append((now, packet))
            self._queued_bytes += len(packet)

    def arrivals(self, now: float, shape: Shape) -> Iterator[bytes]:
        # A link that has narrowed drops the tail of its queue. If it kept the backlog of the wide link, it would refuse
        # every new packet for many seconds, which is an outage.
        while self._queued_bytes > shape.queue_bytes:
            _, packet = self._queued.pop()
            self._queued_bytes -= len(packet)
        while self._queued:
            entered, packet = self._queued[0]
            transmitted = max(entered, self._transmitted_at) + len(packet) / shape.bytes_per_second
            if transmitted > now:
                break
            self._queued.popleft()
            self._queued_bytes -= len(packet)
            self._transmitted_at = transmitted
            if transmitted > self._jitter_drawn_at + _JITTER_PERIOD_SECONDS:
                self._jitter, self._jitter_drawn_at = self._jitters.uniform(0, shape.jitter_ms), transmitted
            if self._losses.random() >= shape.loss:
                self._travelling.append((transmitted + (shape.round_trip_ms / 2 + self._jitter) / 1000, packet))
        while self._travelling and self._travelling[0][0] <= now:
            _, packet = self._travelling.popleft()
            self.delivered_bytes += len(packet)
            yield packet


class Link:
    """Carries all packets between two hosts, whose TCP gets CUBIC. `shape` and `is_down` may be changed at any time."""

    def __init__(self, near: Host, far: Host, shape: Shape, seed: int, mtu: int) -> None:
        self.shape = shape
        self.is_down = False
        self.to_near, self._to_far = Direction(f"{seed} near"), Direction(f"{seed} far")
        self._near_ip = socket.inet_aton(near.ip)
        self._device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(self._device, _TUNSETIFF, struct.pack("16sH22x", b"wire", _TUN_WITHOUT_HEADER))
        setup = [f"link set wire mtu {mtu} txqueuelen 10000 up", f"route add default dev wire table {_ROUTING_TABLE}"]
        for host, other in ((near, far), (far, near)):
            setup.append(f"link set {host.link} mtu {mtu}")
            setup.append(f"rule add iif {host.link} to {other.ip} priority 100 lookup {_ROUTING_TABLE}")
            inside = f"link set eth0 mtu {mtu}\nroute replace {SUBNET}.0/24 via {ROUTER} congctl cubic\n"
            run(*host.enter, "ip", "-batch", "-", stdin=inside)
        run("ip", "-batch", "-", stdin="\n".join(setup) + "\n")
        threading.Thread(target=self._carry, daemon=True).start()

    def _carry(self) -> None:
        # A link that waited for a core would add jitter of its own.
        with contextlib.suppress(PermissionError):
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        while True:
            if self.to_near.is_idle and self._to_far.is_idle:
                select.select([self._device], [], [])
            else:
                time.sleep(_TICK_SECONDS)
            now, shape = time.monotonic(), self.shape
            for direction in (self.to_near, self._to_far):
                for packet in direction.arrivals(now, shape):
                    os.write(self._device, packet)
            with contextlib.suppress(BlockingIOError):
                while packet := os.read(self._device, 1 << 16):
                    is_ipv4 = packet[0] >> 4 == 4
                    if is_ipv4 and not self.is_down:
                        (self.to_near if packet[16:20] == self._near_ip else self._to_far).enter(packet, now, shape)
