"""Three Consul servers and two client agents, with TLS, ACLs and Vault as the CA, switch in place and back under load.

Each host is examined, stopped or killed, and started with the other program on the same files. Imports are killed at
random moments. After each step the cluster must be healthy with the same voters, and sign leaves under the same root.
"""

import base64
import itertools
import random
import signal
import subprocess
import threading
import time
from functools import partial
from pathlib import Path

from faults.lab.agents import Authority
from faults.lab.checks import Checks, Failure, wait_for
from faults.lab.msgpack import Json
from faults.lab.processes import free_ports, spawn, work_dir
from faults.lab.rpc import CALL_ERRORS
from faults.options import Options
from faults.switching.host import Host, require_consul

_VAULT_TOKEN = "vault-root"
_IMPORTING = "importing Consul's Raft data"
_BALLAST = 200
"""Values of 600 kB, each of which takes two entries. They make an import long enough to be hit."""


def _start_vault() -> dict[str, Json]:
    """Starts a Vault in memory, and returns the `connect` block that uses it."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    flags = ["-dev", "-dev-no-store-token", f"-dev-root-token-id={_VAULT_TOKEN}", f"-dev-listen-address={address}"]
    log = work_dir() / "vault.log"
    with log.open("wb") as output:
        spawn(["vault", "server", *flags], stdout=output, stderr=output, env={"HOME": str(work_dir())})
    wait_for("Vault is unsealed", lambda: "Root Token" in log.read_text(), 60)
    paths = {"root_pki_path": "root/", "intermediate_pki_path": "intermediate/"}
    settings = {"address": f"http://{address}", "token": _VAULT_TOKEN, **paths}
    return {"enabled": True, "ca_provider": "vault", "ca_config": settings}


class _Load:
    """Writes new keys through every host, and remembers those that were acknowledged."""

    def __init__(self, hosts: list[Host]) -> None:
        self.acknowledged: list[str] = []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(host,), daemon=True) for host in hosts]
        for thread in self._threads:
            thread.start()

    def _write(self, host: Host) -> None:
        for number in itertools.count():
            if self._stop.wait(0.05):
                return
            key = f"load/{host.name}/{number}"
            try:
                if host.api("PUT", f"kv/{key}", key.encode()):
                    self.acknowledged.append(key)
            except CALL_ERRORS:
                continue

    def stop(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()


class _Datacenter:
    def __init__(self, consul: Path, ours: Path) -> None:
        self.consul, self.ours, self.checks = consul, ours, Checks()
        authority, connect = Authority(ours), _start_vault()
        own: dict[str, Json] = {
            "connect": connect,
            "bootstrap_expect": 3,
            "autopilot": {"cleanup_dead_servers": False, "last_contact_threshold": "2s"},
            "performance": {"raft_multiplier": 2},
            "raft_snapshot_threshold": 1000,
            "raft_snapshot_interval": "5s",
            "raft_trailing_logs": 2000,
        }
        shared: dict[str, Json] = {"limits": {"kv_max_value_size": 1 << 20}, "leave_on_terminate": False}
        server, client = (authority.secure(role, "dc1") | shared for role in ("server", "client"))
        self.servers = [Host(consul, f"s{number}", **server | own) for number in (1, 2, 3)]
        self.servers[1].conf["raft_logstore"] = {"backend": "boltdb"}
        self.agents = [Host(consul, f"a{number}", **client) for number in (1, 2)]
        self.hosts = self.agents + self.servers
        for host in self.hosts:
            host.conf["retry_join"] = [server.serf for server in self.servers]
            host.start()
        for host in self.hosts:
            host.serves()
        for number in range(_BALLAST):
            write = partial(self.servers[0].api, "PUT", f"kv/ballast/{number}", b"x" * 600_000)
            wait_for("a large value is written", write, 90)
        self.voters = self._await_health()
        self.root = wait_for("a root", lambda: self.agents[0].api("GET", "connect/ca/roots")["ActiveRootID"], 60)
        self._services = itertools.count()
        self.interrupted = 0

    def _await_health(self) -> set[str]:
        """Waits until three voters are healthy, and returns their IDs.

        Consul's autopilot keeps the last statistics of a server that does not answer, so a server that has just
        restarted can seem healthy. Statistics are new only if they have an index that the cluster had when this began.
        """

        def servers() -> list[Json]:
            return list(self.servers[0].api("GET", "operator/autopilot/health")["Servers"])

        index = max(server["LastIndex"] for server in wait_for("autopilot's view", servers, 120, pause=0.5))

        def voters() -> set[str] | None:
            found = {it["ID"] for it in servers() if it["Voter"] and it["Healthy"] and it["LastIndex"] >= index}
            return found if len(found) == 3 else None

        return wait_for("three healthy voters", voters, 120, pause=0.5)

    def _settle(self, host: Host) -> None:
        host.serves()
        voters = self._await_health()
        path = f"agent/connect/ca/leaf/web-{next(self._services)}"
        wait_for("a new leaf", lambda: self.agents[0].api("GET", path), 60)
        roots = [root["ID"] for root in self.agents[1].api("GET", "connect/ca/roots")["Roots"]]
        program = "Consul" if host.consul else "proconsul"
        holds = voters == self.voters and roots == [self.root]
        self.checks.check(holds, f"{host.name} runs {program}: the same voters, and a new leaf under the same root")

    def _kill_an_import(self, host: Host) -> None:
        before = host.log().count(_IMPORTING)
        host.start()
        wait_for("the import begins", lambda: host.log().count(_IMPORTING) > before, 60, pause=0.005)
        time.sleep(random.uniform(0, 0.3))
        host.stop(signal.SIGKILL)

    def switch(self, host: Host, stop: int) -> None:
        examined = host.run(self.ours, "doctor", "migrate")
        if examined.returncode != 0:
            raise Failure(f"doctor migrate on {host.name}:\n{examined.stdout}{examined.stderr}")
        host.stop(stop)
        host.binary = self.ours
        for _ in range(3):
            if not any((host.data / "raft" / name).exists() for name in ("wal", "raft.db")):
                break
            self._kill_an_import(host)
            self.interrupted += not (host.data / "raft" / "log").exists()
        self._settle(host.start())

    def switch_back(self, host: Host, stop: int) -> None:
        host.stop(stop)
        host.binary = self.consul
        if host in self.servers:
            is_refused = host.start().p.wait(60) != 0
            self.checks.check(is_refused, f"Consul does not start on {host.name} before the way back")
            command = [self.ours, "migrate", "to-consul", "-data-dir", host.data]
            first = spawn(command, stdout=subprocess.DEVNULL)
            time.sleep(random.uniform(0.05, 0.5))
            first.kill()
            first.wait()
            if (second := host.run(self.ours, "migrate", "to-consul")).returncode != 0:
                raise Failure(f"migrate to-consul on {host.name}: {second.stderr}")
        self._settle(host.start())

    def compare(self, written: list[str], when: str) -> None:
        """Checks that the own state of each server has all acknowledged writes."""
        for server in self.servers:

            def has_all(server: Host = server) -> bool:
                # Just after its start, a Consul server has not applied its log yet, and a stale read finds no key.
                found = {it["Key"]: it["Value"] for it in server.api("GET", "kv/load/?recurse&stale") or []}
                ballast = server.api("GET", "kv/ballast/?keys&stale") or []
                is_whole = all(base64.b64decode(found.get(key, "")) == key.encode() for key in written)
                return is_whole and len(ballast) == _BALLAST

            wait_for(f"{server.name} has all {len(written)} acknowledged writes {when}", has_all, 30, pause=1)
        self.checks.check(written, f"every server has all {len(written)} acknowledged writes {when}")


def main(options: Options) -> int:
    datacenter = _Datacenter(require_consul(options), options.binary)
    load = _Load(datacenter.hosts)
    stops = itertools.cycle([signal.SIGKILL, signal.SIGTERM])
    for host in datacenter.hosts:
        datacenter.switch(host, next(stops))
    datacenter.checks.check(datacenter.interrupted, f"{datacenter.interrupted} imports were killed before their end")
    datacenter.compare(list(load.acknowledged), "under proconsul")
    for host in datacenter.hosts:
        datacenter.switch_back(host, next(stops))
    load.stop()
    datacenter.compare(load.acknowledged, "back under Consul")
    return datacenter.checks.exit_code()
