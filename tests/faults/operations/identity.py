"""Mistakes with a server's node id."""

from faults.lab import Server, until, verdict
from faults.options import Options


def by_mistake(options: Options) -> int:
    """A server with data is started once with another node_id. Without that key, it must lead again."""
    server = Server(options.binary).ready()
    server.put("mine")
    before = server.node_id()
    server.stop()
    server.conf["node_id"] = "5d6e7f80-1a2b-4c3d-8e4f-0123456789ab"
    server.start()
    until(lambda: not server.running, 8)
    server.stop()
    del server.conf["node_id"]
    server.start()
    leads = until(lambda: server.get("mine", RequireConsistent=True), 25)
    return verdict(
        leads, f"a consistent read after the mistake was undone; node-id was {before} and is {server.node_id()}"
    )


def without_dashes(options: Options) -> int:
    """The file node-id holds a machine id. The server must be in its catalog, or exit and name the file."""
    server = Server(options.binary, start=False)
    server.data.mkdir()
    (server.data / "node-id").write_text("5d6e7f801a2b4c3d8e4f0123456789ab\n")
    server.start()
    handled = until(
        lambda: server.call("Catalog.ListNodes")["Nodes"] if server.running else "node-id" in server.log(), 25
    )
    return verdict(handled, f"it is in its catalog, or names the file; {server.status()}")
