"""Hosts in network namespaces of their own, whose packets this process's namespace routes, drops or delays.

Faults apply only between hosts, so the harness reaches every host at all times.
"""

import contextlib
import fcntl
import math
import os
import queue
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

from faults.lab.namespaces import NetworkNamespace, isolate_network
from faults.lab.processes import run

SUBNET = "198.18.0"
"""From the range for benchmarks (RFC 2544). It exists only in the namespaces of this run."""
ROUTER = f"{SUBNET}.1"
"""The address at which hosts reach the harness."""

_TUNSETIFF = 0x400454CA
_TUN_WITHOUT_HEADER = 0x1001
_DELAY_TABLE = 100
_DELAYED_PACKETS_MAX = 10_000
_LARGE_MTU = 32_000
_LARGE_WINDOW_BYTES = 32 << 20


class Host:
    """A network namespace with one address."""

    def __init__(self, number: int) -> None:
        namespace = NetworkNamespace()
        self.ip = f"{SUBNET}.{10 + number}"
        self.link = f"host{number}"
        self.enter = namespace.enter
        _ip(
            f"link add {self.link} type veth peer name eth0 netns {namespace.pid}",
            f"addr add {ROUTER} peer {self.ip} dev {self.link}",
            f"link set {self.link} up",
        )
        _ip(
            "link set lo up",
            f"addr add {self.ip} peer {ROUTER} dev eth0",
            "link set eth0 up",
            f"route add {SUBNET}.0/24 via {ROUTER}",
            enter=self.enter,
        )

    def skip_slow_start(self) -> None:
        """Gives this host's new TCP connections a large window at once, and large packets, which are cheap to delay."""
        packets, buffers = (
            _LARGE_WINDOW_BYTES // _LARGE_MTU,
            f"4096 {2 * _LARGE_WINDOW_BYTES} {2 * _LARGE_WINDOW_BYTES}",
        )
        _ip(f"link set {self.link} mtu {_LARGE_MTU}")
        _ip(
            f"link set eth0 mtu {_LARGE_MTU}",
            f"route replace {SUBNET}.0/24 via {ROUTER} initcwnd {packets} initrwnd {packets} congctl reno",
            enter=self.enter,
        )
        settings = {"rmem": buffers, "wmem": buffers, "slow_start_after_idle": "0", "no_metrics_save": "1"}
        for setting, value in settings.items():
            run(*self.enter, "tee", f"/proc/sys/net/ipv4/tcp_{setting}", stdin=value)


class Network:
    """Moves this process into a new network namespace. Create it before any thread."""

    def __init__(self) -> None:
        isolate_network()
        self.hosts: list[Host] = []
        self._delay_line: DelayLine | None = None
        enable_routing()

    def add_host(self) -> Host:
        self.hosts.append(Host(len(self.hosts)))
        return self.hosts[-1]

    @contextlib.contextmanager
    def dropping(self, some: Sequence[Host], others: Sequence[Host]) -> Iterator[None]:
        """Drops all packets between two groups of hosts."""
        with _routing(some, others, "blackhole"):
            yield

    @contextlib.contextmanager
    def delaying(
        self, some: Sequence[Host], others: Sequence[Host], seconds: float, bytes_per_second: float = math.inf
    ) -> Iterator[None]:
        """Delays all packets between two groups of hosts, in each direction. They all share the bandwidth."""
        self._delay_line = self._delay_line or DelayLine()
        self._delay_line.seconds = seconds
        self._delay_line.bytes_per_second = bytes_per_second
        with _routing(some, others, f"lookup {_DELAY_TABLE}"):
            yield

    @contextlib.contextmanager
    def resetting(self, callers: Sequence[Host], targets: Sequence[Host], port: int) -> Iterator[None]:
        """Refuses new TCP connections to a port of the targets, and resets open ones at their next packet."""
        match = f"ip saddr {_addresses(callers)} ip daddr {_addresses(targets)} tcp dport {port}"
        rules = [
            "add table ip resets",
            "add chain ip resets routed { type filter hook forward priority 0; }",
            f"add rule ip resets routed {match} reject with tcp reset",
        ]
        run("nft", "-f", "-", stdin="\n".join(rules) + "\n")
        try:
            yield
        finally:
            run("nft", "delete table ip resets")


def enable_routing() -> None:
    """Lets this process's namespace forward packets, also from a `DelayLine`. Call `isolate_network` first."""
    for setting, value in {"ip_forward": "1", "conf/all/rp_filter": "0", "conf/default/rp_filter": "0"}.items():
        Path("/proc/sys/net/ipv4", setting).write_text(value)


def delay_on_loopback(selector: str, seconds: float) -> None:
    """From now on, delays the loopback packets that a selector of `ip rule` matches. Call `isolate_network` first."""
    DelayLine(seconds)
    for device in ("all", "delay"):
        for setting, value in {"route_localnet": "1", "accept_local": "1", "rp_filter": "0"}.items():
            Path("/proc/sys/net/ipv4/conf", device, setting).write_text(value)
    _ip(
        "rule add priority 100 lookup local",
        "rule del priority 0",
        f"rule add priority 10 iif lo {selector} lookup {_DELAY_TABLE}",
    )


class DelayLine:
    """A TUN device that hands each packet back later. It replaces netem, which small kernels lack."""

    def __init__(self, seconds: float = 0) -> None:
        self.seconds = seconds
        self.observer: Callable[[str, int], None] | None = None
        """Is called with the receiver's address and the size of each packet that enters."""
        self.bytes_per_second = math.inf
        self._packets: queue.Queue[tuple[float, bytes]] = queue.Queue(_DELAYED_PACKETS_MAX)
        self._device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self._device, _TUNSETIFF, struct.pack("16sH22x", b"delay", _TUN_WITHOUT_HEADER))
        _ip("link set delay up", f"route add default dev delay table {_DELAY_TABLE}")
        for task in (self._take, self._give):
            threading.Thread(target=task, daemon=True).start()

    def divert(self, selector: str) -> None:
        """From now on, delays the routed packets that a selector of `ip rule` matches, of any size and in bursts."""
        _ip(
            f"link set delay mtu {_LARGE_MTU} txqueuelen {_DELAYED_PACKETS_MAX}",
            f"rule add priority 200 {selector} lookup {_DELAY_TABLE}",
        )

    def _take(self) -> None:
        transmitted = 0.0
        while packet := os.read(self._device, 1 << 16):
            if self.observer:
                self.observer(socket.inet_ntoa(packet[16:20]), len(packet))
            transmitted = max(transmitted, time.monotonic()) + len(packet) / self.bytes_per_second
            self._packets.put((transmitted + self.seconds, packet))

    def _give(self) -> None:
        while True:
            due, packet = self._packets.get()
            time.sleep(max(0, due - time.monotonic()))
            os.write(self._device, packet)


@contextlib.contextmanager
def _routing(some: Sequence[Host], others: Sequence[Host], action: str) -> Iterator[None]:
    pairs = [pair for one in some for other in others for pair in ((one, other), (other, one))]
    rules = [f"iif {sender.link} to {receiver.ip} priority 100 {action}" for sender, receiver in pairs]
    _ip(*(f"rule add {rule}" for rule in rules))
    try:
        yield
    finally:
        _ip(*(f"rule del {rule}" for rule in rules))


def _ip(*commands: str, enter: Sequence[str] = ()) -> None:
    run(*enter, "ip", "-batch", "-", stdin="\n".join(commands) + "\n")


def _addresses(hosts: Iterable[Host]) -> str:
    return "{ " + ", ".join(host.ip for host in hosts) + " }"
