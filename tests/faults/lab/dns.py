"""DNS queries for addresses over UDP, and a recursor that can fail."""

import contextlib
import random
import socket
import struct
import threading

from faults.lab.rpc import Address, Refused

_HEADER_BYTES = 12
_RECURSION_DESIRED = 0x0100
_RESPONSE = 0x8180
_A_IN = struct.pack(">HH", 1, 1)


def resolve(server: Address, name: str, timeout: float) -> None:
    """Raises one of `CALL_ERRORS` unless the name has an address."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""])
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(timeout)
        udp.connect(server)
        udp.send(struct.pack(">6H", random.getrandbits(16), _RECURSION_DESIRED, 1, 0, 0, 0) + labels + _A_IN)
        _, flags, _, answers = struct.unpack_from(">4H", udp.recv(4096))
    if flags & 15 or not answers:
        raise Refused(f"response code {flags & 15} with {answers} answers")


class Recursor:
    """Resolves every name to 192.0.2.1."""

    def __init__(self, ip: str) -> None:
        self.delay: float | None = 0
        """The seconds before each response, or None for no response."""
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.bind((ip, 0))
            self.address: Address = udp.getsockname()
        self.open()

    def open(self) -> None:
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind(self.address)
        self._socket.settimeout(0.2)  # the port stays open while a thread waits on it
        threading.Thread(target=self._serve, args=(self._socket,), daemon=True).start()

    def close(self) -> None:
        self._socket.close()

    def _serve(self, udp: socket.socket) -> None:
        while udp.fileno() >= 0:
            with contextlib.suppress(OSError):
                received = udp.recvfrom(4096)
                if (delay := self.delay) is not None:
                    threading.Timer(delay, self._respond, received).start()

    def _respond(self, query: bytes, client: Address) -> None:
        question = query[_HEADER_BYTES : query.index(0, _HEADER_BYTES) + 1 + len(_A_IN)]
        record = b"\xc0\x0c" + _A_IN + struct.pack(">IH", 0, 4) + socket.inet_aton("192.0.2.1")
        with contextlib.suppress(OSError):
            self._socket.sendto(query[:2] + struct.pack(">5H", _RESPONSE, 1, 1, 0, 0) + question + record, client)
