"""JWT providers in intentions. Local key sets have HS256 keys, and remote ones an ES256 key."""

import base64
import hmac
import json
import ssl
import time
from pathlib import Path

from faults.costly import signing
from faults.lab import Json, work_dir
from faults.lab.processes import run
from faults.mesh.filters_lab import Mesh, mock

SECRET = b"0123456789abcdef" * 2
PAYLOAD_HEADER = "x-jwt-payload"
REMOTE = ("by-address", "by-name", "over-tls")
"""The providers whose keys Envoy can fetch."""
HOUR = 3600


def set_up(mesh: Mesh) -> None:
    local_providers(mesh)
    remote_providers(mesh)
    staff = {"Name": "inline", "VerifyClaims": [{"Path": ["org", "unit"], "Value": "staff"}]}
    others = [{"Name": name} for name in ("file", *REMOTE, "untrusted", "failing")]
    mesh.add("tokens", JWT={"Providers": [staff, *others]})

    def permission(action: str, prefix: str, role: str | None = None) -> Json:
        provider = {"Name": "inline", "VerifyClaims": [{"Path": ["role"], "Value": role}]}
        return {"Action": action, "HTTP": {"PathPrefix": prefix}, "JWT": role and {"Providers": [provider]}}

    permissions = [permission("allow", "/admin", "admin"), permission("deny", "/admin"), permission("allow", "/public")]
    mesh.add("paths", Sources=[{"Name": "web", "Permissions": permissions}])


def local_providers(mesh: Mesh) -> None:
    keys = json.dumps({"keys": [{"kty": "oct", "alg": "HS256", "k": encode(SECRET)}]})
    inline = {"Local": {"JWKS": base64.b64encode(keys.encode()).decode()}}
    provide(mesh, "inline", inline, Audiences=["shop"], Forwarding={"HeaderName": PAYLOAD_HEADER})
    file = work_dir() / "keys.json"
    file.write_text(keys)
    locations = [
        {"Header": {"Name": "x-token", "ValuePrefix": "Key ", "Forward": True}},
        {"QueryParam": {"Name": "token"}},
        {"Cookie": {"Name": "session"}},
    ]
    provide(mesh, "file", {"Local": {"Filename": str(file)}}, Locations=locations)


