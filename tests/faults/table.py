"""The table of scenarios."""

import enum
import importlib
from collections.abc import Callable
from dataclasses import dataclass
from types import ModuleType

from faults.needs import (
    ENVOY,
    FSFREEZE,
    GO,
    HAPROXY,
    IP,
    JDK,
    LOOP,
    MAVEN,
    MKFS,
    NFT,
    NGINX,
    NOMAD,
    ROOT,
    TMPFS,
    TUN,
    VAULT,
    Need,
)
from faults.options import Options


class ConsulRole(enum.Enum):
    """What a scenario does with `--consul`. The values are the option's help."""

    COMPARISON = "run the scenario on this Consul too, for comparison"
    BESIDE = "run the scenario on this Consul at the same time, and fail where proconsul is worse"
    PEER = "use this Consul as a peer of the server under test"
    NONE = "not for this scenario"


@dataclass(frozen=True)
class Scenario:
    name: str
    entry: str
    """A module below `faults` with `main(options) -> int`, or `module:function`.

    The module may also have `add_arguments(parser)`, and `validate(options)`, which raises `UsageError`.
    """
    duration: str
    """With the default options, on two cores."""
    about: str
    needs: tuple[Need, ...] = ()
    consul: ConsulRole = ConsulRole.COMPARISON
    runs_servers: bool = True
    """Whether it needs the program `proconsul`."""

    def module(self) -> ModuleType:
        return importlib.import_module(f"faults.{self.entry.partition(':')[0]}")

    def main(self) -> Callable[[Options], int]:
        function: Callable[[Options], int] = getattr(self.module(), self.entry.partition(":")[2] or "main")
        return function


_CLUSTER = (ROOT, GO, IP)
_MESH = (ROOT, IP, ENVOY)
_PEER, _NONE = ConsulRole.PEER, ConsulRole.NONE

