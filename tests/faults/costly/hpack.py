"""HPACK (RFC 7541) without a dynamic table, for the headers of gRPC."""

# The Huffman code is canonical, so the symbols of each length define it. These are the printable ones.
_SYMBOLS_BY_BITS = {
    5: "012aceiost",
    6: " %-./3456789=A_bdfghlmnpru",
    7: ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    8: "&*,;XZ",
    10: '!"()?',
    11: "'+|",
    12: "#>",
    13: "\0$@[]~",
    14: "^}",
    15: "<`{",
    19: "\\",
}
_DECODED_BYTES_MAX = 1024
"""The rest of a longer string is skipped."""


def _huffman_table() -> dict[str, str]:
    table, code, previous = {}, 0, 0
    for bits, symbols in _SYMBOLS_BY_BITS.items():
        code, previous = code << (bits - previous), bits
        for symbol in symbols:
            table[f"{code:0{bits}b}"] = symbol
            code += 1
    return table


_HUFFMAN = _huffman_table()


def encode(headers: dict[str, str]) -> bytes:
    """Encodes names and values of less than 127 bytes as literals."""
    return b"".join(
        bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in headers.items()
    )


def decode(block: bytes) -> dict[str, str]:
    """Returns the fields whose names are literals. gRPC's own fields are not in the static table."""
    fields, at = {}, 0
    while at < len(block):
        first = block[at]
        if first & 0x80 or first & 0xE0 == 0x20:  # an indexed field, or the size of the table
            _, at = _integer(block, at, 7 if first & 0x80 else 5)
            continue
        index, at = _integer(block, at, 6 if first & 0x40 else 4)
        name, at = ("", at) if index else _string(block, at)
        fields[name], at = _string(block, at)
    return fields


def _integer(block: bytes, at: int, prefix_bits: int) -> tuple[int, int]:
    full = (1 << prefix_bits) - 1
    value, shift = block[at] & full, 0
    continues = value == full
    while continues:
        at += 1
        value, shift, continues = value + ((block[at] & 127) << shift), shift + 7, block[at] >= 128
    return value, at + 1


def _string(block: bytes, at: int) -> tuple[str, int]:
    length, start = _integer(block, at, 7)
    data = block[start : start + min(length, _DECODED_BYTES_MAX)]
    if not block[at] & 0x80:
        return data.decode(), start + length
    text, code = "", ""
    for bit in "".join(f"{byte:08b}" for byte in data):
        code += bit
        if code in _HUFFMAN:
            text, code = text + _HUFFMAN[code], ""
    return text, start + length
