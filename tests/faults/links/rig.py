"""Two hosts with a link between them, and the programs at its ends."""

import itertools
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path

from faults.lab import CALL_ERRORS, Failure, spawn, work_dir
from faults.lab.agents import Agent, start_servers
from faults.lab.network import Network
from faults.lab.processes import raise_priority
from faults.links.link import Link, Shape

DEADLINE_SECONDS = 90
"""For each call of every system. After an outage of 25 s, TCP's backoff can take as long again."""
SMALL_BYTES = 100
ENDLESS_BYTES = 1 << 40
THROTTLE_PERIOD_MS = 200

Keepalive = tuple[int, int] | None
"""The interval and the timeout in seconds, or the defaults. tonic ignores it."""


@dataclass(frozen=True)
class Outcome:
    seconds: float
    error: str = ""

    def __str__(self) -> str:
        return f"fails after {self.seconds:.1f} s: {self.error[:300]}" if self.error else f"takes {self.seconds:.1f} s"


class Call:
    """A call that has begun."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.result: Future[Outcome] = Future()

    @property
    def is_over(self) -> bool:
        return self.result.done() or time.monotonic() > self.began + DEADLINE_SECONDS

    def outcome(self, deadline: float = DEADLINE_SECONDS) -> Outcome:
        """Waits until the call ends, or until `deadline` seconds after it began."""
        late = Outcome(deadline, "no result within the deadline")
        try:
            outcome = self.result.result(max(0, self.began + deadline - time.monotonic()))
        except TimeoutError:
            return late
        return late if outcome.seconds > deadline else outcome

    def require(self) -> None:
        """Waits for a call of the setup."""
        if (outcome := self.outcome()).error:
            raise Failure(f"a call of the setup {outcome}")


class Rig:
    """Moves this process into a new network namespace. Create it before any thread."""

    def __init__(self, shape: Shape, seed: int = 1, mtu: int = 1500) -> None:
        raise_priority()
        network = Network()
        self.near, self.far = network.add_host(), network.add_host()
        self.link = Link(self.near, self.far, shape, seed, mtu)

    def datacenter(self, binary: Path) -> tuple[Agent, Agent]:
        """Returns a running server on the far host, and its client agent on the near host."""
        conf = {"connect": {"enabled": False}, "performance": {"raft_multiplier": 1}}
        server = Agent(binary, "server", self.far, {**conf, "server": True})
        agent = Agent(binary, "agent", self.near, {**conf, "retry_join": [self.far.ip]})
        start_servers([server])
        agent.start()
        agent.insist("PUT", "kv/small", "value")
        return server, agent


class Pair:
    """A server of the example `links_peer` on the far host, and its client on the near host."""

    def __init__(
        self,
        rig: Rig,
        peer: Path,
        system: str,
        tls: bool = False,
        client_keepalive: Keepalive = None,
        server_keepalive: Keepalive = None,
    ) -> None:
        def program(keepalive: Keepalive) -> list[str | Path]:
            setting = [f"KEEPALIVE={keepalive[0]},{keepalive[1]}"] if keepalive else []
            return ["env", "-u", "KEEPALIVE", *setting, peer, system]

        ca_file = [work_dir() / "ca.pem"] if tls else []
        command = [*rig.far.enter, *program(server_keepalive), "server", rig.far.ip, *ca_file]
        self.server = spawn(command, stdout=subprocess.PIPE)
        assert self.server.stdout
        if not (address := self.server.stdout.readline().decode().strip()):
            raise Failure(f"{peer} does not start")
        command = [*rig.near.enter, *program(client_keepalive), "client", address, *ca_file]
        self.client = spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._calls: dict[int, Call] = {}
        self._ids = itertools.count()
        threading.Thread(target=self._collect, daemon=True).start()

    def begin(self, method: str = "reply", size: int = SMALL_BYTES, client: int = 0) -> Call:
        """Begins a `reply`, `request`, `download` or `upload` of `size` bytes. Clients share no connection."""
        assert self.client.stdin
        number = next(self._ids)
        self._calls[number] = call = Call()
        self.client.stdin.write(f"{number} {client} {method} {size}\n".encode())
        self.client.stdin.flush()
        return call

    def build_clients(self, clients: int) -> None:
        """Builds clients without connecting them, so that the time for that does not delay their first calls."""
        for call in [self.begin("build", 0, client) for client in range(clients)]:
            call.require()

    def crowd(self, rig: Rig, shape: Shape, clients: int, method: str, size: int) -> list[Call]:
        """Connects further clients, and gives the link another shape. Then each of them begins one transfer."""
        for call in [self.begin(client=client + 1) for client in range(clients)]:
            call.require()
        rig.link.shape = shape
        return [self.begin(method, size, client + 1) for client in range(clients)]

    def stop(self) -> None:
        """Kills both programs, so that their keepalives leave the link to the next pair."""
        for process in (self.client, self.server):
            process.kill()
            process.wait()

    def _collect(self) -> None:
        assert self.client.stdout
        for line in self.client.stdout:
            number, seconds, error = line.decode().split(" ", 2)
            self._calls.pop(int(number)).result.set_result(Outcome(float(seconds), error.strip()))


def begin_request(agent: Agent, method: str, path: str, body: str | None = None) -> Call:
    """Begins an HTTP request, which reaches the agent without the link."""
    call = Call()

    def request() -> None:
        error = ""
        try:
            agent.http(method, path, body, timeout=DEADLINE_SECONDS)
        except CALL_ERRORS as cause:
            error = repr(cause)
        call.result.set_result(Outcome(time.monotonic() - call.began, error))

    threading.Thread(target=request, daemon=True).start()
    return call


def throttle(process: subprocess.Popen[bytes], paused_ms: float) -> None:
    """From now on, pauses the process for a part of each period, as the CPU limit of a container does."""

    def alternate() -> None:
        while True:
            process.send_signal(signal.SIGSTOP)
            time.sleep(paused_ms / 1000)
            process.send_signal(signal.SIGCONT)
            time.sleep((THROTTLE_PERIOD_MS - paused_ms) / 1000)

    threading.Thread(target=alternate, daemon=True).start()


def beside(transfer: Call, begin: Callable[[], Call], every: float, seconds: float = DEADLINE_SECONDS) -> list[Call]:
    """Begins a call at fixed intervals, until the transfer is over or the seconds have passed."""
    calls: list[Call] = []
    while len(calls) * every < seconds and not transfer.is_over:
        try:
            transfer.result.result(every)
        except TimeoutError:
            calls.append(begin())
    return calls
