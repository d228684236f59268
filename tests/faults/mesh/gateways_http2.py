"""Just enough HTTP/2 for a client, an application and an SDS server. Received headers are not decoded."""

import contextlib
import socket
import struct
import threading
from collections.abc import Callable, Iterator

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _SETTINGS, _WINDOW_UPDATE = 0, 1, 4, 8
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_SECRET = b"type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret"


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


def _headers(fields: dict[str, str]) -> bytes:
    return b"".join(b"\0%c%s%c%s" % (len(k), k.encode(), len(v), v.encode()) for k, v in fields.items())


def _frames(conn: socket.socket, skipped: int = 0) -> Iterator[tuple[int, int, int, bytes]]:
    """Yields the kind, flags, stream and payload of each frame, and acknowledges settings and data."""
    with conn.makefile("rb") as reader:
        reader.read(skipped)
        while len(head := reader.read(9)) == 9:
            kind, flags, stream = struct.unpack(">BBI", head[3:])
            payload = reader.read(int.from_bytes(head[:3]))
            if kind == _SETTINGS and not flags & _ACK:
                conn.sendall(_frame(_SETTINGS, _ACK, 0))
            if kind == _DATA and payload and not flags & _END_STREAM:
                size = len(payload).to_bytes(4)
                conn.sendall(_frame(_WINDOW_UPDATE, 0, 0, size) + _frame(_WINDOW_UPDATE, 0, stream, size))
            yield kind, flags, stream, payload


def get(port: int) -> bytes:
    """The body of the response to a request without TLS."""
    request = _headers({":method": "GET", ":scheme": "http", ":path": "/", ":authority": "localhost"})
    body = b""
    with socket.create_connection(("127.0.0.1", port), timeout=10) as conn:
        conn.sendall(_PREFACE + _frame(_SETTINGS, 0, 0) + _frame(_HEADERS, _END_STREAM | _END_HEADERS, 1, request))
        for kind, flags, stream, payload in _frames(conn):
            body += payload if kind == _DATA else b""
            if stream == 1 and kind in (_DATA, _HEADERS) and flags & _END_STREAM:
                break
    return body


def _serve(react: Callable[[int, int, bytes], bytes]) -> int:
    """Starts a server that sends what `react` returns for a frame's kind, stream and payload. Returns its port."""
    listener = socket.create_server(("127.0.0.1", 0))

    def connection(conn: socket.socket) -> None:
        with conn, contextlib.suppress(OSError):
            conn.sendall(_frame(_SETTINGS, 0, 0))
            for kind, _, stream, payload in _frames(conn, len(_PREFACE)):
                conn.sendall(react(kind, stream, payload))

    def accept() -> None:
        while True:
            threading.Thread(target=connection, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


def application(body: bytes) -> int:
    """Starts a server that speaks only HTTP/2, and responds with this body. Returns its port."""

    def react(kind: int, stream: int, _: bytes) -> bytes:
        head = _frame(_HEADERS, _END_HEADERS, stream, _headers({":status": "200"}))
        return head + _frame(_DATA, _END_STREAM, stream, body) if kind == _HEADERS else b""

    return _serve(react)


def _field(number: int, content: bytes) -> bytes:
    """A protobuf field of less than 16 KiB."""
    size = len(content)
    return bytes([number << 3 | 2, *([size] if size < 128 else [size & 127 | 128, size >> 7])]) + content


def sds_server(secrets: dict[str, tuple[str, str]]) -> int:
    """Starts an SDS server with a certificate and a key in PEM for each name. Returns its port."""

    def react(kind: int, stream: int, payload: bytes) -> bytes:
        if kind == _HEADERS:
            fields = {":status": "200", "content-type": "application/grpc"}
            return _frame(_HEADERS, _END_HEADERS, stream, _headers(fields))
        version = _field(1, b"only")
        for name, (certificate, key) in secrets.items():
            # A request that starts with the version acknowledges the response.
            if kind == _DATA and _field(3, name.encode()) in payload and not payload[5:].startswith(version):
                pair = _field(1, _field(3, certificate.encode())) + _field(2, _field(3, key.encode()))
                secret = _field(1, _SECRET) + _field(2, _field(1, name.encode()) + _field(2, pair))
                response = version + _field(2, secret) + _field(4, _SECRET)
                return _frame(_DATA, 0, stream, struct.pack(">BI", 0, len(response)) + response)
        return b""

    return _serve(react)
