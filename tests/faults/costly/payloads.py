"""Templates of requests, with parts that grow until they fill the request.

A template is a plain value with these additions:

- `Text`, `Many` and `Pairs` grow. In each of their repetitions, `N` is replaced by a running number.
- A function is called with the datacenter for each request, and supplies IDs or creates a record to delete.
- `Packed` is a MessagePack value within a string, and a tuple is several values in a row.

A protobuf message is a dict by field number.
"""

import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from faults.lab import enc

type Template = Any

N = "#######"
_ENVELOPE_BYTES = 4096
"""Room for the parts of a request that do not grow."""


@dataclass(frozen=True)
class Text:
    """A string of repetitions of `unit`, then `end`. It has at most `size` bytes, or else fills the request."""

    unit: str = "É"  # not ASCII and not lower case, so that case folding and quoting take their slow paths
    end: str = ""
    size: int | None = None


@dataclass(frozen=True)
class Many:
    """A list of `count` elements, or of as many as fill the request."""

    element: Template
    count: int | None = None


@dataclass(frozen=True)
class Pairs:
    """A map with distinct keys that fills the request."""

    value: Template = ""


@dataclass(frozen=True)
class Packed:
    content: Template


def caller_token() -> None:
    """Stands for the caller's token. The top level of a net/rpc request gets the token without it."""


@dataclass(frozen=True)
class Encoder:
    """Encodes templates for requests of at most `limit` bytes. Their growing parts are halved `halvings` times."""

    limit: int
    halvings: int
    resolve: Callable[[Template], Template]
    """Calls a function of a template."""

    def msgpack(self, value: Template) -> bytes:
        match value:
            case Text():
                return enc(self._text(value))
            case Many(element, count):
                count, elements = self._repeat(self.msgpack(element), count)
                return struct.pack(">BI", 0xDD, count) + elements
            case Pairs(item):
                count, pairs = self._repeat(enc(N) + self.msgpack(item), None)
                return struct.pack(">BI", 0xDF, count) + pairs
            case Packed(content):
                return enc(self.msgpack(content))
            case tuple():
                return b"".join(map(self.msgpack, value))
            case list():
                return _header(0x90, 0xDD, len(value)) + b"".join(map(self.msgpack, value))
            case dict():
                return _header(0x80, 0xDF, len(value)) + b"".join(map(self.msgpack, value.items()))
        return self.msgpack(self.resolve(value)) if callable(value) else enc(value)

    def protobuf(self, message: dict[int, Template]) -> bytes:
        return b"".join(self._field(number, value) for number, value in message.items())

    def _field(self, number: int, value: Template) -> bytes:
        match value:
            case Many(element, count):
                return self._repeat(self._field(number, element), count)[1]
            case Pairs(item):
                return self._field(number, Many({1: N, 2: item}))
            case int():
                return _varint(number << 3) + _varint(value)
            case bytes():
                return _varint(number << 3 | 2) + _varint(len(value)) + value
            case str():
                return self._field(number, value.encode())
            case Text():
                return self._field(number, self._text(value))
            case dict():
                return self._field(number, self.protobuf(value))
        return self._field(number, self.resolve(value))

    def _text(self, text: Text) -> bytes:
        unit, end = text.unit.encode(), text.end.encode()
        count = None if text.size is None else (text.size - len(end)) // len(unit)
        return self._repeat(unit, count)[1] + end

    def _repeat(self, unit: bytes, count: int | None) -> tuple[int, bytes]:
        """Returns the number of repetitions, and their bytes."""
        fitting = (self.limit - _ENVELOPE_BYTES) // len(unit)
        count = max(1, min(fitting, count or fitting) >> self.halvings)
        repeated = bytearray(unit) * count
        # Writes the running numbers one digit at a time, because a loop over a million elements is slow.
        start = unit.find(N.encode())
        while start >= 0:
            for place in range(len(N)):
                run = min(16**place, count)
                cycle = b"".join(bytes([digit]) * run for digit in b"0123456789abcdef")
                repeated[start + len(N) - 1 - place :: len(unit)] = (cycle * (count // len(cycle) + 1))[:count]
            start = unit.find(N.encode(), start + len(N))
        return count, bytes(repeated)


def _header(short: int, long: int, length: int) -> bytes:
    return bytes([short | length]) if length < 16 else struct.pack(">BI", long, length)


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)
