"""Recovering a server, by peers.json or from a snapshot."""

import json
import signal

from faults.lab import Server, until, verdict, wait_for
from faults.options import Options


def peers_json(options: Options) -> int:
    """A peers.json that ends with the terminator of a shell's here-document recovers the server."""
    server = Server(options.binary).ready()
    server.put("mine")
    server.stop()
    file = server.data / "raft" / "peers.json"
    peers = [{"id": server.node_id(), "address": server.raft_address, "non_voter": False}]
    file.write_text(json.dumps(peers) + "\nEND\n")
    server.start().ready()
    return verdict(server.get("mine") and not file.exists(), "the server has its data, and has removed peers.json")


def name_reserved(options: Options) -> int:
    """A snapshot is restored into a new server with the old one's name, but another id and address.

    The catalog must get the new address, or the log must say that the name is reserved.
    """
    old = Server(options.binary).ready()
    wait_for("the old server is in its catalog", lambda: _addresses(old))
    snapshot = old.save()
    old.stop(signal.SIGKILL)
    new = Server(options.binary, old.name, bind_addr="127.0.0.2").ready()
    wait_for("the new server is in its catalog", lambda: _addresses(new))
    new.restore(snapshot)
    explained = until(lambda: "is reserved" in new.log() or _addresses(new) == ["127.0.0.2"], 90)
    return verdict(explained, f"the catalog has the new address, or the log says why not; it has {_addresses(new)}")


def _addresses(server: Server) -> list[str]:
    return [node["Address"] for node in server.call("Catalog.ListNodes")["Nodes"] or []]
