"""TCP relays that add latency, stall, slow down, refuse or lose chosen connections, and count dials and requests."""

import contextlib
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator

from faults.lab.rpc import Address
from faults.lab.wire import PIECE_BYTES, STALL_POLL_SECONDS, Wire

RAFT, YAMUX, GRPC = 1, 4, 8
"""The first bytes of connections to the server port."""

_HTTP2_PREFACE_BYTES, _HTTP2_HEADER_BYTES, _HTTP2_HEADERS = 24, 9, 1
_REQUEST = re.compile(rb"ServiceMethod.{1,3}?([A-Z]\w+)\.", re.DOTALL)
_REQUEST_BYTES_MAX = 48


def background(work: Callable[[], object]) -> threading.Thread:
    """Starts a thread that does not keep the process alive."""
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


class RequestCounter:
    """Finds the requests in what a client sends to the server port without TLS. Pings (`Status.*`) do not count."""

    def __init__(self) -> None:
        self.protocol: int | None = None
        self._rest = b""
        self._skip = 1 + _HTTP2_PREFACE_BYTES

    def feed(self, piece: bytes) -> int:
        """Returns the number of requests that begin in this piece."""
        if self.protocol is None:
            self.protocol = piece[0]
        if self.protocol == RAFT:
            return 0
        return self._streams(self._rest + piece) if self.protocol == GRPC else self._headers(self._rest + piece)

    def _headers(self, data: bytes) -> int:
        found = list(_REQUEST.finditer(data))
        self._rest = data[found[-1].end() if found else 0 :][-_REQUEST_BYTES_MAX:]
        return sum(request[1] != b"Status" for request in found)

    def _streams(self, data: bytes) -> int:
        count, at = 0, self._skip
        while at + _HTTP2_HEADER_BYTES <= len(data):
            count += data[at + 3] == _HTTP2_HEADERS
            at += _HTTP2_HEADER_BYTES + int.from_bytes(data[at : at + 3], "big")
        self._rest, self._skip = data[at:], max(0, at - len(data))
        return count


class Link:
    """A connection through a relay. Times come from `time.monotonic`."""

    def __init__(self, near: socket.socket, source: str, target: str) -> None:
        self.source, self.target = source, target
        self.dialled = time.monotonic()
        self.requests: list[float] = []
        self.counter = RequestCounter()
        self.is_lost = False
        """Nothing passes any more, not even the end of the connection, as after a firewall has forgotten it."""
        self.ends = [near]

    @property
    def protocol(self) -> int | None:
        return self.counter.protocol

    def cut(self) -> None:
        for end in self.ends:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


type Choice = Callable[[Link], bool]
type Delay = Callable[[int], float]
"""The seconds that a piece of so many bytes takes."""


class Relays:
    """All relays of a test bed. A fault lasts as long as its context, and also hits connections that are made later."""

    def __init__(self) -> None:
        self.links: list[Link] = []
        self.round_trip = 0.0
        """The seconds that each connection adds to a request and its response together."""
        self._refusals: list[Choice] = []
        self._stalls: list[Choice] = []
        self._delays: list[tuple[Choice, Delay]] = []

    def add(self, front: Address, back: Address) -> None:
        """Passes connections to `front` on to `back`, from the address of their client."""
        listener = socket.create_server(front, backlog=1024)

        def accept() -> None:
            while True:
                near, (source, _) = listener.accept()
                self._admit(Link(near, source, front[0]), back)

        background(accept)

    def chosen(self, choice: Choice) -> list[Link]:
        return [link for link in self.links if choice(link)]

    def stalling(self, choice: Choice) -> contextlib.AbstractContextManager[None]:
        """Nothing passes, and no byte is lost."""
        return _listed(self._stalls, choice)

    def delaying(self, choice: Choice, delay: Delay) -> contextlib.AbstractContextManager[None]:
        return _listed(self._delays, (choice, delay))

    @contextlib.contextmanager
    def refusing(self, choice: Choice) -> Iterator[None]:
        """Closes the open connections, and each new one at once, as a proxy without a backend does."""
        with _listed(self._refusals, choice):
            for link in self.chosen(choice):
                link.cut()
            yield

    def lose(self, choice: Choice) -> None:
        """The open connections pass nothing from now on. New ones work."""
        for link in self.chosen(choice):
            link.is_lost = True

    def _admit(self, link: Link, back: Address) -> None:
        self.links.append(link)
        if self._is_refused(link):
            background(lambda: _close_in_order(link.ends[0]))
        else:
            background(lambda: self._serve(link, back))

    def _is_refused(self, link: Link) -> bool:
        return any(choice(link) for choice in tuple(self._refusals))

    def _is_stalled(self, link: Link) -> bool:
        return any(choice(link) for choice in tuple(self._stalls))

    def _serve(self, link: Link, back: Address) -> None:
        with (
            contextlib.suppress(OSError),
            link.ends[0] as near,
            socket.create_connection(back, source_address=(link.source, 0)) as far,
        ):
            link.ends.append(far)
            for end in link.ends:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = background(lambda: self._copy(link, far, near))
            self._copy(link, near, far)
            replies.join()
            if link.is_lost:
                threading.Event().wait()

    def _copy(self, link: Link, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for piece in Wire(source, lambda: self.round_trip, lambda: self._is_stalled(link)):
                if source is link.ends[0]:
                    link.requests += [time.monotonic()] * link.counter.feed(piece)
                    if self._is_refused(link):  # by its protocol, which was unknown when it was admitted
                        link.cut()
                self._hold(link, len(piece))
                if not link.is_lost:
                    sink.sendall(piece)
        self._hold(link, 0)
        if not link.is_lost:
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_WR)

    def _hold(self, link: Link, size: int) -> None:
        for choice, delay in tuple(self._delays):
            if choice(link):
                time.sleep(delay(size))
        while self._is_stalled(link):
            time.sleep(STALL_POLL_SECONDS)


def _close_in_order(end: socket.socket) -> None:
    """Lets the client see the end of the stream, and never a reset.

    A plain close races with the client's first bytes. Consul retries a read after an end of stream but not after a
    reset, so that race would decide how long each of its calls takes.
    """
    with contextlib.suppress(OSError), end:
        end.shutdown(socket.SHUT_WR)
        while end.recv(PIECE_BYTES):
            pass


@contextlib.contextmanager
def _listed[T](items: list[T], item: T) -> Iterator[None]:
    items.append(item)
    try:
        yield
    finally:
        items.remove(item)
