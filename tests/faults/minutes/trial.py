"""Runs one history on one program: `python3 -m faults.minutes.trial BINARY HISTORY_AS_JSON [PLANT...]`."""

import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from faults.lab import CALL_ERRORS
from faults.lab.bed import dialled_by
from faults.lab.checks import Failure, until
from faults.lab.processes import core_waits
from faults.lab.trials import be_trial
from faults.minutes.callers import Beacon, ImpatientWriter, Journal, Keyring, Locks, View, Writer, send
from faults.minutes.deployment import SERVICE, Deployment
from faults.minutes.history import BEAT, Fault, History
from faults.minutes.judge import SETUP_FAILED, Run
from faults.minutes.plants import FaultyAgent
from faults.minutes.safety import KEEPALIVE_SECONDS, REJOIN_SECONDS, Call, Exemptions, Finding

_GRACE_SECONDS = 10
"""How long the last calls may take beyond the history's end."""


def run(binary: Path, history: History, plants: Sequence[str]) -> Run:
    journal = Journal(history.seconds, FaultyAgent(plants) if plants else send, history.patient_from)
    try:
        deployment = Deployment(binary, history, journal.now)
        agent, near = deployment.agent, deployment.near
        locks, keyring = Locks(journal, deployment.agents, near), Keyring(journal, agent, deployment.bed.nodes)
    except Failure as failure:
        raise Failure(f"{failure} {SETUP_FAILED}") from None
    impatient = [ImpatientWriter(journal, agent, datacenter) for datacenter in deployment.datacenters]
    writers: list[Writer | ImpatientWriter] = [Writer(journal, agent, each) for each in deployment.datacenters]
    writers += impatient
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

    journal.origin, waits = time.monotonic(), _core_waits(deployment)
    endless = [journal.start(view.watch) for view in watches]
    applied: list[Fault] = []
    for fault in history.faults:
        journal.start(_apply, deployment, journal, fault, applied)
    for beacon in beacons:
        journal.start(beacon.run)
        for server in beacon.datacenter.servers:
            journal.start(beacon.follow, server)
    for first, contender in enumerate(deployment.agents):
        journal.start(locks.contend, contender, first)
    for task in (*(writer.run for writer in writers), *(view.read for view in readers), keyring.run, check_views):
        journal.start(task)
    journal.start(locks.create_sessions, agent)
    journal.sleep_until(history.seconds)
    until(lambda: all(task.done() or task in endless for task in journal.tasks), _GRACE_SECONDS, pause=0.2)
    for done in [task for task in journal.tasks if task.done()]:
        done.result()
    if missed := {fault.number for fault in history.faults} - {fault.number for fault in applied}:
        raise Failure(f"fault #{min(missed)} never began")

    exemptions = Exemptions(applied + deployment.refusals, deployment.roles())
    outcomes, latencies = journal.outcomes(exemptions), journal.waits(exemptions)
    starved = max(seconds - waits.get(thread, 0) for thread, seconds in _core_waits(deployment).items()) / journal.now()
    links = deployment.bed.relays.chosen(dialled_by(deployment.agents, near.servers))
    dials = sum(0 <= link.dialled - journal.origin < history.seconds for link in links)
    attempts = sum(0 <= at - journal.origin < history.seconds for link in links for at in link.requests)
    for link in links:
        second = link.dialled - journal.origin
        print(f"second {second:.1f}: {link.source} dials {link.target}, type byte {link.protocol}", file=sys.stderr)
    if not attempts:
        raise Failure("the relays have recognized no request")
    if all(call.error for call in journal.calls if call.name.startswith("write")):
        raise Failure("no write was acknowledged, so the history proves nothing")
    findings = [finding for view in readers + watches for finding in view.audit(exemptions)]
    if exited := [node.name for node in deployment.bed.nodes if not node.running]:
        findings.append(Finding("a process exits", ", ".join(exited)))
    else:
        findings += [finding for writer in writers for finding in writer.audit(exemptions)]
        findings += [*locks.audit(exemptions), *keyring.audit(exemptions)]
        findings += _recovery_findings(deployment, journal)
    return {
        "calls": outcomes,
        "waits": latencies,
        "outdated": list(journal.outdated),
        "given_up": sum(call.is_given_up for call in journal.calls),
        "swapped": sum(writer.swapped for writer in impatient),
        "dials": dials,
        "attempts": attempts,
        "anomalies": {each.kind: each.evidence for each in reversed(findings) if not each.exemption},
        "exempt": {each.kind: f"{each.evidence}; {each.exemption}" for each in reversed(findings) if each.exemption},
        "starved": starved,
    }


def _recovery_findings(deployment: Deployment, journal: Journal) -> list[Finding]:
    """Checks that the agents serve again. An agent that fails every call would violate no other property."""
    failed: list[Call] = []

    def all_serve() -> bool:
        requests = (("PUT", "kv/log/recovered", "x"), ("GET", f"catalog/service/{SERVICE}", None))
        calls = [journal.call(agent.name, agent, *request)[0] for agent in deployment.agents for request in requests]
        failed[:] = [call for call in calls if call.error]
        return not failed

    until(all_serve, KEEPALIVE_SECONDS + REJOIN_SECONDS, pause=1)
    return [Finding("an agent does not recover", f"{call.name}: {call.error}") for call in failed]


def _core_waits(deployment: Deployment) -> dict[Path, float]:
    return {
        thread: seconds for node in deployment.bed.nodes for thread, seconds in core_waits(node.process.pid).items()
    }


def _apply(deployment: Deployment, journal: Journal, fault: Fault, applied: list[Fault]) -> None:
    """Applies a fault, and adds it to `applied` with the time at which it has really ended.

    A fault that needs a write, such as a lag, waits until an earlier fault lets that write through.
    """
    journal.sleep_until(fault.start)
    while journal.now() < fault.end:
        try:
            with deployment.fault(fault) as victims:
                print(f"{time.strftime('%T')}, second {journal.now():.1f}: {fault}: {victims}", file=sys.stderr)
                has_begun = journal.now() < fault.end
                journal.sleep_until(fault.end)
        except CALL_ERRORS as error:
            print(f"{fault} cannot begin yet: {error}", file=sys.stderr)
            time.sleep(1)
        else:
            if has_begun:
                applied.append(replace(fault, seconds=journal.now() - fault.start))


if __name__ == "__main__":
    _binary, _history, *_plants = sys.argv[1:]
    be_trial(lambda: run(Path(_binary), History.from_json(_history), _plants))
