"""A server's disk, which is a small tmpfs, fills up."""

import contextlib
import os
import time

from faults.lab import CALL_ERRORS, Checks, Failure, Server, bootstrap, kv, leader, until, verdict, wait_for
from faults.lab.namespaces import fill_disk, isolate_mounts, small_disk
from faults.options import Options


def member(options: Options) -> int:
    """The disk of the leader of three fills up. The full server must forward to the new leader."""
    isolate_mounts()
    servers = [Server(options.binary, f"s{n}", start=False, performance={"raft_multiplier": 2}) for n in (1, 2, 3)]
    with contextlib.ExitStack() as disks:
        for server in servers:
            disks.enter_context(small_disk(server.data, 300))
        full = bootstrap(servers)
        others = [server for server in servers if server is not full]
        fill_disk(full.data)
        _write_until_full(others[0], full)
        leader(others, 60).ready()
        time.sleep(3)
        checks = Checks()
        for method, args in [("KVS.Get", {"Key": "ready"}), ("KVS.Apply", kv("set", "forwarded"))] * 2:
            try:
                full.call(method, args)
                checks.check(True, f"{method} through the full server")
            except CALL_ERRORS as error:
                checks.check(False, f"{method} through the full server: {error}")
        return checks.exit_code()


def _write_until_full(writer: Server, full: Server) -> None:
    """Uses up the space that the log has allocated in advance, which is 64 MB in Consul."""
    for _ in range(200):
        wait_for("a write", lambda: writer.put("large", os.urandom(400_000)), 60)
        if "no space left" in full.log().lower():
            return
    raise Failure(f"{full.name} never reported its full disk")


def restart(options: Options) -> int:
    """A cluster of one is restarted while its disk is full. It must serve stale reads."""
    isolate_mounts()
    server = Server(options.binary, start=False)
    with small_disk(server.data, 100):
        server.start().ready().stop()
        fill_disk(server.data)
        server.start()
        value = until(lambda: server.get("ready", AllowStale=True), 20)
        return verdict(value, f"a stale read after the restart returns {value!r}; {server.status()}")
