"""An hour of churn on three servers and four client agents, whose certificates last an hour.

Memory, descriptors and data directories must level off, certificates must be renewed, and calls must keep working.
A run of less than an hour is a smoke test: it forces the renewals by a root rotation, and does not judge the levels.
"""

import argparse
import contextlib
import itertools
import json
import signal
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults.lab import CALL_ERRORS, Checks, is_consul, until, work_dir
from faults.lab.agents import GRPC_TLS_PORT, SETUP_SECONDS, Agent
from faults.lab.processes import raise_priority
from faults.options import Options, positive
from faults.soak import churn, judge
from faults.soak.deployment import HTTPS_PORT, Deployment, presented_certificate, usage

_FULL_MINUTES = 60
_SAMPLES_PER_MINUTE = 6
_ROUND_SECONDS = 3
"""Each steady client agent deploys an application this often."""
_ROUNDS_PER_PROXY = 5
_FAILED_SHARE_MAX = 0.01


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--minutes", type=positive, default=_FULL_MINUTES, help="length of the churn (default: 60)")
    parser.add_argument("--samples", type=Path, metavar="FILE", help="append each sample to this file, as JSON")


def main(options: Options) -> int:
    raise_priority()
    soak = _Soak(Deployment(options.binary), options.samples or work_dir() / "samples.jsonl")
    is_full = options.minutes >= _FULL_MINUTES
    if is_full:
        soak.fill_caches()
    try:
        soak.run(options.minutes, rotate=not is_full)
    finally:
        soak.over.set()
        soak.print_levels()

    checks = Checks()
    if is_full:
        for name, samples in soak.samples.items():
            faults = judge.growth_faults(samples)
            checks.check(not faults, f"{name}: {'; '.join(faults) or 'all resources level off'}")
    else:
        print(f"The levels are not judged, because caches and tombstones need a run of {_FULL_MINUTES} minutes.")
    for holder, seen in sorted(soak.certificates.items()):
        minutes = list(seen.values())[1:]
        checks.check(minutes, f"{holder}: certificate renewed at minutes {minutes}")
    errors = Counter(filter(None, soak.outcomes))
    text = f"{errors.total()} of {len(soak.outcomes)} rounds of churn failed {errors.most_common(3) or ''}"
    checks.check(errors.total() < len(soak.outcomes) * _FAILED_SHARE_MAX, text)
    soak.reconnect()
    for client in soak.deployment.clients:
        checks.check(soak.works(client), f"{client.name}: all calls work on new connections")
    return checks.exit_code()


