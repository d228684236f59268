"""One HTTP/2 stream that stays open in both directions, and a server that echoes its data."""

import socket
import struct

from faults.costly import hpack
from faults.lab.rpc import Refused

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_ACK, _END_HEADERS = 1, 4
_STREAM = 1


class _Frames:
    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    def read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (more := self._connection.recv(size - len(data))):
                raise Refused("the connection is closed")
            data += more
        return data

    def send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self._connection.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def receive(self) -> tuple[int, int, bytes]:
        """The type, stream and payload of the next frame, after the reply that the protocol asks for."""
        length = int.from_bytes(self.read(3))
        kind, flags, stream = struct.unpack(">BBI", self.read(6))
        payload = self.read(length)
        if kind in (_SETTINGS, _PING) and not flags & _ACK:
            self.send(kind, _ACK, 0, payload if kind == _PING else b"")
        elif kind == _DATA and payload:
            for window in (0, stream):
                self.send(_WINDOW_UPDATE, 0, window, length.to_bytes(4))
        return kind, stream, payload


def echo(connection: socket.socket) -> None:
    """Serves a connection: each request gets status 200, and its data back."""
    frames = _Frames(connection)
    frames.read(len(_PREFACE))
    frames.send(_SETTINGS, 0, 0, b"")
    while True:
        kind, stream, payload = frames.receive()
        if kind == _HEADERS:
            frames.send(_HEADERS, _END_HEADERS, stream, hpack.encode({":status": "200"}))
        elif kind == _DATA:
            frames.send(_DATA, 0, stream, payload)


class Stream:
    """A request to a loopback port whose body never ends."""

    def __init__(self, port: int) -> None:
        connection = socket.create_connection(("127.0.0.1", port), timeout=30)
        connection.sendall(_PREFACE)
        self._connection, self._frames = connection, _Frames(connection)
        self._frames.send(_SETTINGS, 0, 0, b"")
        headers = {":method": "POST", ":scheme": "http", ":path": "/", ":authority": "localhost"}
        self._frames.send(_HEADERS, _END_HEADERS, _STREAM, hpack.encode(headers))

    def exchange(self) -> Stream:
        """Sends a byte, and waits for its echo. Raises one of `CALL_ERRORS` if the stream or its connection closes."""
        self._frames.send(_DATA, 0, _STREAM, b"x")
        while True:
            kind, _, payload = self._frames.receive()
            if (kind, payload) == (_DATA, b"x"):
                return self
            if kind in (_DATA, _RST_STREAM, _GOAWAY):
                # Later exchanges then fail at once, and not after the timeout.
                self._connection.close()
                raise Refused(f"HTTP/2 frame of type {kind}: {payload[:100]!r}")
