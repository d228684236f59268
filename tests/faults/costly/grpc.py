"""A gRPC client for one call on each connection."""

import struct
import urllib.parse

from faults.costly import hpack
from faults.costly.case import Response
from faults.lab import Conn, Refused

_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY, _WINDOW_UPDATE, _CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
_END_STREAM = _ACK = 1
_END_HEADERS = 4
_HEADER_TABLE_SIZE, _INITIAL_WINDOW_SIZE = 1, 4
_DEFAULT_WINDOW, _WINDOW, _FRAME_BYTES = 65535, 1 << 30, 16384
_STREAM = 1
_HEAD_BYTES = 1 << 16


class GrpcCall:
    """A call on a new connection. With `until`, it is over when the data so far ends with these bytes."""

    def __init__(self, conn: Conn, method: str, token: str, until: bytes | None = None) -> None:
        self._conn, self._until = conn, until
        self._windows = {0: _DEFAULT_WINDOW, _STREAM: _DEFAULT_WINDOW}
        self._block, self._head, self._tail, self._size = bytearray(), b"", b"", 0
        self._error: str | None = None
        service, _, name = method.rpartition(".")
        headers = {":method": "POST", ":scheme": "http", ":path": f"/{service}/{name}", ":authority": "localhost"}
        headers |= {"content-type": "application/grpc", "te": "trailers", "x-consul-token": token}
        conn.s.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self._send(_SETTINGS, 0, 0, struct.pack(">HIHI", _HEADER_TABLE_SIZE, 0, _INITIAL_WINDOW_SIZE, _WINDOW))
        self._send(_WINDOW_UPDATE, 0, 0, struct.pack(">I", _WINDOW))
        self._send(_HEADERS, _END_HEADERS, _STREAM, hpack.encode(headers))

    def exchange(self, message: bytes) -> Response:
        unsent = memoryview(struct.pack(">BI", 0, len(message)) + message)
        while self._error is None:
            size = min(len(unsent), _FRAME_BYTES, *self._windows.values())
            if size <= 0:
                self._receive()
                continue
            self._send(_DATA, _END_STREAM if size == len(unsent) else 0, _STREAM, bytes(unsent[:size]))
            unsent = unsent[size:]
            self._windows = {stream: window - size for stream, window in self._windows.items()}
        return Response(self._error, self._head, self._size)

    def _send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self._conn.s.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def _receive(self) -> None:
        length = int.from_bytes(self._conn.read(3))
        kind, flags, stream = struct.unpack(">BBI", self._conn.read(6))
        payload = self._conn.read(length)
        if kind == _DATA:
            self._on_data(payload)
        elif kind in (_HEADERS, _CONTINUATION):
            self._block += payload
            if flags & _END_HEADERS:
                self._on_headers()
        elif kind == _WINDOW_UPDATE:
            self._windows[stream] += int.from_bytes(payload)
        elif kind == _SETTINGS and not flags & _ACK:
            settings = dict(struct.iter_unpack(">HI", payload))
            self._windows[_STREAM] += settings.get(_INITIAL_WINDOW_SIZE, _DEFAULT_WINDOW) - _DEFAULT_WINDOW
            self._send(_SETTINGS, _ACK, 0, b"")
        elif kind == _PING and not flags & _ACK:
            self._send(_PING, _ACK, 0, payload)
        elif kind in (_RST_STREAM, _GOAWAY):
            self._error = f"HTTP/2 frame of type {kind}: {payload[:100]!r}"

    def _on_data(self, data: bytes) -> None:
        self._head += data[: _HEAD_BYTES - len(self._head)]
        self._tail = (self._tail + data[-64:])[-64:]
        self._size += len(data)
        if self._until is not None and self._tail.endswith(self._until):
            self._error = ""

    def _on_headers(self) -> None:
        fields, self._block = hpack.decode(bytes(self._block)), bytearray()
        if status := fields.get("grpc-status"):
            text = urllib.parse.unquote(fields.get("grpc-message", ""))
            self._error = "" if status == "0" else f"status {status}: {text}"


class GrpcStream(GrpcCall):
    """A call with a stream of messages in each direction. A request must fit into one frame."""

    def __init__(self, conn: Conn, method: str, token: str) -> None:
        super().__init__(conn, method, token)
        self._unread = b""

    def send(self, message: bytes) -> None:
        data = struct.pack(">BI", 0, len(message)) + message
        while min(self._windows.values()) < len(data):
            self._advance()
        self._send(_DATA, 0, _STREAM, data)
        self._windows = {stream: window - len(data) for stream, window in self._windows.items()}

    def receive(self) -> bytes:
        """Waits for the next message. Raises `Refused` at the end of the stream."""
        while len(self._unread) < (end := 5 + int.from_bytes(self._unread[1:5])):
            self._advance()
        message, self._unread = self._unread[5:end], self._unread[end:]
        return message

    def _advance(self) -> None:
        if self._error is not None:
            raise Refused(self._error or "the stream has ended")
        self._receive()

    def _on_data(self, data: bytes) -> None:
        self._unread += data