# fmt: off
SCENARIOS: dict[str, list[Scenario]] = {
    "A cluster under load, whose history is checked for lost writes and linearizability": [
        Scenario("kill", "cluster.kill", "2 min",
                 "SIGKILL of the leader, a follower, two servers, or all", _CLUSTER),
        Scenario("power", "cluster.power", "2 min",
                 "as kill, and unsynced data is lost too", (*_CLUSTER, LOOP, MKFS)),
        Scenario("pause", "cluster.pause", "2 min",
                 "SIGSTOP for 1 to 12 s, while requests keep arriving", _CLUSTER),
        Scenario("partition", "cluster.partition", "2 min",
                 "network partitions of five shapes", (*_CLUSTER, NFT)),
        Scenario("replace", "cluster.replace", "2 min",
                 "each server is replaced in turn", _CLUSTER),
        Scenario("flood", "cluster.flood", "2 min",
                 "4,000 callers read without pause; writes stay fast", _CLUSTER),
        Scenario("restart", "cluster.restart", "2 min",
                 "a follower, then all servers, restart with 300,000 keys", _CLUSTER),
    ],
    "A cluster on long links": [
        Scenario("distance", "distance", "4 min",
                 "round trips of writes, consistent reads, catching up and large replies", (ROOT, IP, NFT, TUN)),
    ],
    "Servers and client agents with TLS and ACLs, at default timing": [
        Scenario("matrix", "matrix", "15 min",
                 "seconds of outage of each way in, while each dependency fails",
                 (ROOT, IP, NFT, TUN, LOOP, MKFS, FSFREEZE), ConsulRole.BESIDE),
        Scenario("soak", "soak", "66 min",
                 "under churn, resources level off and certificates are renewed", (ROOT, IP, NFT)),
    ],
    "Servers that pause, stall, lag or fail, as client agents see them": [
        Scenario("bad-minutes", "minutes", "20 min",
                 "100 seeds: no violation of safety, and totals within a tolerance of Consul's", (ROOT, IP, NFT),
                 ConsulRole.BESIDE),
        Scenario("planted-faults", "minutes.planted", "3 min",
                 "the judge of bad-minutes reports each fault that is planted", (ROOT, IP), ConsulRole.NONE),
        Scenario("failed-servers", "failed_servers", "5 min",
                 "histories in which an agent has to leave a server, or outlast an election", (ROOT, IP, NFT, TUN)),
        Scenario("stalls", "stalls", "3 min",
                 "histories in which a remedy can do more harm than waiting", (ROOT, IP), _PEER),
        Scenario("snapshots", "snapshots", "3 min",
                 "followers that need snapshots catch up, and do not answer from an old state", (ROOT, IP), _PEER),
        Scenario("replace-all", "replace_all", "2 min",
                 "three new servers replace the old ones, which get SIGTERM or crash", (ROOT, IP)),
    ],
    "No acknowledged write is lost": [
        Scenario("restore", "consensus.restore", "30 s",
                 "the leader dies while its followers load a restored snapshot"),
        Scenario("restore-leader-killed", "consensus.restore_leader_killed", "30 s",
                 "a leader that died during a restore rejoins"),
        Scenario("stranger", "consensus.stranger", "1 min",
                 "a server of a former cluster campaigns on the same addresses", consul=_PEER),
        Scenario("mixed", "consensus.mixed", "30 s",
                 "one log gives one state on proconsul and Consul", consul=_PEER),
        Scenario("newer", "consensus.newer", "5 s",
                 "fields of newer versions of Consul are kept", consul=_NONE),
        Scenario("node-id-by-mistake", "operations.identity:by_mistake", "20 s",
                 "a wrong node_id is set for one start"),
        Scenario("node-id-without-dashes", "operations.identity:without_dashes", "5 s",
                 "the file node-id holds a machine id"),
        Scenario("acl-on-one-by-one", "operations.acl_rollout", "30 s",
                 "the first server with ACLs enabled becomes the leader"),
    ],
    "A host changes its program, or restarts": [
        Scenario("switch", "switching.in_place", "4 min",
                 "three Consul servers and two agents switch in place under load, and back", (VAULT,), _PEER),
        Scenario("histories", "switching.histories", "15 min",
                 "after seeded histories of Consul, both programs reach the same state", (ROOT, IP), _PEER),
        Scenario("import-time", "switching.import_time", "3 min",
                 "the import of 1 GB, beside Consul's own start on it", consul=_PEER),
        Scenario("rolling-restart", "switching.rolling_restart", "4 min",
                 "20 agents restart in turn; no instance goes, and no lock is lost", consul=_NONE),
    ],
    "Real Envoys with real traffic": [
        Scenario("mesh-rotation", "mesh.rotation", "3 min",
                 "open connections outlast leaf renewals and a root rotation", _MESH, _NONE),
        Scenario("mesh-server-killed", "mesh.server_killed", "2 min",
                 "the server that feeds 50 proxies is killed under traffic", _MESH, _NONE),
        Scenario("mesh-moving", "mesh.moving", "1 min",
                 "sidecars move between a Consul server and proconsul", _MESH, _PEER),
        Scenario("mesh-gateways", "mesh.gateways", "1 min",
                 "an API gateway with the newer fields, and a terminating gateway", _MESH, _NONE),
        Scenario("mesh-transparent", "mesh.transparent", "1 min",
                 "a transparent proxy: by virtual IP, DNS, directly and outside", (*_MESH, NFT), _NONE),
        Scenario("mesh-troubleshoot", "mesh.troubleshoot", "1 min",
                 "troubleshoot names each of six causes", _MESH, _NONE),
        Scenario("mesh-filters", "mesh.filters", "1 min",
                 "JWT providers, Lua, external authorization and property override", _MESH, _NONE),
        Scenario("mesh-native", "mesh.native", "3 min",
                 "services of proconsul-mesh under faults, and beside sidecars", (ENVOY,)),
        Scenario("mesh-nomad", "mesh.nomad", "2 min",
                 "a Nomad job with two groups, sidecars and workload identities", (*_MESH, NOMAD)),
        Scenario("mesh-nomad-native", "mesh.nomad_native", "2 min",
                 "a Nomad job of services on proconsul-mesh, which Nomad registers", (ROOT, IP, NOMAD)),
        Scenario("mesh-native-envoy", "mesh.native:envoy_judges", "15 min",
                 "200 seeds of entries, requests, failures and load, on proconsul-mesh and on Envoy", (ENVOY,)),
    ],
    "proconsul-rpc among other people's gRPC and on bad links, with tonic as the judge": [
        Scenario("proxies", "proxies", "4 min",
                 "through nginx, HAProxy and Envoy, and against grpcio and grpc-java",
                 (ROOT, NGINX, HAPROXY, ENVOY, JDK, MAVEN), _NONE, runs_servers=False),
        Scenario("links", "links", "10 min",
                 "on links with a rate, a bounded queue, loss, jitter and outages", (ROOT, IP, TUN)),
    ],
    "No permission is bypassed": [
        Scenario("rights", "permissions.writes", "10 s",
                 "writes that name one record and would change another"),
        Scenario("admin-open-reads", "permissions.admin:open_reads", "5 s",
                 "the admin port, read without a token"),
        Scenario("admin-token-in-output", "permissions.admin:token_in_output", "5 s",
                 "nothing in the log unlocks the gossip key", consul=_NONE),
    ],
    "No call hurts the others": [
        Scenario("costly", "costly", "10 min",
                 "the most costly request of each method: memory, elections, pings", consul=_NONE),
        Scenario("anonymous-filter", "load.anonymous_filter", "5 s",
                 "a filter of many regular expressions, without a token"),
        Scenario("txn-costs-election", "load.txn_costs_election", "20 s",
                 "a transaction that takes seconds to apply"),
        Scenario("anonymous-txn-costs-election", "load.anonymous_txn_costs_election", "20 s",
                 "transactions of get-tree operations, without a token"),
        Scenario("heavy-reads-stall", "load.heavy_reads_stall", "20 s",
                 "a ping and a watch beside a costly read on every core"),
        Scenario("parked-starve", "load.parked_starve", "10 s",
                 "2,000 blocking queries of transparent proxies, while intentions change"),
        Scenario("scans", "load.scans", "1 min",
                 "constant work costs the same at ten times the size"),
        Scenario("memory-returns", "load.memory_returns", "7 min",
                 "memory is returned after 400 MB of keys are deleted"),
        Scenario("growth", "load.growth", "10 min",
                 "the cost of some 50 operations, at 1,000 and 10,000 nodes"),
    ],
    "Bad days": [
        Scenario("full-disk-member", "operations.full_disk:member", "20 s",
                 "a server with a full disk forwards to the new leader", (TMPFS,)),
        Scenario("full-disk-restart", "operations.full_disk:restart", "5 s",
                 "a single server restarts on a full disk and serves reads", (TMPFS,)),
        Scenario("log-reader-gone", "operations.output:reader_gone", "10 s",
                 "the log's pipe is closed, then the leader dies"),
        Scenario("log-reader-gone-sighup", "operations.output:reader_gone_sighup", "10 s",
                 "the log's pipe is closed, then SIGHUP"),
        Scenario("log-reader-stalled", "operations.output:reader_stalled", "10 s",
                 "the log's pipe is full, then the leader dies"),
        Scenario("sigusr2", "operations.process:sigusr2", "5 s",
                 "SIGUSR2 does not terminate the server"),
        Scenario("long-data-dir", "operations.process:long_data_dir", "5 s",
                 "a data_dir longer than a Unix socket's address"),
        Scenario("peers-with-a-last-line", "operations.recovery:peers_json", "5 s",
                 "a peers.json with text after the list"),
        Scenario("name-reserved", "operations.recovery:name_reserved", "10 s",
                 "a restored catalog reserves the server's name; the log says so"),
        Scenario("heredoc-entry", "operations.commands:heredoc_entry", "5 s",
                 "config write keeps $${...} and heredocs as HCL 1 does"),
        Scenario("token-file-variable", "operations.commands:token_file_variable", "5 s",
                 "commands read CONSUL_HTTP_TOKEN_FILE"),
    ],
}
"""The scenarios, by the heading under which they are listed."""
# fmt: on
