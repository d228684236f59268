"""A streaming subscription over internal gRPC, with as little HTTP/2 as that takes."""

import contextlib
import struct
import threading

from faults.lab.rpc import ROOT, Address, Conn

_INTERNAL_GRPC = 8
_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _SETTINGS, _PING, _WINDOW_UPDATE = 0, 1, 4, 6, 8
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_INITIAL_WINDOW_SIZE = 4
_WINDOW_BYTES = 1 << 30
_REQUEST_HEADERS = {
    ":method": "POST",
    ":scheme": "http",
    ":path": "/subscribe.StateChangeSubscription/Subscribe",
    ":authority": "server",
    "content-type": "application/grpc",
    "te": "trailers",
}


def subscribe(addr: Address, service: str, token: str = ROOT) -> list[int]:
    """Subscribes to a service's health. The one item of the returned list counts the bytes of events received."""
    headers = b"".join(b"\0" + _prefixed(k.encode()) + _prefixed(v.encode()) for k, v in _REQUEST_HEADERS.items())
    # SubscribeRequest{Topic: ServiceHealth, Token: token, NamedSubject: {Key: service}}
    message = b"\x08\x01\x1a" + _prefixed(token.encode()) + b"\x52" + _prefixed(b"\x0a" + _prefixed(service.encode()))
    conn, received = Conn(addr, byte=_INTERNAL_GRPC, timeout=None), [0]
    conn.s.sendall(
        _PREFACE
        + _frame(_SETTINGS, 0, 0, struct.pack(">HI", _INITIAL_WINDOW_SIZE, _WINDOW_BYTES))
        + _frame(_WINDOW_UPDATE, 0, 0, struct.pack(">I", _WINDOW_BYTES))
        + _frame(_HEADERS, _END_HEADERS, 1, headers)
        + _frame(_DATA, _END_STREAM, 1, struct.pack(">BI", 0, len(message)) + message)
    )
    threading.Thread(target=_drain, args=(conn, received), daemon=True).start()
    return received


def _drain(conn: Conn, received: list[int]) -> None:
    with contextlib.suppress(OSError, EOFError), conn:
        while True:
            header = conn.read(9)
            kind, flags = header[3], header[4]
            payload = conn.read(int.from_bytes(header[:3], "big"))
            if kind == _DATA:
                received[0] += len(payload)
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                conn.s.sendall(_frame(kind, _ACK, 0, payload if kind == _PING else b""))


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def _prefixed(data: bytes) -> bytes:
    """Up to 126 bytes after their length, which HPACK and protobuf write alike."""
    return bytes([len(data)]) + data