def remote_providers(mesh: Mesh) -> None:
    point = base64.b64decode("".join(signing.public_key_pem().splitlines()[1:-1]))[-64:]
    key = {"kty": "EC", "crv": "P-256", "alg": "ES256", "x": encode(point[:32]), "y": encode(point[32:])}
    keys = json.dumps({"keys": [key]})
    trusted, other = (certificates(Path(mesh.server.binary), name) for name in ("trusted", "other"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(trusted / "dc1-server-consul-0.pem", trusted / "dc1-server-consul-0-key.pem")
    plain, secure = (
        mock(lambda path, _: (200, {}, keys) if path == "/keys" else (500, {}, ""), tls).server_port
        for tls in (None, context)
    )

    def remote(name: str, uri: str, **more: Json) -> None:
        provide(mesh, name, {"Remote": {"URI": uri, "RequestTimeoutMs": 8000, **more}})

    def trusting(directory: Path) -> Json:
        authority = {"Filename": str(directory / "consul-agent-ca.pem")}
        return {"DiscoveryType": "STRICT_DNS", "TLSCertificates": {"TrustedCA": authority}}

    remote("by-address", f"http://127.0.0.1:{plain}/keys", FetchAsynchronously=True, CacheDuration="10m")
    remote("by-name", f"http://localhost:{plain}/keys", JWKSCluster={"DiscoveryType": "STRICT_DNS"})
    remote("over-tls", f"https://localhost:{secure}/keys", JWKSCluster=trusting(trusted), UseSNI=True)
    remote("untrusted", f"https://localhost:{secure}/keys", JWKSCluster=trusting(other))
    remote("failing", f"http://127.0.0.1:{plain}/broken")


def certificates(binary: Path, name: str) -> Path:
    """Creates a CA and a certificate for localhost, and returns their directory."""
    directory = work_dir() / name
    directory.mkdir()
    run(binary.resolve(), "tls", "ca", "create", cwd=directory)
    run(binary.resolve(), "tls", "cert", "create", "-server", cwd=directory)
    return directory


def provide(mesh: Mesh, name: str, keys: Json, **more: Json) -> None:
    mesh.write("jwt-provider", name, Issuer=f"https://{name}.test", JSONWebKeySet=keys, **more)


def check(mesh: Mesh) -> None:
    required_by_entry(mesh)
    locations(mesh)
    remote_keys(mesh)
    required_by_permission(mesh)


def required_by_entry(mesh: Mesh) -> None:
    valid = claims("inline", org={"unit": "staff"})
    reply = mesh.call("tokens", headers=bearer(hs256(valid)))
    mesh.expect(200, reply, "a valid token with the required claim")
    is_forwarded = reply.seen.get(PAYLOAD_HEADER) == encode(json.dumps(valid).encode())
    mesh.checks.check(is_forwarded and "authorization" not in reply.seen, "the service gets the payload, not the token")
    mesh.expect(403, mesh.call("tokens"), "no token")
    for text, token in {
        "an expired token": hs256({**valid, "exp": int(time.time()) - HOUR}),
        "a token that is not yet valid": hs256({**valid, "nbf": int(time.time()) + HOUR}),
        "a token signed with another key": hs256(valid, SECRET[::-1]),
        "a token signed with another provider's key": signing.jwt(valid),
        "a token without a signature": f"{unsigned('none', valid)}.",
        "a token of an unknown issuer": hs256({**valid, "iss": "https://unknown.test"}),
        "a token for another audience": hs256({**valid, "aud": "bank"}),
        "a token with another value of the claim": hs256({**valid, "org": {"unit": "guests"}}),
        "a token without the claim": hs256(claims("inline")),
        "text that is no token": "nonsense",
    }.items():
        mesh.expect(403, mesh.call("tokens", headers=bearer(token)), text)


def locations(mesh: Mesh) -> None:
    token = hs256(claims("file"))
    reply = mesh.call("tokens", headers={"x-token": f"Key {token}"})
    mesh.expect(200, reply, "keys in a file, and a token in the provider's header")
    mesh.checks.check(reply.seen.get("x-token") == f"Key {token}", "with Forward, the service gets the token")
    mesh.expect(200, mesh.call("tokens", f"/?token={token}"), "a token in the provider's query parameter")
    mesh.expect(200, mesh.call("tokens", headers={"cookie": f"session={token}"}), "a token in the provider's cookie")
    mesh.expect(403, mesh.call("tokens", headers=bearer(token)), "a token in a header that its provider does not name")


def remote_keys(mesh: Mesh) -> None:
    def status_for(provider: str, status: int, text: str) -> None:
        mesh.expect(status, mesh.call("tokens", headers=bearer(signing.jwt(claims(provider)))), text)

    for provider in REMOTE:
        status_for(provider, 200, f"a valid token, with remote keys {provider.replace('-', ' ')}")
    status_for("untrusted", 403, "keys from a server whose certificate is not trusted")
    status_for("failing", 403, "keys that cannot be fetched")
    signature = signing.jwt(claims("by-address")).rpartition(".")[2]
    altered = f"{unsigned('ES256', claims('by-address', role='admin'))}.{signature}"
    mesh.expect(403, mesh.call("tokens", headers=bearer(altered)), "remote keys, and claims changed after signing")


def required_by_permission(mesh: Mesh) -> None:
    admin, user = (bearer(hs256(claims("inline", role=role))) for role in ("admin", "user"))
    expired = bearer(hs256(claims("inline", role="admin", exp=int(time.time()) - HOUR)))
    mesh.expect(200, mesh.call("paths", "/admin", admin), "a permission's path with its claim")
    mesh.expect(403, mesh.call("paths", "/admin", user), "that path with another claim")
    mesh.expect(403, mesh.call("paths", "/admin", expired), "that path with an expired token")
    mesh.expect(403, mesh.call("paths", "/admin"), "that path without a token")
    mesh.expect(403, mesh.call("paths", "/other", admin), "a path of no permission, with a valid token")
    mesh.expect(200, mesh.call("paths", "/public", expired), "a path that needs no token, with an expired one")
    reply = mesh.call("paths", "/public", {PAYLOAD_HEADER: "forged"})
    mesh.expect(200, reply, "that path without a token")
    mesh.checks.check(PAYLOAD_HEADER not in reply.seen, "the caller's own value of the payload header is removed")


def claims(provider: str, **more: Json) -> dict[str, Json]:
    return {"iss": f"https://{provider}.test", "aud": "shop", "exp": int(time.time()) + HOUR, **more}


def bearer(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


def hs256(payload: Json, secret: bytes = SECRET) -> str:
    signed = unsigned("HS256", payload)
    return f"{signed}.{encode(hmac.digest(secret, signed.encode(), 'sha256'))}"


def unsigned(algorithm: str, payload: Json) -> str:
    return ".".join(encode(json.dumps(part).encode()) for part in ({"alg": algorithm}, payload))


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
