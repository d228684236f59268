"""Certificate requests and JWTs with a fixed P-256 key. The key is no secret, and the arithmetic is for tests only."""

import base64
import hashlib
import json
import secrets

from faults.lab import Json

type _Point = tuple[int, int]

_PRIME = 2**256 - 2**224 + 2**192 + 2**96 - 1
_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_GENERATOR = (
    0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
    0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
)
_PRIVATE_KEY = 8300

_INTEGER, _BITS, _OCTETS, _SEQUENCE, _SET, _ATTRIBUTES, _DNS_NAME, _URI = 2, 3, 4, 0x30, 0x31, 0xA0, 0x82, 0x86
_EC_KEY_ON_P256 = bytes.fromhex("06072a8648ce3d020106082a8648ce3d030107")
_ECDSA_WITH_SHA256 = bytes.fromhex("06082a8648ce3d040302")
_EXTENSION_REQUEST = bytes.fromhex("06092a864886f70d01090e")
_SUBJECT_ALT_NAME = bytes.fromhex("0603551d11")


def public_key_pem() -> str:
    return _pem("PUBLIC KEY", _public_key())


def jwt(claims: Json) -> str:
    signed = b".".join(_base64url(json.dumps(part).encode()) for part in ({"alg": "ES256"}, claims))
    return (signed + b"." + _base64url(b"".join(number.to_bytes(32) for number in _sign(signed)))).decode()


def csr(uri: str, dns_names: int) -> str:
    """A certificate request for `uri`, and for this many DNS names."""
    names = _der(_SEQUENCE, _der(_URI, uri.encode()), _der(_DNS_NAME, b"a") * dns_names)
    extensions = _der(_SEQUENCE, _der(_SEQUENCE, _SUBJECT_ALT_NAME, _der(_OCTETS, names)))
    attributes = _der(_ATTRIBUTES, _der(_SEQUENCE, _EXTENSION_REQUEST, _der(_SET, extensions)))
    signed = _der(_SEQUENCE, _der(_INTEGER, b"\0"), _der(_SEQUENCE), _public_key(), attributes)
    numbers = (_der(_INTEGER, number.to_bytes(number.bit_length() // 8 + 1)) for number in _sign(signed))
    signature = _der(_BITS, b"\0", _der(_SEQUENCE, *numbers))
    return _pem("CERTIFICATE REQUEST", _der(_SEQUENCE, signed, _der(_SEQUENCE, _ECDSA_WITH_SHA256), signature))


def _public_key() -> bytes:
    x, y = _multiply(_PRIVATE_KEY)
    return _der(_SEQUENCE, _der(_SEQUENCE, _EC_KEY_ON_P256), _der(_BITS, b"\0\4", x.to_bytes(32), y.to_bytes(32)))


def _sign(message: bytes) -> tuple[int, int]:
    nonce = 1 + secrets.randbelow(_ORDER - 1)
    r = _multiply(nonce)[0] % _ORDER
    digest = int.from_bytes(hashlib.sha256(message).digest())
    return r, pow(nonce, -1, _ORDER) * (digest + r * _PRIVATE_KEY) % _ORDER


def _multiply(factor: int) -> _Point:
    point = _GENERATOR
    for bit in f"{factor:b}"[1:]:
        point = _add(point, point)
        if bit == "1":
            point = _add(point, _GENERATOR)
    return point


def _add(one: _Point, other: _Point) -> _Point:
    rise, run = (3 * one[0] ** 2 - 3, 2 * one[1]) if one == other else (other[1] - one[1], other[0] - one[0])
    slope = rise * pow(run, -1, _PRIME)
    x = (slope * slope - one[0] - other[0]) % _PRIME
    return x, (slope * (one[0] - x) - one[1]) % _PRIME


def _der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8 or 1)
    return bytes([tag]) + (length if len(content) < 128 else bytes([0x80 | len(length)]) + length) + content


def _pem(label: str, der: bytes) -> str:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n"


def _base64url(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")
