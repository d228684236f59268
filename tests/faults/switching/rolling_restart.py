"""Twenty client agents with `restart_grace` restart in turn, under a watch of the passing instances of their service.

Each has a TCP check and a session that holds a lock. Every fourth stays down until gossip has declared it failed.
"""

import signal
import socket
import threading
from functools import partial

from faults.lab.checks import Checks, until, wait_for
from faults.options import Options
from faults.switching.host import Host

_AGENTS = 20


class _Watch:
    """Follows the passing instances, and remembers their smallest number."""

    def __init__(self, server: Host) -> None:
        self.fewest = _AGENTS
        threading.Thread(target=self._follow, args=(server,), daemon=True).start()

    def _follow(self, server: Host) -> None:
        index = 0
        while self.fewest == _AGENTS:
            instances, index = server.request("GET", f"health/service/web?passing&index={index}", timeout=900)
            self.fewest = len(instances)


def _accept(listener: socket.socket) -> None:
    while True:
        listener.accept()[0].close()


def main(options: Options) -> int:
    checks, server = Checks(), Host(options.binary, "s1").start()
    listener = socket.create_server(("127.0.0.1", 0))
    threading.Thread(target=_accept, args=(listener,), daemon=True).start()
    check = {"id": "up", "tcp": f"127.0.0.1:{listener.getsockname()[1]}", "interval": "30s"}
    keys = {"retry_join": [server.serf], "service": {"name": "web", "check": check}}
    agents = [Host(options.binary, f"a{number}", server=False, **keys) for number in range(_AGENTS)]

    def passing() -> int:
        return len(server.api("GET", "health/service/web?passing"))

    def holders() -> list[str]:
        return [entry["Key"] for entry in server.api("GET", "kv/lock/?recurse") if entry.get("Session")]

    def is_failed(agent: Host) -> bool:
        return any(it["Name"] == agent.name and it["Status"] == 4 for it in server.api("GET", "agent/members"))

    for agent in agents:
        agent.env["PROCONSUL_RESTART_GRACE"] = "90s"
        agent.start()
    wait_for("all instances pass", lambda: passing() == _AGENTS, 90)
    for agent in agents:
        session = agent.api("PUT", "session/create", {"NodeChecks": ["serfHealth"], "ServiceChecks": [{"ID": "up"}]})
        agent.api("PUT", f"kv/lock/{agent.name}?acquire={session['ID']}")

    watch = _Watch(server)
    for number, agent in enumerate(agents):
        agent.stop()
        if number % 4 == 0:
            wait_for(f"gossip finds {agent.name} failed", partial(is_failed, agent), 60)
        agent.start().serves()
    checks.check(watch.fewest == _AGENTS, f"the watch never saw fewer than {watch.fewest} of {_AGENTS} instances")
    checks.check(len(holders()) == _AGENTS, f"{len(holders())} of {_AGENTS} locks are still held")

    agents[0].stop(signal.SIGKILL)
    is_critical = until(lambda: watch.fewest == _AGENTS - 1 and len(holders()) == _AGENTS - 1, 60)
    checks.check(is_critical, "a killed agent turns critical, and loses its lock")
    return checks.exit_code()
