"""ACLs are enabled server by server, and the first server that has them becomes the leader.

All three must keep running and accept writes.
"""

import time

from faults.lab import Server, bootstrap, leader, until, verdict, wait_for
from faults.options import Options


def main(options: Options) -> int:
    settings = {"raft_multiplier": 2}
    servers = [Server(options.binary, f"s{n}", start=False, admin=True, performance=settings) for n in (1, 2, 3)]
    old_leader = bootstrap(servers)
    first = next(server for server in servers if server is not old_leader)
    first.stop()
    first.conf["acl"] = {"enabled": True, "default_policy": "allow"}
    first.start()

    def first_leads() -> bool:
        current = leader(servers)
        if current is not first:
            current.cli("operator", "raft", "transfer-leader", "-id", first.node_id())
        return current is first

    wait_for("the server with ACLs leads", first_leads, 60, pause=1)
    time.sleep(12)  # its leader tasks write the first ACL records, which the others have to apply
    write = {"Op": "set", "DirEnt": {"Key": "later"}}
    written = until(lambda: [server.call("KVS.Apply", write, token="") for server in servers], 20)
    return verdict(written, f"a write through each server; {', '.join(server.status() for server in servers)}")
