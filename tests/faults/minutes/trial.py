"""Runs one history on one program: `python3 -m faults.minutes.trial BINARY SEED [FAULT...]`."""

import functools
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path

from faults.lab import CALL_ERRORS
from faults.lab.bed import dialled_by
from faults.lab.checks import Failure
from faults.lab.processes import core_waits
from faults.lab.trials import be_trial
from faults.minutes.callers import Beacon, Journal, Keyring, Locks, View, Writer
from faults.minutes.deployment import SERVICE, Deployment
from faults.minutes.history import BEAT, Fault, History, generate
from faults.minutes.judge import Load, Run

_GRACE_SECONDS = 10
"""How long the last calls may take beyond the history's end."""


def run(binary: Path, history: History) -> Run:
    deployment = Deployment(binary, history)
    agent, near = deployment.agent, deployment.near
    journal = Journal(history.seconds)
    locks, keyring = Locks(journal, deployment.agents, near), Keyring(journal, agent)
    writers = [Writer(journal, agent, datacenter) for datacenter in deployment.datacenters]
    beacons = [Beacon(journal, datacenter) for datacenter in deployment.datacenters]

    def views(name: str, query: str) -> list[View]:
        return [View(journal, agent, beacon, name, query) for beacon in beacons]

    catalog = f"catalog/service/{SERVICE}?"
    readers = views("stale read", f"{catalog}stale&") + views("read", catalog)
    watches = views("blocking query", catalog) + views("health watch", f"health/service/{SERVICE}?")

    def check_views() -> None:
        for second in journal.every(BEAT, first=1):
            for view in readers + watches:
                view.check(second)

    scheduled: list[Callable[[], None]] = [
        *(caller.run for caller in writers),
        *(beacon.run for beacon in beacons),
        *(view.read for view in readers),
        *(functools.partial(locks.contend, one, first) for first, one in enumerate(deployment.agents)),
        *(functools.partial(_apply, deployment, journal, fault) for fault in history.faults),
        functools.partial(locks.create_sessions, agent),
        keyring.run,
        check_views,
    ]
    pool = ThreadPoolExecutor(len(scheduled) + len(watches))
    journal.origin, waits = time.monotonic(), _core_waits(deployment)
    endless = [pool.submit(view.watch) for view in watches]
    tasks: list[Future[None]] = [pool.submit(task) for task in scheduled]
    wait(tasks, history.seconds + _GRACE_SECONDS)
    for task in tasks + endless:
        if task.done():
            task.result()

    outcomes = journal.outcomes()
    starved = max(seconds - waits.get(thread, 0) for thread, seconds in _core_waits(deployment).items()) / journal.now()
    load = {"the history": _load(deployment, journal, 0, history.seconds)}
    load |= {f"fault #{fault.number}": _load(deployment, journal, fault.start, fault.end) for fault in history.faults}
    for link in deployment.bed.relays.chosen(dialled_by(deployment.agents, near.servers)):
        second = link.dialled - journal.origin
        print(f"second {second:.1f}: {link.source} dials {link.target}, type byte {link.protocol}", file=sys.stderr)
    if not load["the history"]["attempts"]:
        raise Failure("the relays have recognized no request")
    if exited := [node.name for node in deployment.bed.nodes if not node.running]:
        journal.anomaly("a process exits", ", ".join(exited))
    else:
        for writer in writers:
            writer.audit()
        locks.audit()
        keyring.audit(near.leader())
    views_seen, anomalies = dict(journal.views), dict(journal.anomalies)
    return {"calls": outcomes, "views": views_seen, "anomalies": anomalies, "load": load, "starved": starved}


def _core_waits(deployment: Deployment) -> dict[Path, float]:
    return {
        thread: seconds for node in deployment.bed.nodes for thread, seconds in core_waits(node.process.pid).items()
    }


def _apply(deployment: Deployment, journal: Journal, fault: Fault) -> None:
    """A fault that needs a write, such as a lag, waits until an earlier fault lets that write through."""
    journal.sleep_until(fault.start)
    while journal.now() < fault.end:
        try:
            with deployment.fault(fault) as victims:
                print(f"{time.strftime('%T')}, second {journal.now():.1f}: {fault}: {victims}", file=sys.stderr)
                journal.sleep_until(fault.end)
        except CALL_ERRORS as error:
            print(f"{fault} cannot begin yet: {error}", file=sys.stderr)
            time.sleep(1)


def _load(deployment: Deployment, journal: Journal, start: float, end: float) -> Load:
    links = deployment.bed.relays.chosen(dialled_by(deployment.agents, deployment.near.servers))
    return {
        "calls": sum(call.began < end and call.ended >= start for call in journal.calls),
        "dials": sum(start <= link.dialled - journal.origin < end for link in links),
        "attempts": sum(start <= at - journal.origin < end for link in links for at in link.requests),
    }


if __name__ == "__main__":
    _binary, _seed, *_faults = sys.argv[1:]
    be_trial(lambda: run(Path(_binary), generate(int(_seed)).only([int(number) for number in _faults])))
