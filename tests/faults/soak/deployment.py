"""Three servers, and client agents that get their certificates from them, with the shortest lifetime."""

import contextlib
import hashlib
import os
import socket
import ssl
import time
from pathlib import Path

from faults.costly import signing
from faults.lab import ACL, Json
from faults.lab.agents import PORTS, Agent, Authority, healthy_leader, start_servers
from faults.lab.network import Network

HTTPS_PORT = 8501
_LIFETIMES = {"leaf_cert_ttl": "1h", "intermediate_cert_ttl": "3h"}
_WAYS = ("auto-config", "auto-encrypt")
_WEEK = 7 * 24 * 3600


class Deployment:
    def __init__(self, binary: Path) -> None:
        self._binary = binary
        self._network = Network()
        self._authority = Authority(binary)
        self.servers = [self._server(f"server{number}") for number in (1, 2, 3)]
        start_servers(self.servers)
        self.token = healthy_leader(self.servers).application_token()
        self.servers[0].insist("GET", "agent/connect/ca/leaf/ready")
        self.steady = [self._client(way, way) for way in _WAYS]
        """The client agents that run throughout."""
        self.restarting = [self._client(f"{way}-restarts", way) for way in _WAYS]
        self.clients = [*self.steady, *self.restarting]
        for client in self.clients:
            client.start()
        for client in self.clients:
            client.insist("PUT", "session/create", {"TTL": "10s"})  # needs the node in the catalog

    def _server(self, name: str) -> Agent:
        authorizer = {
            "jwt_validation_pub_keys": [signing.public_key_pem()],
            "jwt_supported_algs": ["ES256"],
            "claim_mappings": {"sub": "node"},
            "claim_assertions": ['value.node == "${node}"'],
        }
        conf = self._authority.secure("server", "dc1") | {
            # The CA's default rate would refuse the signatures that fill the agents' caches.
            "connect": {"enabled": True, "ca_config": _LIFETIMES | {"csr_max_per_second": 1000}},
            "auto_encrypt": {"allow_tls": True},
            "auto_config": {"authorization": {"enabled": True, "static": authorizer}},
            # With the defaults, this load would not compact the log often enough to show a level.
            "raft_snapshot_threshold": 500,
            "raft_trailing_logs": 500,
            "raft_logstore": {"wal": {"segment_size_mb": 16}},
        }
        return Agent(self._binary, name, self._network.add_host(), conf)

    def _client(self, name: str, way: str) -> Agent:
        conf: dict[str, Json] = {
            "ports": {**PORTS, "https": HTTPS_PORT},
            "tls": {"internal_rpc": {"ca_file": self._authority.ca_file, "verify_outgoing": True}},
        }
        if way == "auto-config":
            now = int(time.time())
            jwt = signing.jwt({"sub": name, "nbf": now, "exp": now + _WEEK})
            addresses = [server.rpc_address for server in self.servers]
            conf["auto_config"] = {"enabled": True, "intro_token": jwt, "server_addresses": addresses}
            conf["acl"] = {"tokens": {"default": self.token}}
        else:
            conf["auto_encrypt"] = {"tls": True}
            conf["retry_join"] = [server.host.ip for server in self.servers]
            conf["encrypt"] = self.servers[0].conf["encrypt"]
            conf["acl"] = {**ACL, "tokens": {"agent": self.token, "default": self.token}}
        return Agent(self._binary, name, self._network.add_host(), conf)

    def rotate_root(self) -> None:
        config = self.servers[0].insist("GET", "connect/ca/configuration")["Config"]
        rotated = {"Provider": "consul", "Config": {**config, "PrivateKeyType": "ec", "PrivateKeyBits": 384}}
        self.servers[0].insist("PUT", "connect/ca/configuration", rotated)

    def refusing_clients(self) -> contextlib.AbstractContextManager[None]:
        """Resets the connections of the client agents, which then have to present their certificates again."""
        callers = [client.host for client in self.clients]
        return self._network.resetting(callers, [server.host for server in self.servers], PORTS["server"])


def presented_certificate(agent: Agent, port: int, name: str) -> str:
    """The fingerprint of the certificate that a TLS port presents for a server name."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2", "http/1.1"])
    with (
        socket.create_connection((agent.host.ip, port), timeout=15) as tcp,
        context.wrap_socket(tcp, server_hostname=name) as tls,
    ):
        return hashlib.sha256(tls.getpeercert(binary_form=True) or b"").hexdigest()


def usage(agent: Agent) -> dict[str, float]:
    """A sample of each of the judge's resources."""
    process = Path(f"/proc/{agent.process.pid}")
    log: list[int] = []
    other: list[int] = []
    for directory, _, names in os.walk(agent.data):
        sizes = log if directory.endswith(("raft/log", "raft/wal")) else other
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(Path(directory, name).lstat().st_blocks * 512)
    return {
        "memory_mib": round(int((process / "status").read_text().split("RssAnon:")[1].split()[0]) / 1024, 2),
        "descriptors": len(list((process / "fd").iterdir())),
        "raft_log_mib": round(sum(log) / 2**20, 2),
        "other_data_kib": sum(other) // 1024,
        "files": len(log) + len(other),
    }