class _Soak:
    def __init__(self, deployment: Deployment, file: Path) -> None:
        self.deployment = deployment
        self.over = threading.Event()
        self.samples: dict[str, list[dict[str, float]]] = defaultdict(list)
        self.outcomes: list[str | None] = []
        """The error of each round of churn."""
        self.certificates: dict[str, dict[str, float]] = defaultdict(dict)
        """For each holder, its certificates with the minutes at which they were first seen."""
        self._file = file
        self._trust_domain = deployment.servers[0].insist("GET", "connect/ca/roots")["TrustDomain"]
        self._began = time.monotonic()

    def fill_caches(self) -> None:
        print("filling the caches of the client agents", flush=True)
        with ThreadPoolExecutor() as pool:
            list(pool.map(churn.fill_caches, self.deployment.steady))
        self._began = time.monotonic()

    def run(self, minutes: int, rotate: bool) -> None:
        print(f"logs are in {work_dir()}, and samples in {self._file}", flush=True)
        for client, task in itertools.product(self.deployment.steady, (self._keep_deploying, self._follow_leaf)):
            threading.Thread(target=task, args=(client,), daemon=True).start()
        restarts = itertools.cycle(itertools.product((signal.SIGTERM, signal.SIGKILL), self.deployment.restarting))
        for step in range(1, minutes * _SAMPLES_PER_MINUTE + 1):
            time.sleep(max(0, self._began + step * 60 / _SAMPLES_PER_MINUTE - time.monotonic()))
            self._sample()
            if rotate and step == 1:
                self.deployment.rotate_root()
            if step % _SAMPLES_PER_MINUTE == _SAMPLES_PER_MINUTE // 2:
                self._restart(*next(restarts))
            if step % _SAMPLES_PER_MINUTE == 0:
                self._print_progress()

    def reconnect(self) -> None:
        """Breaks the connections to the servers, because a certificate is verified only in a handshake."""
        with self.deployment.refusing_clients():
            for client in self.deployment.clients:
                with contextlib.suppress(*CALL_ERRORS):
                    client.http("GET", "catalog/nodes", timeout=2)

    def works(self, client: Agent) -> bool:
        return bool(until(lambda: not self._deploy(client, with_proxy=True), SETUP_SECONDS, pause=1))

    def print_levels(self) -> None:
        print(f"\n| level in each quarter | {' | '.join(judge.RESOURCES)} |\n|---|{'--:|' * len(judge.RESOURCES)}")
        for name, samples in self.samples.items():
            if len(samples) >= 4:
                cells = (", ".join(f"{level:g}" for level in judge.levels(r, samples)) for r in judge.RESOURCES)
                print(f"| {name} | {' | '.join(cells)} |")
        print(flush=True)

    def _minute(self) -> float:
        return round((time.monotonic() - self._began) / 60, 1)

    def _sample(self) -> None:
        for agent in (*self.deployment.servers, *self.deployment.clients):
            agent.require_running()
            sample = usage(agent)
            self.samples[agent.name].append(sample)
            program = "consul" if is_consul(agent.binary) else "proconsul"
            with self._file.open("a") as file:
                print(
                    json.dumps({"program": program, "minute": self._minute(), "node": agent.name, **sample}), file=file
                )
            is_server = agent in self.deployment.servers
            name = f"server.dc1.peering.{self._trust_domain}" if is_server else "localhost"
            seen = self.certificates[agent.name]
            with contextlib.suppress(*CALL_ERRORS):
                certificate = presented_certificate(agent, GRPC_TLS_PORT if is_server else HTTPS_PORT, name)
                seen.setdefault(certificate, self._minute())

    def _follow_leaf(self, client: Agent) -> None:
        seen = self.certificates[f"a service on {client.name}"]
        index = 0
        while not self.over.wait(1):
            with contextlib.suppress(*CALL_ERRORS):
                path = f"agent/connect/ca/leaf/steady?index={index}&wait=5m"
                response = client.http("GET", path, token=self.deployment.token, timeout=360)
                index = response.index
                seen.setdefault(json.loads(response.body)["SerialNumber"], self._minute())

    def _keep_deploying(self, client: Agent) -> None:
        for number in itertools.count():
            began = time.monotonic()
            self.outcomes.append(self._deploy(client, with_proxy=number % _ROUNDS_PER_PROXY == 0))
            if self.over.wait(began + _ROUND_SECONDS - time.monotonic()):
                return

    def _deploy(self, client: Agent, with_proxy: bool) -> str | None:
        try:
            churn.deploy(client, with_proxy)
        except Exception as error:  # the churn must go on, or else the levels would prove nothing
            print(f"minute {self._minute()}: {client.name}: {error!r}", flush=True)
            return repr(error)
        return None

    def _restart(self, how: int, client: Agent) -> None:
        """SIGTERM makes the agent leave the cluster first."""
        client.stop(how)
        client.start()
        until(lambda: client.call("PUT", "session/create", {"TTL": "10s"}), SETUP_SECONDS, pause=0.5)
        self.outcomes.append(self._deploy(client, with_proxy=True))

    def _print_progress(self) -> None:
        latest = [samples[-1] for samples in self.samples.values()]
        figures = (f"{name} {' '.join(f'{sample[name]:.0f}' for sample in latest)}" for name in judge.RESOURCES)
        print(f"minute {self._minute():.0f}: {len(self.outcomes)} rounds; {'; '.join(figures)}", flush=True)
