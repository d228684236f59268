"""The cluster under test: three servers that deny by default, with a filled state store."""

import base64
import functools
import itertools
import json
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path

from faults.costly import contents, signing
from faults.costly.grpc import GrpcCall
from faults.costly.payloads import Encoder, Template
from faults.lab import ACL, ROOT, Failure, Json, Server, cluster, flood, leader, until, wait_for, work_dir

PEERING = "hashicorp.consul.internal.peering.PeeringService"
RESOURCES = "hashicorp.consul.resource.ResourceService"
FORWARDING = "hashicorp.consul.internal.storage.raft.ForwardingService"
ALBUM = {1: "demo", 2: "v2", 3: "Album"}
TENANCY = {1: "default", 2: "default"}
ULID = "01ARZ3NDEKTSV4RRFFQ69G5FAV"
JWT_CONFIG: Json = {
    "JWTValidationPubKeys": [signing.public_key_pem()],
    "ListClaimMappings": {"groups": "groups"},
    "ClaimMappings": {"sub": "name"},
}

_INTERNAL_GRPC, _RAFT_FORWARDING = 8, 9


def resource_id(name: Template, kind: Template = ALBUM) -> dict[int, Template]:
    return {1: ULID, 2: name, 3: kind, 4: TENANCY}


class Datacenter:
    """The cluster, the IDs of some of its records, and functions that create a record for one call."""

    def __init__(self, binary: Path, through_follower: bool) -> None:
        self._serial = itertools.count(1)
        # The only address that requests name as a peer's. Nobody listens on the bound socket, so a dial fails at once.
        self._unreachable = socket.socket()
        self._unreachable.bind(("127.0.0.1", 0))
        self.unreachable_address = "{}:{}".format(*self._unreachable.getsockname())
        self.servers = cluster(binary, **_configuration(binary))
        self._find_leader(through_follower)
        self._fill()
        self._find_leader(through_follower)
        self.wait_until_applied()
        self.filled_mib = {server: server.mb("VmRSS") for server in self.servers}

    def _find_leader(self, through_follower: bool) -> None:
        self.leader: Server = leader(self.servers)
        self.called = next(it for it in self.servers if (it is not self.leader) == through_follower)
        self.term = self.latest_term()

    def _fill(self) -> None:
        self.trust_domain: str = wait_for("the CA is ready", lambda: self.call("ConnectCA.Roots")["TrustDomain"])
        wait_for("intentions can be written", lambda: flood(self.leader.addr, contents.batches()[1][:1]))
        for batch in contents.batches():
            flood(self.leader.addr, batch, 64)
        rules = "".join(f'key_prefix "team/{number}/" {{ policy = "read" }}\n' for number in range(2000))
        self.policy = self.new_policy(rules)
        self.role: str = self.call("ACL.RoleSet", {"Role": self._role(identities=500)})["ID"]
        self.linked_secret: str = self.new_token(Policies=[{"ID": self.policy}], Roles=[{"ID": self.role}])["SecretID"]
        self.auth_method = self.new_auth_method()
        self.binding_rule = self.new_binding_rule(self.auth_method)
        self.session: str = self.call("Session.Apply", {"Op": "create", "Session": {"Node": contents.HUB}})
        query = {"Name": contents.EVERYWHERE, "Service": {"Service": contents.EVERYWHERE, "Near": "node-0"}}
        self.query: str = self.call("PreparedQuery.Apply", {"Op": "create", "Query": query})
        self.grpc(f"{PEERING}.GenerateToken", {1: "peer"})
        self.new_resource("owner")
        for number in range(contents.NAMES):
            self.new_resource(f"album-{number}", {2: resource_id("owner")})

    def close(self) -> None:
        self._unreachable.close()
        for server in self.servers:
            server.stop(signal.SIGKILL)
            shutil.rmtree(server.data)

    def latest_term(self) -> int:
        return max(server.term() for server in self.servers)

    def wait_until_applied(self) -> None:
        """Returns when every server has applied all earlier writes, or has stopped."""
        mark = self.name()

        def is_applied(server: Server) -> bool:
            return not server.running or server.get("mark", AllowStale=True) == mark

        until(lambda: not self.leader.running or self.leader.put("mark", mark), 120)
        until(lambda: all(map(is_applied, self.servers)), 120, pause=0.002)

    def call(self, method: str, arguments: Json = None) -> Json:
        return self.leader.call(method, arguments)

    def grpc(self, method: str, message: dict[int, Template]) -> None:
        with self.leader.conn(byte=_RAFT_FORWARDING if method.startswith(FORWARDING) else _INTERNAL_GRPC) as conn:
            response = GrpcCall(conn, method, ROOT).exchange(Encoder(0, 0, lambda it: it(self)).protobuf(message))
        if response.error:
            raise Failure(f"{method}: {response.error}")

    def number(self) -> int:
        """A number that no other request has."""
        return next(self._serial)

    def name(self) -> str:
        """A name that no other request has."""
        return f"costly-{self.number()}"

    def new_token(self, **fields: Json) -> Json:
        return self.call("ACL.TokenSet", {"ACLToken": fields})

    def new_policy(self, rules: str = "") -> str:
        return str(self.call("ACL.PolicySet", {"Policy": {"Name": self.name(), "Rules": rules}})["ID"])

    def new_role(self) -> str:
        return str(self.call("ACL.RoleSet", {"Role": self._role(identities=1)})["ID"])

    def _role(self, identities: int) -> Json:
        return {"Name": self.name(), "ServiceIdentities": [{"ServiceName": f"svc-{it}"} for it in range(identities)]}

    def new_auth_method(self) -> str:
        method = {"Name": self.name(), "Type": "jwt", "Config": JWT_CONFIG}
        return str(self.call("ACL.AuthMethodSet", {"AuthMethod": method})["Name"])

    def new_binding_rule(self, auth_method: str) -> str:
        rule = {"AuthMethod": auth_method, "BindType": "service", "BindName": "web", "Selector": "b not in list.groups"}
        return str(self.call("ACL.BindingRuleSet", {"BindingRule": rule})["ID"])

    def new_login(self) -> str:
        login = {"AuthMethod": self.auth_method, "BearerToken": self.jwt(groups=1)}
        return str(self.leader.call("ACL.Login", {"Auth": login}, token="")["SecretID"])

    def new_hub(self) -> str:
        """Registers another node like `contents.HUB`."""
        name = self.name()
        services = (
            {"ID": f"external-{it}", "Service": f"svc-{it % contents.NAMES}"} for it in range(contents.HUB_SERVICES)
        )
        steps = [{"Service": {"Verb": "set", "Node": name, "Service": service}} for service in services]
        self.call("Txn.Apply", {"Ops": [{"Node": {"Verb": "set", "Node": {"Node": name}}}, *steps]})
        return name

    def new_peering(self) -> str:
        name = self.name()
        self.grpc(f"{PEERING}.GenerateToken", {1: name})
        return name

    def new_resource(self, name: str = "", fields: dict[int, Template] | None = None) -> str:
        name = name or self.name()
        data = {1: "type.googleapis.com/hashicorp.consul.internal.demo.v2.Album"}
        self.grpc(f"{FORWARDING}.Write", {1: {1: resource_id(name), 4: ULID, 7: data, **(fields or {})}})
        return name

    def jwt(self, groups: int = 23_000) -> str:
        """By default a JWT of nearly the largest size that a login takes."""
        return signing.jwt({"exp": int(time.time()) + 120, "groups": [""] * groups})

    def csr(self, path: str = "/ns/default/dc/dc1/svc/web") -> str:
        """A certificate request of nearly the largest size that the CA takes."""
        return signing.csr(f"spiffe://{self.trust_domain}{path}", dns_names=250_000)

    def peering_token(self) -> bytes:
        """A token of nearly the largest size, of a cluster that cannot be reached."""
        token = {"ServerAddresses": [self.unreachable_address], "PeerID": contents.accessor(self.number())}
        return base64.b64encode(json.dumps({**token, "ServerName": "a" * 190_000, "EstablishmentSecret": "s"}).encode())


@functools.cache
def _configuration(binary: Path) -> dict[str, Json]:
    """Turns on every feature that has a method."""
    for arguments in (["ca", "create"], ["cert", "create", "-server"]):
        subprocess.run([binary, "tls", *arguments], cwd=work_dir(), capture_output=True, check=True)
    files = {"ca_file": "consul-agent-ca", "cert_file": "dc1-server-consul-0", "key_file": "dc1-server-consul-0-key"}
    authorization = {"enabled": True, "static": {"jwt_validation_pub_keys": [signing.public_key_pem()]}}
    return {
        "acl": ACL,
        "encrypt": base64.b64encode(bytes(32)).decode(),
        "tls": {
            "defaults": {key: str(work_dir() / f"{name}.pem") for key, name in files.items()},
            # As in Consul, a follower forwards AutoConfig only over TLS.
            "internal_rpc": {"verify_outgoing": True},
        },
        "auto_encrypt": {"allow_tls": True},
        "auto_config": {"authorization": authorization},
    }
