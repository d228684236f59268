"""Status, Raft, autopilot and gossip. A call that removes a server or changes the leader names no real server."""

from faults.costly.case import Case
from faults.costly.cases.shapes import LONG, SKIPPED, read
from faults.costly.payloads import Pairs, Text

_WITHOUT_ARGUMENTS = (
    "Status.Leader",
    "Status.Peers",
    "Operator.RaftGetConfiguration",
    "Operator.AutopilotGetConfiguration",
    "Operator.AutopilotState",
    "Operator.ServerHealth",
)

READS = [
    read("Status.Ping", "unknown field", SKIPPED),
    read("Status.RaftStats", "unknown field", SKIPPED, reply="LastTerm"),
    *(read(method, "node metadata filters", {"NodeMetaFilters": Pairs()}) for method in _WITHOUT_ARGUMENTS),
    read("Operator.Usage", "whole catalog", {}, reply="ServiceInstances"),
]

WRITES = [
    Case("Operator.RaftRemovePeerByAddress", "long address", {"Address": LONG}, "not found in the Raft"),
    Case("Operator.RaftRemovePeerByID", "long ID", {"ID": LONG}, "not found in the Raft"),
    Case("Operator.AutopilotSetConfiguration", "long tag", {"CAS": True, "Config": {"RedundancyZoneTag": LONG}}),
    Case("Internal.EventFire", "payload", {"Name": "deploy", "Payload": Text("x")}, "exceeds configured limit"),
    Case("Internal.KeyringOperation", "long key", {"Operation": "install", "Key": Text("AAAA")}, reply="Responses"),
]
