"""A Nomad agent, both server and client, that leaves nothing on the machine.

It runs in the scenario's network namespace, and in mount and PID namespaces of its own. It sees no cgroups, so it makes
none: it ignores `cgroup_parent`, and would share the parent `nomad` with any real client of the machine.
"""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from faults.lab.checks import Failure, wait_for
from faults.lab.msgpack import Json
from faults.lab.processes import environment, free_ports, run, spawn, work_dir
from faults.lab.rpc import Refused
from faults.mesh.lab import get
from faults.needs import Need
from faults.switching.host import Host

ADDRESS = "10.77.0.1"
"""The node's address, on which Nomad maps the ports of allocations."""

_CLOUDS = "env_aws,env_gce,env_azure,env_digitalocean"

# Nomad and the CNI plugins write below /run and /var/lib. When the shell's input closes, the kernel kills every process
# of the PID namespace, including the tasks, which would otherwise outlive Nomad.
_ISOLATED = """set -e
if mountpoint -q /sys/fs/cgroup; then umount --recursive /sys/fs/cgroup; fi
mount -t tmpfs none /run
mount -t tmpfs none /var/lib
nomad agent -config "$1" &
cat >/dev/null
"""


def _cni_directory() -> Path | None:
    directories = [*filter(None, os.environ.get("CNI_PATH", "").split(":")), "/opt/cni/bin", "/usr/lib/cni"]
    return next((path for path in map(Path, directories) if (path / "bridge").exists()), None)


CNI = Need(
    "CNI plugins",
    lambda: _cni_directory() is not None,
    "install them (Debian: apt-get install containernetworking-plugins), or name their directory in CNI_PATH",
)


class Nomad:
    """Uses the client agent `consul`, with `token` as its own token. Call `isolate_network` first."""

    def __init__(self, consul: Host, token: str) -> None:
        self.consul, self.token = consul, token
        self.dir = work_dir() / "n"  # the path of a socket below it may have only 107 bytes
        self.ports = dict(zip(("http", "rpc", "serf"), free_ports(3), strict=True))
        self.url = f"http://127.0.0.1:{self.ports['http']}"

    def _configuration(self) -> Json:
        consul = self.consul.ports
        identity = {"aud": ["consul.io"], "ttl": "1h"}
        return {
            "name": "n1",
            "data_dir": str(self.dir),
            "disable_update_check": True,
            "bind_addr": "127.0.0.1",
            "advertise": dict.fromkeys(self.ports, "127.0.0.1"),
            "ports": self.ports,
            "server": {"enabled": True, "bootstrap_expect": 1, "heartbeat_grace": "5m"},
            "client": {
                "enabled": True,
                "network_interface": "node0",
                "cni_path": str(_cni_directory()),
                "cpu_total_compute": 4000,
                "gc_disk_usage_threshold": 100,
                "options": {"fingerprint.denylist": _CLOUDS, "driver.allowlist": "raw_exec"},
            },
            "plugin": {"raw_exec": {"config": {"enabled": True}}},
            "consul": {
                "address": f"127.0.0.1:{consul['http']}",
                "grpc_address": f"127.0.0.1:{consul['grpc']}",
                "token": self.token,
                "service_identity": identity,
                "task_identity": identity,
            },
        }

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        run("ip", "link", "add", "node0", "up", "type", "bridge")
        run("ip", "address", "add", f"{ADDRESS}/24", "dev", "node0")
        programs = self.dir / "bin"
        programs.mkdir(parents=True)
        (programs / "consul").symlink_to(Path(self.consul.binary).resolve())
        config = self.dir / "nomad.json"
        config.write_text(json.dumps(self._configuration()))
        command = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc", "sh", "-c", _ISOLATED, "sh", config]
        path = {"PATH": f"{programs}:{os.environ['PATH']}"}
        with (self.dir / "log").open("wb") as log:
            shell = spawn(command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=path)
        try:
            wait_for(f"Nomad's node is ready ({self.dir / 'log'})", self._is_ready, 120, 0.5)
            yield
        finally:
            shell.communicate(timeout=60)

    def _is_ready(self) -> bool:
        return any(node["Status"] == "ready" for node in self.api("nodes"))

    def api(self, path: str) -> Json:
        status, body = get(self.ports["http"], f"/v1/{path}")
        if status != 200:
            raise Refused(f"{status} {body[:200]}")
        return json.loads(body)

    def cli(self, *words: str, **variables: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        inherited = {name: value for name, value in environment({}).items() if not name.startswith("NOMAD")}
        env = {**inherited, "NOMAD_ADDR": self.url, **variables}
        done = subprocess.run(["nomad", *words], capture_output=True, text=True, env=env, timeout=120, check=False)
        if done.returncode != 0:
            raise Failure(f"nomad {' '.join(words)}:\n{done.stdout}{done.stderr}")
        return done.stdout
