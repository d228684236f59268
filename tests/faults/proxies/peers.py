"""Servers and clients of the service `echo.Echo` (tests/tonic/proto) on each gRPC library, as child processes.

A request's text is `REPLY_BYTES DELAY_MS REPLIES `, and a reply's is `SERVER REQUESTS `, both with padding. `Join`
waits after its first request, and the other methods before each reply. A client reads an `Order` from each line, as
words `key=value`, and runs the orders side by side. It prints `ID OUTCOME` for each call, and then `ID done` for
each caller.
"""

import contextlib
import dataclasses
import itertools
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from faults.lab import Failure, spawn, work_dir
from faults.lab.processes import run
from faults.lab.relay import background

_FOREIGN = Path(__file__).parent / "foreign"
_INSTALLED = Path(__file__).parents[3] / "target/faults/peers"
_PATIENCE_SECONDS = 240
"""How much longer an order may take than its own pauses."""

type Outcomes = Counter[str]
"""How many calls ended with `OK SERVER`, or with each status."""


@dataclass(frozen=True)
class Order:
    method: str = "Say"
    callers: int = 1
    calls: int = 1
    """Of each caller, one after another."""
    messages: int = 1
    """Of each stream."""
    request_bytes: int = 0
    reply_bytes: int = 0
    delay_ms: int = 0
    send_gap_ms: int = 0
    read_gap_ms: int = 0
    slow_reads: int = 0
    """The number of replies after which the client pauses for `read_gap_ms`."""

    # Only the Rust clients know the rest, and can have several ports.
    seconds: int = 0
    """Callers go on for at least this long."""
    call_gap_ms: int = 0
    timeout_ms: int = 0
    watch_health: int = 0
    channel: str = ""
    """Orders with the same name share a channel. By default, each has its own."""

    @property
    def pauses_seconds(self) -> float:
        pauses = self.delay_ms + (self.messages - 1) * self.send_gap_ms + self.slow_reads * self.read_gap_ms
        return max(self.seconds, self.calls * pauses / 1000)


def failures(outcomes: Outcomes) -> int:
    return sum(count for outcome, count in outcomes.items() if not outcome.startswith("OK "))


class Libraries:
    """The commands that start each library's peers. Installs grpcio and grpc-java into `target` at the first run."""

    def __init__(self, rust_peer: Path) -> None:
        venv = _installed("requirements.txt", _install_grpcio)
        jars = ":".join(map(str, _installed("pom.xml", _install_jars).glob("*.jar")))
        classes = work_dir() / "classes"
        # This is also the linter of the Java source. `classfile` and `path` concern the libraries' own files.
        run("javac", "-Xlint:all,-classfile,-path", "-Werror", "-cp", jars, "-d", classes, _FOREIGN / "JavaPeer.java")
        python = [venv / "bin/python", "-B", _FOREIGN / "grpcio_peer.py"]
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", f"{classes}:{jars}"]
        self.servers: dict[str, Sequence[object]] = {
            **{stack: [rust_peer, stack, "server"] for stack in ("proconsul", "tonic")},
            **{container: [*java, "JavaPeer", container] for container in ("netty", "tomcat")},
            "grpcio": [*python, "server"],
        }
        self.clients: dict[str, Sequence[object]] = {
            **{stack: [rust_peer, stack, "client"] for stack in ("proconsul", "tonic")},
            "netty": [*java, "JavaPeer", "client"],
            "grpcio": [*python, "client"],
        }


def _installed(manifest: str, install: Callable[[Path, Path], None]) -> Path:
    """A copy of the manifest marks an installation that was completed."""
    source, directory = _FOREIGN / manifest, _INSTALLED / Path(manifest).stem
    if not (directory / manifest).exists() or (directory / manifest).read_bytes() != source.read_bytes():
        shutil.rmtree(directory, ignore_errors=True)
        try:
            install(source, directory)
        except subprocess.CalledProcessError as error:
            raise Failure(f"what {source} lists cannot be installed: {error}\n{error.stdout}") from None
        shutil.copy(source, directory)
    return directory


def _install_grpcio(requirements: Path, venv: Path) -> None:
    run(sys.executable, "-m", "venv", venv)
    run(venv / "bin/pip", "install", "--disable-pip-version-check", "--only-binary", ":all:", "-r", requirements)


def _install_jars(pom: Path, directory: Path) -> None:
    copy = Path(shutil.copy(pom, work_dir()))  # Maven writes beside its input.
    run("mvn", "--batch-mode", "--quiet", "-f", copy, "dependency:copy-dependencies", f"-DoutputDirectory={directory}")


class Client:
    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self._ids = itertools.count()
        self._lines: dict[int, Outcomes] = defaultdict(Counter)
        self._changed = threading.Condition()
        background(self._read)

    def _read(self) -> None:
        for line in self._process.stdout or ():
            number, _, outcome = line.decode(errors="replace").strip().partition(" ")
            with self._changed:
                self._lines[int(number)][outcome[:200]] += 1
                if outcome == "done":
                    self._changed.notify_all()

    def begin(self, order: Order, *ports: int) -> Callable[[], Outcomes]:
        """Starts an order, and returns the function that waits for its outcomes."""
        number, deadline = next(self._ids), time.monotonic() + order.pauses_seconds + _PATIENCE_SECONDS
        words = {**dataclasses.asdict(order), "id": number, "ports": ",".join(map(str, ports))}
        words["channel"] = order.channel or number
        assert self._process.stdin
        self._process.stdin.write(" ".join(f"{key}={value}" for key, value in words.items()).encode() + b"\n")
        self._process.stdin.flush()

        def outcomes() -> Outcomes:
            with self._changed:
                self._changed.wait_for(
                    lambda: self._lines[number]["done"] == order.callers, deadline - time.monotonic()
                )
                seen = self._lines[number].copy()
            if self._process.poll() is not None:
                raise Failure(f"a client has exited with {self._process.returncode}")
            seen["no end of the call"] = order.callers - seen.pop("done", 0)
            return +seen

        return outcomes

    def call(self, order: Order, *ports: int) -> Outcomes:
        return self.begin(order, *ports)()


class Rig(contextlib.ExitStack):
    """The processes and files of one path or case. The processes end with the context."""

    def __init__(self, libraries: Libraries, label: str) -> None:
        super().__init__()
        self._libraries = libraries
        self.directory = Path(tempfile.mkdtemp(prefix=f"{label}.", dir=work_dir()))
        self.log = self.directory / "log"

    def start(self, command: Sequence[object], pipes: bool = False) -> subprocess.Popen[bytes]:
        with self.log.open("ab") as log:
            stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if pipes else (subprocess.DEVNULL, log.fileno())
            process = spawn(command, stdin=stdin, stdout=stdout, stderr=log, cwd=self.directory)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def server(self, library: str, *arguments: object) -> int:
        """Starts a server, and returns its port."""
        output = self.start([*self._libraries.servers[library], *arguments], pipes=True).stdout
        if not output or not (port := output.readline().strip()).isdigit():
            raise Failure(f"the server on {library} did not start: {self.log.read_text(errors='replace')[-600:]}")
        return int(port)

    def client(self, library: str) -> Client:
        return Client(self.start(self._libraries.clients[library], pipes=True))
