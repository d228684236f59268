"""A scripted Raft leader, which commits on a real follower the entries that another version's leader would."""

from collections.abc import Callable

from faults.lab.checks import Failure, until, wait_for
from faults.lab.msgpack import Json, dec, enc
from faults.lab.processes import free_ports
from faults.lab.servers import Server

FOLLOWER_ID = "11111111-1111-1111-1111-111111111111"
"""The `node_id` that the follower must have."""
LEADER_ID = "22222222-2222-2222-2222-222222222222"
RAFT_BYTE = 1
"""The first byte of a Raft connection."""

_APPEND_ENTRIES = b"\x00"
_COMMAND, _CONFIGURATION = 0, 5
_VOTER, _NON_VOTER = 0, 1
_TERM = 2


def commit(follower: Server, commands: list[tuple[int, Json]], applied: Callable[[], object]) -> bool:
    """Commits commands, each a message type and its request, on a server that has not joined any cluster yet.

    Then sends heartbeats until `applied` holds, and returns whether it did within 30 s.
    """
    wait_for("the follower listens", lambda: follower.call("Status.Ping") or True)
    address = f"127.0.0.1:{free_ports(1)[0]}"
    members = [
        {"Suffrage": _VOTER, "ID": LEADER_ID, "Address": address},
        {"Suffrage": _NON_VOTER, "ID": FOLLOWER_ID, "Address": follower.raft_address},
    ]
    log = [(_CONFIGURATION, enc({"Servers": members}))]
    log += [(_COMMAND, bytes([message_type]) + enc(body)) for message_type, body in commands]
    entries = [{"Index": index, "Term": _TERM, "Type": kind, "Data": data} for index, (kind, data) in enumerate(log, 1)]
    header = {"ProtocolVersion": 3, "ID": LEADER_ID, "Addr": address, "Leader": address, "Term": _TERM}
    with follower.conn(byte=RAFT_BYTE) as conn:

        def append(previous: int, new_entries: list[Json]) -> None:
            position = {"PrevLogEntry": previous, "PrevLogTerm": _TERM if previous else 0}
            body = {**header, **position, "Entries": new_entries, "LeaderCommitIndex": len(entries)}
            conn.s.sendall(_APPEND_ENTRIES + enc(body))
            error, response = dec(conn.read), dec(conn.read)
            if error or not response["Success"]:
                raise Failure(f"{follower.name} rejected the entries: {error or response}")

        def heartbeat_and_check() -> object:
            append(len(entries), [])
            return applied()

        append(0, entries)
        return until(heartbeat_and_check) is not None
