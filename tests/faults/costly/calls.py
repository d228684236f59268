"""Encodes the request of a case, and sends it on its route."""

import contextlib
import io
import ssl

from faults.costly.case import Case, Response, Route
from faults.costly.datacenter import Datacenter
from faults.costly.grpc import GrpcCall
from faults.costly.limits_table import constant
from faults.costly.payloads import Encoder, Template, caller_token
from faults.lab import Conn, Server, dec, enc, request

_TYPE_BYTES = {Route.RPC: 0, Route.INTERNAL_GRPC: 8, Route.RAFT_FORWARDING: 9}
_INSECURE_TLS = 7
_SIZE_LIMITS = {
    Route.RPC: "netrpc::BODY_BYTES_MAX",
    Route.INSECURE_RPC: "netrpc::BODY_BYTES_MAX",
    Route.INTERNAL_GRPC: "grpc-server::INTERNAL_MESSAGE_BYTES_MAX",
    Route.RAFT_FORWARDING: "grpc-server::INTERNAL_MESSAGE_BYTES_MAX",
    Route.EXTERNAL_GRPC: "grpc-server::EXTERNAL_MESSAGE_BYTES_MAX",
}
_LAST_SEQ = 0x7A7B7C7D7E7F
_HEAD_BYTES = 1 << 16
_TIMEOUT_SECONDS = 120


class Call:
    """One request, encoded and connected, so that `run` costs the client little."""

    def __init__(self, case: Case, datacenter: Datacenter, token: str, halvings: int) -> None:
        def resolve(function: Template) -> Template:
            return token if function is caller_token else function(datacenter)

        encoder = Encoder(constant(_SIZE_LIMITS[case.route]), halvings, resolve)
        self._case, self._token = case, token
        self._is_grpc = case.route not in (Route.RPC, Route.INSECURE_RPC)
        arguments = case.arguments
        if self._is_grpc:
            self.body = encoder.protobuf(arguments)
        elif isinstance(arguments, dict):
            self.body = encoder.msgpack({"Datacenter": "dc1", "Token": token, **arguments})
        else:
            self.body = encoder.msgpack(arguments)
        # Only the leader serves what followers forward on this route.
        self._conn = connect(
            datacenter.leader if case.route is Route.RAFT_FORWARDING else datacenter.called, case.route
        )

    def run(self) -> Response:
        with self._conn:
            try:
                if self._is_grpc:
                    return GrpcCall(self._conn, self._case.method, self._token, self._case.until).exchange(self.body)
                return self._exchange()
            except (OSError, EOFError) as error:
                return Response(f"no response: {error}")

    def _exchange(self) -> Response:
        """The reply is not decoded. The response to a ping that follows the request marks its end."""
        with contextlib.suppress(ConnectionError, ssl.SSLError):  # a refusal may come before the request is complete
            self._conn.s.sendall(enc({"Seq": 1, "ServiceMethod": self._case.method}))
            self._conn.s.sendall(self.body)
            self._conn.s.sendall(request("Status.Ping", {}, "", _LAST_SEQ))
        if error := dec(self._conn.read)["Error"]:
            return Response(error[:300] + error[300:][-300:])
        head, tail, size = b"", b"", 0
        while _LAST_SEQ.to_bytes(8) not in tail:
            data = self._conn.f.read1(1 << 20)
            if not data:
                raise EOFError("the server closed the connection")
            head, tail, size = head + data[: _HEAD_BYTES - len(head)], (tail + data[-200:])[-200:], size + len(data)
        return Response(_first_step_error(head) if self._case.method.startswith("Txn.") else "", head, size)


def connect(server: Server, route: Route) -> Conn:
    if route is Route.EXTERNAL_GRPC:
        return Conn((server.addr[0], server.ports["grpc"]), byte=None, timeout=_TIMEOUT_SECONDS)
    if route is Route.INSECURE_RPC:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.load_verify_locations(server.conf["tls"]["defaults"]["ca_file"])
        return Conn(server.addr, byte=None, tls=tls, outer=_INSECURE_TLS, timeout=_TIMEOUT_SECONDS)
    return server.conn(byte=_TYPE_BYTES[route], timeout=_TIMEOUT_SECONDS)


def _first_step_error(reply: bytes) -> str:
    """A transaction reports its errors in the reply."""
    _, found, rest = reply.partition(enc("What"))
    return str(dec(io.BytesIO(rest).read)) if found else ""
