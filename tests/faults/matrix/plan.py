"""The rows and columns of the matrix, and which probe needs which dependency."""

from dataclasses import dataclass

PERIOD = 1.0
"""Seconds between two attempts of a probe."""
DEADLINE = 3.0
"""Seconds within which a call must succeed, and a watch must show an acknowledged write."""
SLOW = 1.0
"""Seconds that a slow dependency adds in each direction."""
SLOW_LINK = 0.45
"""Seconds that a slow link to all servers adds in each direction."""
NARROW_LINK = (0.05, 125_000)
"""The same for a narrow link, and its bytes a second."""
UPLOAD_BYTES = 100_000
"""Size of the values that are written over a narrow link, with a pause of one period after each."""
CALM_SECONDS = DEADLINE + 2 * PERIOD
"""All probes must work for this long before a fault, and before its recovery counts as complete."""
BACK_SECONDS_MAX = 45
"""How long the recovery from a fault is observed."""


@dataclass(frozen=True)
class Dependency:
    title: str
    modes: tuple[str, ...] = ("refusing", "silent", "slow")
    seconds: int = 24
    """The length of each fault. TCP retransmits after about 26 s, and then not until 52 s."""
    witness: str | None = None
    """A probe that must be out while the dependency is silent, or else the fault had no effect."""


DEPENDENCIES = {
    "server": Dependency("the agent's server", ("refusing", "silent", "slow", "cut-off")),
    "link": Dependency("the link to all servers", ("slow", "narrow")),
    # Longer than acl.token_ttl, so that every cached token is due during the fault.
    "primary": Dependency("the primary", seconds=36, witness="remote-read"),
    "leader": Dependency("the leader", witness="write"),
    "datacenter": Dependency("another datacenter", witness="remote-read"),
    "peer": Dependency("a peer", witness="peer-watch"),
    "recursor": Dependency("a recursor", seconds=20),
    "disk": Dependency("the agent's disk", seconds=20, witness="register"),
}

ROWS = [f"{name}:{mode}" for name, dependency in DEPENDENCIES.items() for mode in dependency.modes]


@dataclass(frozen=True)
class Probe:
    """A probe must not notice the failure of a dependency that is listed in neither `needs` nor `leaves`."""

    group: str
    """Its column in the summary."""
    needs: tuple[str, ...] = ()
    """The dependencies without which it cannot succeed."""
    leaves: tuple[str, ...] = ("server",)
    """The dependencies that it uses, but for which there is a replacement."""


_LEADER = ("leader",)
_REMOTE = ("primary", "datacenter")
_ANY_SERVER = ("server", "leader")

PROBES = {
    "read": Probe("read", _LEADER),
    "stale-read": Probe("read"),
    "leaf": Probe("read", leaves=()),
    "write": Probe("write", _LEADER),
    "register": Probe("agent", ("leader", "disk")),
    "maintenance": Probe("agent", _LEADER),
    "watch": Probe("watch", leaves=_ANY_SERVER),
    "stale-watch": Probe("watch", leaves=_ANY_SERVER),
    "health-watch": Probe("watch", leaves=_ANY_SERVER),
    "dns": Probe("DNS"),
    "dns-recursion": Probe("DNS", leaves=("recursor",)),
    "query": Probe("query", _LEADER),
    "query-failover": Probe("query", leaves=("server", "datacenter")),
    "query-dns": Probe("query", leaves=("server", "datacenter")),
    "lock": Probe("lock", _LEADER),
    "xds": Probe("xDS", leaves=_ANY_SERVER),
    "client-read": Probe("Rust client", leaves=_ANY_SERVER),
    "client-write": Probe("Rust client", _LEADER),
    "client-watch": Probe("Rust client", leaves=_ANY_SERVER),
    "remote-read": Probe("remote", _REMOTE),
    "remote-cached": Probe("read", leaves=()),
    "peer-read": Probe("read"),
    "peer-watch": Probe("remote", ("peer", "leader")),
}


@dataclass(frozen=True)
class Exemption:
    """A cell in which a probe waits although it does not need the failed part, as it does with Consul."""

    seconds_max: float
    """The limit of its outage, during and after the fault."""
    is_compared: bool = True
    """Whether it must also stay within the tolerance of Consul's cell."""


# An agent stays with a server that responds, however slowly. A probe that crosses the slow link twice misses its
# deadline, and must work again within one deadline after the fault.
_WHILE_SLOW = Exemption(DEPENDENCIES["server"].seconds + DEADLINE)
# An agent's syncs wait behind a write that it has sent, until TCP repeats it after the fault or the keepalive gives up.
# Consul's keepalive does so at a random time between 10 and 40 s, which makes one run of it no reference.
_BEHIND_A_WRITE = Exemption(DEPENDENCIES["server"].seconds + 2 * DEADLINE, is_compared=False)

EXEMPTIONS = {
    ("server:slow", "read"): _WHILE_SLOW,
    ("server:slow", "write"): _WHILE_SLOW,
    ("server:slow", "register"): _WHILE_SLOW,
    ("server:slow", "maintenance"): _WHILE_SLOW,
    ("server:slow", "watch"): _WHILE_SLOW,
    ("server:slow", "stale-watch"): _WHILE_SLOW,
    ("server:slow", "health-watch"): _WHILE_SLOW,
    ("server:slow", "peer-watch"): _WHILE_SLOW,
    ("server:slow", "query"): _WHILE_SLOW,
    ("server:slow", "query-failover"): _WHILE_SLOW,
    ("server:slow", "xds"): _WHILE_SLOW,
    ("server:slow", "lock"): _WHILE_SLOW,
    ("server:slow", "remote-read"): _WHILE_SLOW,
    # An agent writes its records in turn, and over a slow link they take longer than the probes take to change them.
    ("link:slow", "register"): Exemption(DEPENDENCIES["link"].seconds + DEADLINE),
    ("server:silent", "register"): _BEHIND_A_WRITE,
    ("server:silent", "maintenance"): _BEHIND_A_WRITE,
    ("server:cut-off", "register"): _BEHIND_A_WRITE,
    ("server:cut-off", "maintenance"): _BEHIND_A_WRITE,
}
"""By row and probe. No cell of `proconsul-client` is exempt."""
