"""MessagePack in Consul's dialect, which writes text and bytes alike as raw strings."""

import struct
from collections.abc import Callable
from typing import Any

type Json = Any
"""A decoded value: None, bool, int, float, str, or a list or dict of these."""

_CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
_NUMBERS = dict(zip(range(0xCA, 0xD4), (">f", ">d", ">B", ">H", ">I", ">Q", ">b", ">h", ">i", ">q"), strict=True))
# For each marker: the format of the length that follows it, and the type of the value.
_SIZED: dict[int, tuple[str, type]] = {
    0xC4: (">B", str),
    0xC5: (">H", str),
    0xC6: (">I", str),
    0xD9: (">B", str),
    0xDA: (">H", str),
    0xDB: (">I", str),
    0xDC: (">H", list),
    0xDD: (">I", list),
    0xDE: (">H", dict),
    0xDF: (">I", dict),
}


def enc(value: Json) -> bytes:
    """Encodes one value."""
    if isinstance(value, str):
        value = value.encode("utf-8", "surrogateescape")
    if isinstance(value, bytes):
        size = len(value)
        if size < 32:
            return bytes([0xA0 | size]) + value
        return (struct.pack(">BH", 0xDA, size) if size < 65536 else struct.pack(">BI", 0xDB, size)) + value
    if isinstance(value, dict):
        header = bytes([0x80 | len(value)]) if len(value) < 16 else struct.pack(">BI", 0xDF, len(value))
        return header + b"".join([enc(key) + enc(item) for key, item in value.items()])
    if isinstance(value, list):
        header = bytes([0x90 | len(value)]) if len(value) < 16 else struct.pack(">BI", 0xDD, len(value))
        return header + b"".join(map(enc, value))
    if value is None:
        return b"\xc0"
    if isinstance(value, bool):
        return b"\xc3" if value else b"\xc2"
    if isinstance(value, int):
        if 0 <= value < 128:
            return bytes([value])
        return struct.pack(">Bq", 0xD3, value) if value < 1 << 63 else struct.pack(">BQ", 0xCF, value)
    if isinstance(value, float):
        return struct.pack(">Bd", 0xCB, value)
    raise TypeError(f"MessagePack has no form for {type(value).__name__}")


def dec(read: Callable[[int], bytes]) -> Json:
    """Decodes one value. `read(n)` returns exactly n bytes. Bytes that are not UTF-8 become surrogate escapes."""
    marker = read(1)[0]
    if marker < 0x80:
        return marker
    if marker >= 0xE0:
        return marker - 256
    if marker in _CONSTANTS:
        return _CONSTANTS[marker]
    if marker in _NUMBERS:
        return _number(read, _NUMBERS[marker])
    kind: type
    if marker < 0xA0:
        kind, size = dict if marker < 0x90 else list, marker & 15
    elif marker < 0xC0:
        kind, size = str, marker & 31
    else:
        length_format, kind = _SIZED[marker]
        size = _number(read, length_format)
    if kind is str:
        return read(size).decode("utf-8", "surrogateescape")
    if kind is list:
        return [dec(read) for _ in range(size)]
    return {dec(read): dec(read) for _ in range(size)}


def _number(read: Callable[[int], bytes], layout: str) -> Json:
    return struct.unpack(layout, read(struct.calcsize(layout)))[0]
