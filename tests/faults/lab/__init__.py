"""Servers on loopback ports, and a small net/rpc client.

A server's binary may be proconsul or HashiCorp's Consul, so that a scenario can be run on both.
"""

from faults.lab.checks import Checks, Failure, until, verdict, wait_for
from faults.lab.msgpack import Json, dec, enc
from faults.lab.processes import clean_up, free_ports, spawn, work_dir
from faults.lab.rpc import CALL_ERRORS, ROOT, Address, Conn, Refused, S, entry, flood, kv, request
from faults.lab.servers import ACL, Server, bootstrap, cluster, is_consul, leader
from faults.lab.subscription import subscribe

__all__ = [
    "ACL",
    "CALL_ERRORS",
    "ROOT",
    "Address",
    "Checks",
    "Conn",
    "Failure",
    "Json",
    "Refused",
    "S",
    "Server",
    "bootstrap",
    "clean_up",
    "cluster",
    "dec",
    "enc",
    "entry",
    "flood",
    "free_ports",
    "is_consul",
    "kv",
    "leader",
    "request",
    "spawn",
    "subscribe",
    "until",
    "verdict",
    "wait_for",
    "work_dir",
]
