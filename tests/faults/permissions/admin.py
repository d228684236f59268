"""The admin port of a server whose ACLs deny by default."""

import base64
import json
import os
import re

from faults.lab import ACL, ROOT, Checks, Server
from faults.options import Options

_NODE = "node-of-mine"
_ADMIN_PATHS = ("/v1/members", "/v1/raft", "/v1/servers", "/v1/conns", "/v1/snapshot")
_CONSUL_PATHS = ("/v1/agent/members", "/v1/operator/raft/configuration", "/v1/agent/metrics")


def open_reads(options: Options) -> int:
    """Without a token, the admin port (Consul: the HTTP port) shows no members, Raft servers or connections."""
    server, checks = Server(options.binary, _NODE, admin=True, acl=ACL).ready(), Checks()
    paths = _CONSUL_PATHS if server.consul else _ADMIN_PATHS
    with server.conn() as conn:
        conn.call("Status.Ping")
        secrets = (_NODE.encode(), str(conn.s.getsockname()[1]).encode())

        def reveals(path: str, **headers: str) -> bool:
            status, body = server.http("GET", path, **headers)
            return status == 200 and any(secret in body for secret in secrets)

        checks.check(reveals(paths[0], X_Consul_Token=ROOT), f"{paths[0]} shows the server to the management token")
        for path in paths:
            checks.check(not reveals(path), f"{path} shows nothing without a token")
    return checks.exit_code()


def token_in_output(options: Options) -> int:
    """The server's output goes to a file, as to a journal. Nothing in it gets the gossip key from the admin port."""
    key = base64.b64encode(os.urandom(32))
    server, checks = Server(options.binary, admin=True, acl=ACL, encrypt=key.decode()).ready(), Checks()

    def lists_key(**headers: str) -> bool:
        return (
            key in server.http("POST", "/v1/gossip", json.dumps({"op": "keyring", "operation": "list"}), **headers)[1]
        )

    checks.check(lists_key(X_Consul_Token=ROOT), "the management token lists the gossip key")
    candidates = re.findall(r"\b[0-9a-f]{32}\b", server.log())
    checks.check(not any(lists_key(X_Proconsul_Token=word) for word in candidates), "no token in the output lists it")
    return checks.exit_code()
