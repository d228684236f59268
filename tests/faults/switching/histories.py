"""After any history, proconsul reaches the state that Consul reaches on the same directories, or changes nothing.

A seed picks what operators do to real Consul servers: writes, snapshots, kills, restores, peers.json, a deleted log, a
changed backend, mounts and links. Every fourth seed has three servers, of which one or all switch. A copy of the
directories restarts under Consul, and the originals under proconsul. Each server must then have the same state in
both, and again after the way back. A server may refuse to start only if `doctor migrate` has said no, and must leave
its Raft files as they were.

Some histories break Consul itself. They give no state to compare with, and are counted separately.
"""

import argparse
import collections
import enum
import hashlib
import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults.lab.checks import Failure, until, verdict, wait_for
from faults.lab.msgpack import Json
from faults.lab.namespaces import isolate_mounts, isolate_network
from faults.lab.processes import spawn
from faults.lab.rpc import CALL_ERRORS
from faults.options import Options, positive
from faults.switching.history import History, settle, state_of
from faults.switching.host import Host, require_consul

States = dict[str, dict[str, Json]]
"""The state of each server, by its name."""


class Outcome(enum.StrEnum):
    EQUAL = "the states are equal"
    REFUSED = "the doctor said no, and nothing changed"
    BROKEN = "Consul itself does not recover"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seed", type=positive, default=1, help="the first seed")
    parser.add_argument("--seeds", type=positive, default=200, help="number of seeds")
    parser.add_argument("--jobs", type=positive, default=8, help="seeds that run at the same time")


def main(options: Options) -> int:
    consul = require_consul(options)
    return _run_seed(options.binary, consul, options.seed) if options.seeds == 1 else _run_seeds(options)


def _run_seeds(options: Options) -> int:
    """Runs each seed in a process of its own, as a process has only one mount namespace."""

    def outcome_of(seed: int) -> Outcome | None:
        command = [sys.executable, "-B", "-m", "faults", options.scenario, f"--seed={seed}", "--seeds=1"]
        command += [f"--binary={options.binary}", f"--consul={options.consul}", *(["--keep"] if options.keep else [])]
        child = spawn(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output = child.communicate()[0].decode(errors="replace")
        print(output, end="", flush=True)
        return next((outcome for outcome in Outcome if child.returncode == 0 and outcome in output), None)

    with ThreadPoolExecutor(options.jobs) as pool:
        counts = collections.Counter(pool.map(outcome_of, range(options.seed, options.seed + options.seeds)))
    summary = "; ".join(f"{outcome}: {counts[outcome]}" for outcome in Outcome)
    return verdict(counts[Outcome.EQUAL] and not counts[None], f"{counts[None]} seeds failed; {summary}")


def _run_seed(binary: Path, consul: Path, seed: int) -> int:
    isolate_mounts()
    isolate_network()
    history = History(consul, seed, servers=3 if seed % 4 == 0 else 1)
    try:
        holds, text = True, _judge(history, binary, consul)
    except Failure as failure:
        holds, text = False, str(failure)
    finally:
        history.unmount()
    return verdict(holds, f"seed {seed}, {len(history.hosts)} servers ({' '.join(history.steps)}): {text}")


def _judge(history: History, binary: Path, consul: Path) -> str:
    """Returns a text that begins with the outcome, or raises `Failure`."""
    hosts = history.hosts
    switching = history.random.choice([hosts, [history.random.choice(hosts)]])
    try:
        history.play()
        if history.random.random() < 0.2:
            history.leave_a_step_pending()
        elif len(hosts) > 1:
            until(lambda: hosts[0].api("GET", "operator/autopilot/health")["FailureTolerance"], 15, pause=0.5)
        approved = [host for host in switching if host.run(binary, "doctor", "migrate").returncode == 0]
        history.stop()
        expected = _states_of_a_copy(hosts)
    except (Failure, *CALL_ERRORS) as error:
        return f"{Outcome.BROKEN}: {str(error).splitlines()[0]}"

    switched = [host for host in switching if _switch(host, binary, is_approved=host in approved)]
    _start_consul(hosts, consul)
    _require_equal("after the switch", expected, _states(hosts))
    if not switched:
        return Outcome.REFUSED

    wait_for("a write after the switch", lambda: switched[0].api("PUT", "kv/data/switched", b"x"))
    expected = _states(hosts)
    history.stop()
    for host in switched:
        if (back := host.run(binary, "migrate", "to-consul")).returncode != 0:
            raise Failure(f"{host.name} has no way back: {back.stderr}")
    _start_consul(hosts, consul)
    _require_equal("after the way back", expected, _states(hosts))
    return f"{Outcome.EQUAL} ({len(approved)} approved and {len(switched)} switched of {len(switching)})"


def _switch(host: Host, binary: Path, is_approved: bool) -> bool:
    """Starts proconsul. Returns False if it has refused the directory, and raises `Failure` if it must not."""
    before = _raft_files(host)
    host.binary = binary
    host.start()
    wait_for(f"{host.name} starts or refuses", lambda: not host.running or host.api("GET", "agent/members"), 60)
    if host.running:
        return True
    if is_approved:
        raise Failure(f"the doctor said yes, and {host.name} does not start: {host.log()[-400:]}")
    if changed := {name for name, _ in before ^ _raft_files(host)}:
        raise Failure(f"{host.name} has refused to start, but changed {sorted(changed)}")
    return False


def _raft_files(host: Host) -> set[tuple[str, bytes]]:
    """The name and digest of each of Raft's files, and of the marker that keeps Consul out."""
    walk = os.walk(host.data / "raft", followlinks=True)
    files = [Path(folder, name) for folder, _, names in walk for name in names] + list(host.data.glob("mdb"))
    return {(str(file.relative_to(host.data)), hashlib.sha256(file.read_bytes()).digest()) for file in files}


def _start_consul(hosts: list[Host], consul: Path) -> None:
    for host in hosts:
        if not host.running:
            host.binary = consul
            host.start()


def _states(hosts: list[Host]) -> States:
    settle(hosts)
    return wait_for("every server reports its state", lambda: {host.name: state_of(host) for host in hosts})


def _states_of_a_copy(hosts: list[Host]) -> States:
    """Restarts the stopped servers on copies of their directories, and stops them again."""
    originals = {host: host.data for host in hosts}
    for host in hosts:
        host.conf["data_dir"] = str(shutil.copytree(host.data, host.dir / "copy"))
        host.start()
    states = _states(hosts)
    for host, original in originals.items():
        host.stop(signal.SIGKILL)
        host.conf["data_dir"] = str(original)
    return states


def _require_equal(when: str, expected: States, found: States) -> None:
    """Raises `Failure` with the rows of the first table that differs."""
    for server, tables in expected.items():
        for table, rows in tables.items():
            lost = [row[:80] for row in rows if row not in found[server][table]]
            gained = [row[:80] for row in found[server][table] if row not in rows]
            if lost or gained:
                raise Failure(f"{when}, the {table} of {server} lack {lost[:3]}, and have {gained[:3]}")
