"""A net/rpc client for the server port."""

import selectors
import socket
import ssl
from collections.abc import Iterable

from faults.lab.msgpack import Json, dec, enc

type Address = tuple[str, int]

ROOT = "11111111-1111-4111-8111-111111111111"
"""The management token of servers that have ACLs, and the default token of every call."""
S = 10**9
"""A second, as durations are sent."""


class Refused(Exception):
    """The server responded with an error."""


CALL_ERRORS = (OSError, EOFError, Refused)
"""The exceptions with which a call can fail."""


def request(method: str, args: Json, token: str = ROOT, seq: int = 1) -> bytes:
    """Encodes a request. A dict of arguments gets the datacenter and the token, unless it has them."""
    if isinstance(args, dict):
        args = {"Datacenter": "dc1", "Token": token, **args}
    return enc({"Seq": seq, "ServiceMethod": method}) + enc(args)


def entry(config_entry: dict[str, Json], token: str = ROOT, op: str = "upsert") -> bytes:
    """The argument of ConfigEntry.Apply and ConfigEntry.Delete."""
    kind = config_entry["Kind"]
    body = enc(config_entry) if kind == "proxy-defaults" else config_entry
    return enc(kind) + enc({"Op": op, "Datacenter": "dc1", "Entry": body, "Token": token})


def kv(op: str, key: str, value: bytes | str = b"x", **more: Json) -> dict[str, Json]:
    """The argument of KVS.Apply."""
    return {"Op": op, "DirEnt": {"Key": key, "Value": value, **more}}


class Conn:
    """A connection to the server port. `byte` selects the protocol; `outer` is the byte before a TLS handshake."""

    def __init__(
        self,
        addr: Address,
        byte: int | None = 0,
        tls: ssl.SSLContext | None = None,
        timeout: float | None = 60,
        outer: int | None = 3,
    ) -> None:
        self.s = socket.create_connection(addr, timeout)
        self.s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            if outer is not None:
                self.s.sendall(bytes([outer]))
            self.s = tls.wrap_socket(self.s)
        if byte is not None:
            self.s.sendall(bytes([byte]))
        self.f = self.s.makefile("rb")

    def __enter__(self) -> Conn:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def read(self, size: int) -> bytes:
        data = self.f.read(size)
        if len(data) < size:
            raise EOFError("the server closed the connection")
        return data

    def send(self, method: str, args: Json, token: str = ROOT) -> None:
        self.s.sendall(request(method, args, token))

    def reply(self) -> Json:
        header, body = dec(self.read), dec(self.read)
        if header.get("Error"):
            raise Refused(header["Error"])
        return body

    def call(self, method: str, args: Json = None, token: str = ROOT) -> Json:
        self.send(method, {} if args is None else args, token)
        return self.reply()

    def close(self) -> None:
        self.f.close()
        self.s.close()


_LAST_SEQ = 0x7A7B7C7D7E7F
_ERROR_FIELD = enc("Error")
_NO_ERROR = _ERROR_FIELD + enc("")


class _Pipeline:
    """The requests of one connection of a flood, and a final ping whose sequence number marks the last response."""

    def __init__(self, addr: Address, requests: list[bytes]) -> None:
        self.conn = Conn(addr)
        self.conn.s.setblocking(False)
        self.unsent = memoryview(b"".join(requests) + request("Status.Ping", {}, "", _LAST_SEQ))
        self.expected = len(requests)
        self.succeeded = 0
        self.first_error = b""
        self.tail = b""

    def send(self) -> None:
        self.unsent = self.unsent[self.conn.s.send(self.unsent[:65536]) :]

    def receive(self) -> int:
        """Reads what has arrived, and counts the response headers in it by their `Error` field."""
        data = self.conn.s.recv(1 << 20)
        if not data:
            raise EOFError(self.first_error or "the server closed the connection")
        window = self.tail[-len(_ERROR_FIELD) :] + data
        succeeded = window.count(_NO_ERROR)
        self.succeeded += succeeded
        if not self.first_error and window[:-1].count(_ERROR_FIELD) > succeeded:
            texts = window.split(_ERROR_FIELD)[1:]
            self.first_error = next((text[:200] for text in texts if not text.startswith(enc(""))), b"")
        self.tail = (self.tail + data[-200:])[-200:]
        return len(data)

    def finished(self) -> bool:
        if _LAST_SEQ.to_bytes(8, "big") not in self.tail:
            return False
        if self.succeeded < self.expected or self.first_error:
            raise Refused(self.first_error)
        return True


def flood(addr: Address, requests: Iterable[bytes], conns: int = 1, timeout: float = 600) -> int:
    """Pipelines encoded requests over `conns` connections, and returns the size of the responses in bytes.

    The responses are not decoded, so that the client costs little beside the server. Raises `Refused` on an error.
    """
    encoded, total = list(requests), 0
    pipelines = [_Pipeline(addr, encoded[first::conns]) for first in range(min(conns, len(encoded)))]
    try:
        with selectors.DefaultSelector() as selector:
            for pipeline in pipelines:
                selector.register(pipeline.conn.s, selectors.EVENT_READ | selectors.EVENT_WRITE, pipeline)
            while selector.get_map():
                ready = selector.select(timeout)
                if not ready:
                    raise TimeoutError(f"no response within {timeout} s")
                for key, events in ready:
                    pipeline = key.data
                    if events & selectors.EVENT_WRITE:
                        pipeline.send()
                        if not pipeline.unsent:
                            selector.modify(key.fileobj, selectors.EVENT_READ, pipeline)
                    if events & selectors.EVENT_READ:
                        total += pipeline.receive()
                        if pipeline.finished():
                            selector.unregister(key.fileobj)
    finally:
        for pipeline in pipelines:
            pipeline.conn.close()
    return total
