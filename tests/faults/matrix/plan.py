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
    """The length of each fault but the long ones. TCP retransmits after about 26 s, and then not until 52 s."""
    witness: str | None = None
    """A probe that must be out while the dependency is silent, or else the fault had no effect."""
    recovery: int = 0
    """Consul's longest recorded outage after the fault, among the probes that may be out for all of it."""


DEPENDENCIES = {
    "server": Dependency("the agent's server", ("refusing", "silent", "slow", "cut-off", "cut-off-busy")),
    "link": Dependency("the link to all servers", ("slow", "narrow")),
    # Longer than acl.token_ttl, so that every cached token is due during the fault.
    "primary": Dependency("the primary", seconds=36, witness="remote-read", recovery=9),
    "leader": Dependency("the leader", witness="write", recovery=1),
    "datacenter": Dependency("another datacenter", witness="remote-read", recovery=7),
    # Consul's latest recorded retransmission came 29 s after the start of a fault.
    "peer": Dependency("a peer", witness="peer-watch", recovery=5),
    "recursor": Dependency("a recursor", seconds=20),
    "disk": Dependency("the agent's disk", seconds=20, witness="register"),
}

ROWS = [f"{name}:{mode}" for name, dependency in DEPENDENCIES.items() for mode in dependency.modes]

_LONG_FAULTS = dict.fromkeys(["server:silent", "server:cut-off", "server:cut-off-busy", "leader:silent"], 50)
"""The rows in which a probe may wait for a keepalive."""

RESTING = {"server:cut-off": ("register", "maintenance")}
"""The probes that make no attempt during a fault. They make the agent write for itself, and it waits for those writes.
Their failure moves it to another server, and so hides how long it stays when all writes are given up."""


def fault_seconds(row: str) -> int:
    return _LONG_FAULTS.get(row, DEPENDENCIES[row.partition(":")[0]].seconds)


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


def _cells(row: str, probes: str, seconds: float) -> dict[tuple[str, str], float]:
    return {(row, probe): seconds for probe in probes.split()}


EXEMPTIONS = {
    # An agent stays with a server that responds, however slowly. These probes cross the slow link twice.
    "server:slow": ("read", "write", "register", "maintenance", "query", "query-failover", "lock", "remote-read"),
    # An agent writes its records in turn, and over a slow link they take longer than the probes take to change them.
    "link:slow": ("register",),
}
"""The cells in which a probe waits although it does not need the failed part, as it does with Consul.

Each may be out for the whole fault, has a limit for its recovery, and is also compared with Consul's cell.
"""

TOTALLED = {"server:slow": ("watch", "stale-watch", "health-watch", "peer-watch", "xds")}
"""Further such cells, of which only the total is compared with Consul's.

A change takes about one deadline through a slow server, so the phase between its writer and a probe decides each cell.
"""

_GOSSIP_SECONDS = 10
"""For a pool of four to lose a member: up to 5 s until it is probed, 1 s for the probe, and 4 s of suspicion."""
_LEADER_LOSS_SECONDS = 15
"""The longest time until Consul's follower gives up a silent leader, which is three heartbeat timeouts."""
_HOLD_SECONDS = 7
"""The default of `rpc_hold_timeout`."""
_KEEPALIVE_SECONDS = 40
"""The longest time until Consul's keepalive closes a silent connection. The shortest is 10 s."""
_FORWARDED_SYNC_SECONDS = 27
"""Consul's longest recorded wait behind a write that its server had forwarded."""

WORST_CASES = {
    # Writes stay with their server until gossip loses it, or until it rejects one for want of a leader.
    **_cells("server:silent", "write lock", _GOSSIP_SECONDS + DEADLINE),
    **_cells("server:cut-off", "write lock", _LEADER_LOSS_SECONDS + _HOLD_SECONDS + DEADLINE),
    **_cells("server:cut-off-busy", "write lock", _LEADER_LOSS_SECONDS + _HOLD_SECONDS + DEADLINE),
    **_cells("leader:silent", "read write query lock peer-watch", _LEADER_LOSS_SECONDS + DEADLINE),
    # An agent's syncs wait behind a write that it has sent, until a connection on that write's way is closed.
    **_cells("server:silent", "register maintenance", _KEEPALIVE_SECONDS + DEADLINE),
    **_cells("server:cut-off-busy", "register maintenance", _FORWARDED_SYNC_SECONDS + DEADLINE),
    **_cells("leader:silent", "register maintenance", _FORWARDED_SYNC_SECONDS + DEADLINE),
}
"""The cells whose outage depends on chance, so that one run of Consul is no reference.

Consul's worst case is the limit of each, during and after the fault, even if the probe needs the failed part.
"""

RECORDED = {
    **_cells("leader:refusing", "read write register maintenance query lock client-write peer-watch", 13),
    **_cells("leader:silent", "client-write", 10),
    **_cells("leader:slow", "read query", 12),
    **_cells("primary:slow", "remote-read", 10),
    **_cells("datacenter:slow", "remote-read", 11),
}
"""Consul's longest recorded outage in the other cells that need the failed part, if it is shorter than the fault."""
