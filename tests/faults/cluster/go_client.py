"""The Go program in `client/`, which talks to the servers with HashiCorp's own net/rpc and yamux modules."""

import json
import subprocess
from pathlib import Path

from faults.lab import Failure, Json, Refused, spawn, work_dir
from faults.lab.processes import run


def build() -> Path:
    """Builds the program. The first build downloads modules, so it comes before the network is isolated."""
    program = work_dir() / "client"
    run("go", "build", "-buildvcs=false", "-o", program, ".", cwd=Path(__file__).parent / "client")
    return program


class Session:
    """A command of the program that reads lines on its standard input, and prints lines of JSON."""

    def __init__(self, *command: object) -> None:
        self._process = spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.pid = self._process.pid

    def send(self, line: str) -> None:
        assert self._process.stdin
        self._process.stdin.write(line.encode() + b"\n")
        self._process.stdin.flush()

    def receive(self) -> Json:
        assert self._process.stdout
        if not (line := self._process.stdout.readline()):
            raise Failure(f"the Go client exited with {self._process.wait()}")
        return json.loads(line)


class Proxy:
    """Makes single calls, and dumps state stores into files. Raises `Refused` for every failed call."""

    def __init__(self, program: Path) -> None:
        self._session = Session(program, "proxy")

    def call(self, address: str, method: str, args: dict[str, Json], timeout: float) -> Json:
        return self._command(
            do="call", addr=address, timeout=timeout, method=method, args={"Datacenter": "dc1", **args}
        )

    def dump(self, address: str, kind: str, file: Path) -> Json:
        """Writes a server's own keys (`list`) or all records (`snapshot`), one a line. Returns the index and count."""
        return self._command(do=kind, addr=address, timeout=30, file=str(file))

    def _command(self, **command: Json) -> Json:
        self._session.send(json.dumps(command))
        response = self._session.receive()
        if "error" in response:
            raise Refused(response["error"])
        return response["reply"]
