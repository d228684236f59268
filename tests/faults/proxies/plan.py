"""The rows and columns of the matrix, and when a cell is worse than tonic's."""

from dataclasses import dataclass, replace

from faults.proxies.peers import Order, Outcomes, failures

_MIB = 1 << 20
_QUIET_MS = 120_000

RELOAD, RELOADS = "reload under load", 4
ROWS = {
    "unary": Order("Say", calls=10),
    "server stream": Order("Split", calls=10, messages=10),
    "client stream": Order("Join", calls=10, messages=10),
    "two-way stream": Order("Chat", calls=10, messages=10),
    "500 calls at once": Order(callers=500, delay_ms=2000),
    "large download": Order("Split", messages=8, reply_bytes=3 * _MIB),
    "large upload": Order("Join", messages=8, request_bytes=3 * _MIB),
    "large echo": Order("Chat", calls=4, messages=8, request_bytes=_MIB, reply_bytes=_MIB),
    # The client reads 50 kB/s for 70 s, while megabytes wait in every buffer on the way.
    "slow download": Order("Split", messages=2000, reply_bytes=10_000, slow_reads=350, read_gap_ms=200),
    # The handler reads nothing for 2 min, while the client fills every window with small messages. A proxy's idle time
    # begins only when the windows are full, so the pause has to exceed its timeout by far, even on a busy machine.
    "slow upload": Order("Join", messages=3000, request_bytes=1000, send_gap_ms=2, delay_ms=_QUIET_MS),
    "quiet call": Order(delay_ms=_QUIET_MS),
    "quiet stream": Order("Chat", messages=2, send_gap_ms=_QUIET_MS),
    RELOAD: Order(callers=8, seconds=10, delay_ms=30, call_gap_ms=5),
}


@dataclass(frozen=True)
class Path:
    """A client and a server, by their libraries, and what stands between them."""

    client: str
    server: str
    proxy: str = ""
    is_tuned: bool = False

    @property
    def peer(self) -> str:
        """The program that is neither proconsul nor tonic."""
        return self.proxy or next(end for end in (self.client, self.server) if end not in ("proconsul", "tonic"))

    @property
    def rows(self) -> list[str]:
        return [row for row in ROWS if self.proxy or row != RELOAD]

    def on_tonic(self) -> Path:
        client, server = (end.replace("proconsul", "tonic") for end in (self.client, self.server))
        return replace(self, client=client, server=server)

    def __str__(self) -> str:
        proxy = f"{self.proxy} (tuned)" if self.is_tuned else self.proxy
        return " > ".join(filter(None, [self.client, proxy, self.server]))


_STACKS = ("tonic", "proconsul")
PATHS = [
    *(
        Path(client, server, proxy, is_tuned)
        for proxy in ("nginx", "haproxy", "envoy")
        for is_tuned in (False, True)
        for client in _STACKS
        for server in _STACKS
    ),
    *(Path(client, server) for server in ("grpcio", "netty", "tomcat") for client in _STACKS),
    *(Path(client, server) for client in ("grpcio", "netty") for server in _STACKS),
]


def is_worse(path: Path, row: str, outcomes: Outcomes, on_tonic: Outcomes) -> bool:
    """Each caller on tonic's client can lose a call to each reload, whichever server stands behind the proxy."""
    by_chance = ROWS[RELOAD].callers * RELOADS if row == RELOAD and path.client == "tonic" else 0
    return failures(outcomes) > max(failures(on_tonic), by_chance)
