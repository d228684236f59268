"""One direction of a relayed connection, with the timing that TCP has between two hosts."""

import select
import socket
import time
from collections import deque
from collections.abc import Callable, Iterator

PIECE_BYTES = 16384
STALL_POLL_SECONDS = 0.05
_IN_FLIGHT_BYTES_MAX = 8 * PIECE_BYTES


class Wire:
    """Yields each piece of a stream half a round trip after it was sent. Pieces in flight do not delay each other.

    After a stall, TCP begins again with slow start (RFC 5681): one segment, and twice as many in each further round
    trip. So a request arrives earlier than its cancellation, whereas on loopback a server would read both at once.
    """

    def __init__(self, source: socket.socket, round_trip: Callable[[], float], is_stalled: Callable[[], bool]) -> None:
        self._source, self._round_trip, self._is_stalled = source, round_trip, is_stalled
        self._in_flight: deque[tuple[float, bytes]] = deque()
        """Each piece with the time of its arrival. An empty piece is the end of the stream."""
        self._bytes = 0
        self._is_open = True
        self._readable = select.poll()
        self._readable.register(source, select.POLLIN)

    def __iter__(self) -> Iterator[bytes]:
        while True:
            if not self._in_flight:
                self._read()
            self._read_until(self._in_flight[0][0])
            if self._is_stalled():
                self._outlast_stall()
            _, piece = self._in_flight.popleft()
            if not piece:
                return
            self._bytes -= len(piece)
            yield piece

    def _outlast_stall(self) -> None:
        while self._is_stalled():
            self._read_until(time.monotonic() + STALL_POLL_SECONDS)
        now = time.monotonic()
        self._in_flight = deque(
            (max(due, now + (number.bit_length() - 1) * self._round_trip()), piece)
            for number, (due, piece) in enumerate(self._in_flight, 1)
        )

    def _read_until(self, due: float) -> None:
        while (wait := due - time.monotonic()) > 0:
            # `poll` counts whole milliseconds.
            if wait < 0.001 or not self._is_open or self._bytes >= _IN_FLIGHT_BYTES_MAX:
                time.sleep(wait)
            elif self._readable.poll(int(wait * 1000)):
                self._read()

    def _read(self) -> None:
        try:
            piece = self._source.recv(PIECE_BYTES)
        except OSError:
            piece = b""  # A reset does not overtake the pieces in flight.
        self._in_flight.append((time.monotonic() + self._round_trip() / 2, piece))
        self._bytes += len(piece)
        self._is_open = bool(piece)
