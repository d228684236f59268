"""Calls a service with the option `standard_msgpack`: `python3 client.py HOST:PORT`.

It needs the package `msgpack`. The trait `Files` is in tests/it/standard.rs.
"""

import socket
import struct
import sys
from collections.abc import Iterator
from typing import Any

import msgpack  # type: ignore[import-untyped, import-not-found, unused-ignore]

ITEM, END, ERROR = range(3)
BOTH_STREAMS = 3


class CallError(Exception):
    """Has the text of an error, and its value if it is typed."""


class Connection:
    """Makes one call after another. A call with streams is its last."""

    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.socket.sendall(b"\x00")  # net/rpc without yamux
        self.input = msgpack.Unpacker(self.socket.makefile("rb", buffering=0), strict_map_key=False)

    def call(self, method: str, argument: Any, streams: int = 0) -> Any:
        header = {"ServiceMethod": method, "Seq": 1, "Streams": streams}
        self.socket.sendall(msgpack.packb(header) + msgpack.packb(argument))
        error = self.input.unpack()["Error"]
        body = self.input.unpack()
        if error:
            raise CallError(error, body.get("Value"))
        return body

    def send(self, kind: int, payload: bytes = b"") -> None:
        self.socket.sendall(struct.pack(">BI", kind, len(payload)) + payload)

    def replies(self) -> Iterator[Any]:
        while True:
            kind, length = struct.unpack(">BI", self.read(5))
            payload = self.read(length)
            if kind == ITEM:
                yield msgpack.unpackb(payload, strict_map_key=False)
            elif kind == END:
                return
            elif kind == ERROR:
                raise CallError(payload.decode(errors="replace"))

    def read(self, length: int) -> bytes:
        data = b""
        while len(data) < length:
            more = self.input.read_bytes(length - len(data))
            if not more:
                raise CallError("the stream was cut")
            data += more
        return data


def main() -> None:
    files = Connection(sys.argv[1])
    print(files.call("Files.Swap", ["a.txt", b"text"]))
    print(files.call("Files.Numbers", b"\x00\xff"))
    try:
        files.call("Files.Open", 4)
    except CallError as error:
        print(error.args)

    files.call("Files.Echo", {}, BOTH_STREAMS)
    for part in (b"one", b"two"):
        files.send(ITEM, msgpack.packb(part))
    files.send(END)
    print(list(files.replies()))


if __name__ == "__main__":
    main()
