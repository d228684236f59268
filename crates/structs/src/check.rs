//! Health checks and their definitions.

use proconsul_msgpack::{GoStr, Wire};

use crate::{GoDuration, List, Map, raft::RaftIndex};

/// Status of a healthy check.
pub const PASSING: &str = "passing";
/// Status of a check that reports a problem, but does not take its node or service out of service.
pub const WARNING: &str = "warning";
/// Status of a failed check.
pub const CRITICAL: &str = "critical";
/// Status of a node or service that an operator has put into maintenance mode.
pub const MAINTENANCE: &str = "maintenance";
/// Wildcard status, which matches checks of any status in a query.
pub const ANY: &str = "any";

/// ID of the Serf health check, which reports whether gossip considers a node alive.
pub const SERF_CHECK_ID: &str = "serfHealth";
/// Name of the Serf health check, which reports whether gossip considers a node alive.
pub const SERF_CHECK_NAME: &str = "Serf Health Status";
/// Output of the Serf (gossip) health check while the node is alive.
pub const SERF_CHECK_ALIVE_OUTPUT: &str = "Agent alive and reachable";
/// Output of the Serf (gossip) health check when the node has failed.
pub const SERF_CHECK_FAILED_OUTPUT: &str = "Agent not live or unreachable";

/// A health check in the catalog. It belongs either to a node or to one service on that node.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HealthCheck {
    /// Name of the node that the check belongs to.
    pub node: GoStr,
    /// The check's id, unique on the node.
    #[wire("CheckID")]
    pub check_id: GoStr,
    /// Human-readable name of the check.
    pub name: GoStr,
    /// `passing`, `warning` or `critical`. An empty status is stored as `critical`.
    pub status: GoStr,
    /// Human-readable description.
    #[wire(carrier)]
    pub notes: GoStr,
    /// Output of the check's last run.
    pub output: GoStr,
    /// ID of the service that is checked. Empty for a node-level check.
    #[wire("ServiceID")]
    pub service_id: GoStr,
    /// Name of the checked service. The state store fills it in.
    pub service_name: GoStr,
    /// Tags of the checked service. The state store fills them in.
    pub service_tags: List<GoStr>,
    /// Type of the check: `http`, `tcp`, `ttl`...
    #[wire("Type")]
    pub check_type: GoStr,
    /// Interval between two runs of the check, as a Go duration string. It is only for display.
    pub interval: GoStr,
    /// Timeout for one run of the check, as a Go duration string. It is only for display.
    pub timeout: GoStr,
    /// Port through which a proxy exposes the checked path, if it does.
    pub exposed_port: i64,
    /// Name of the cluster peer that this record was imported from. Empty for a record of the local cluster.
    pub peer_name: GoStr,
    /// The check's definition. Agents run the checks, so servers only store it, except for the fields of alias and session checks.
    pub definition: HealthCheckDefinition,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Definition of a registered health check, as its agent received it.
///
/// In msgpack it is a plain map. The HTTP API is responsible for its JSON form, in which durations are Go duration strings.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct HealthCheckDefinition {
    /// URL that an HTTP check requests.
    #[wire("HTTP")]
    pub http: GoStr,
    /// Server name against which the check verifies the target's TLS certificate.
    #[wire("TLSServerName")]
    pub tls_server_name: GoStr,
    /// If true, the check does not verify the target's TLS certificate.
    #[wire("TLSSkipVerify")]
    pub tls_skip_verify: bool,
    /// Header fields of the HTTP request.
    pub header: Map<List<GoStr>>,
    /// Method of the HTTP request. Empty: GET.
    pub method: GoStr,
    /// Body of the HTTP request.
    pub body: GoStr,
    /// If true, an HTTP check does not follow redirects, and evaluates the redirect response itself.
    pub disable_redirects: bool,
    /// Address that a TCP check connects to.
    #[wire("TCP")]
    pub tcp: GoStr,
    /// If true, the TCP check uses TLS.
    #[wire("TCPUseTLS")]
    pub tcp_use_tls: bool,
    /// Address to which a UDP check sends a datagram.
    #[wire("UDP")]
    pub udp: GoStr,
    /// Address to ping over HTTP/2.
    #[wire("H2PING")]
    pub h2ping: GoStr,
    /// Name of the operating system service that an OS service check monitors.
    #[wire("OSService")]
    pub os_service: GoStr,
    /// If true, the HTTP/2 ping check uses TLS.
    #[wire("H2PingUseTLS")]
    pub h2ping_use_tls: bool,
    /// Interval between two runs of the check.
    pub interval: GoDuration,
    /// Maximum size of the check's output that is stored, in bytes.
    pub output_max_size: u64,
    /// Timeout for one run of the check.
    pub timeout: GoDuration,
    /// Time after which a service that stays critical is removed. Zero: never.
    pub deregister_critical_service_after: GoDuration,
    /// Command that a script check runs, with its arguments.
    pub script_args: List<GoStr>,
    /// ID of the container in which a Docker check runs its command.
    #[wire("DockerContainerID")]
    pub docker_container_id: GoStr,
    /// Shell with which a Docker check runs its command in the container.
    pub shell: GoStr,
    /// Address that a gRPC check probes with the gRPC health checking protocol, optionally followed by a service name.
    #[wire("GRPC")]
    pub grpc: GoStr,
    /// If true, the gRPC check uses TLS.
    #[wire("GRPCUseTLS")]
    pub grpc_use_tls: bool,
    /// For an alias check: the node whose health status the check mirrors.
    pub alias_node: GoStr,
    /// For an alias check: the service whose health status the check mirrors.
    pub alias_service: GoStr,
    /// For a session check: the name of the sessions whose creation and invalidation set the check's status.
    pub session_name: GoStr,
    /// For a TTL check: how long the check keeps its status without an update from the service before it becomes critical.
    #[wire("TTL")]
    pub ttl: GoDuration,
}

impl HealthCheckDefinition {
    /// Returns the check's type as an agent would report it, such as `http` or `ttl`: the first type whose required fields are set.
    ///
    /// Returns an empty string if there is none. Every type except script, TTL and alias checks requires an interval.
    pub fn kind(&self) -> &'static str {
        let regular = self.interval > GoDuration::ZERO;
        let script = self.script_args.as_ref().is_some_and(|args| !args.is_empty());
        let ways = [
            ("grpc", regular && !self.grpc.is_empty()),
            ("http", regular && !self.http.is_empty()),
            ("ttl", self.ttl > GoDuration::ZERO),
            ("tcp", regular && !self.tcp.is_empty()),
            ("udp", regular && !self.udp.is_empty()),
            ("alias", !self.alias_node.is_empty() || !self.alias_service.is_empty()),
            ("docker", regular && script && !self.docker_container_id.is_empty()),
            ("script", script),
            ("h2ping", regular && !self.h2ping.is_empty()),
            ("os_service", regular && !self.os_service.is_empty()),
        ];
        ways.into_iter().find(|(_, is_set)| *is_set).map_or("", |(word, _)| word)
    }
}

/// Definition of a health check, as an agent receives it inside a service definition.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CheckType {
    /// ID of the check. If it is empty, the ID is derived from the service's ID.
    #[wire("CheckID")]
    pub check_id: GoStr,
    /// Human-readable name of the check.
    pub name: GoStr,
    /// Initial status of the check. Empty means `critical`.
    pub status: GoStr,
    /// Human-readable description.
    pub notes: GoStr,
    /// Command that a script check runs, with its arguments.
    pub script_args: List<GoStr>,
    /// URL that an HTTP check requests.
    #[wire("HTTP")]
    pub http: GoStr,
    /// Address to ping over HTTP/2.
    #[wire("H2PING")]
    pub h2ping: GoStr,
    /// If true, the HTTP/2 ping check uses TLS.
    #[wire("H2PingUseTLS")]
    pub h2ping_use_tls: bool,
    /// Header fields of the HTTP request.
    pub header: Map<List<GoStr>>,
    /// Method of the HTTP request. Empty: GET.
    pub method: GoStr,
    /// Body of the HTTP request.
    pub body: GoStr,
    /// If true, an HTTP check does not follow redirects, and evaluates the redirect response itself.
    pub disable_redirects: bool,
    /// Address that a TCP check connects to.
    #[wire("TCP")]
    pub tcp: GoStr,
    /// If true, the TCP check uses TLS.
    #[wire("TCPUseTLS")]
    pub tcp_use_tls: bool,
    /// Address to which a UDP check sends a datagram.
    #[wire("UDP")]
    pub udp: GoStr,
    /// Interval between two runs of the check.
    pub interval: GoDuration,
    /// For an alias check: the node whose health status the check mirrors.
    pub alias_node: GoStr,
    /// For an alias check: the service whose health status the check mirrors.
    pub alias_service: GoStr,
    /// ID of the container in which a Docker check runs its command.
    #[wire("DockerContainerID")]
    pub docker_container_id: GoStr,
    /// Shell with which a Docker check runs its command in the container.
    pub shell: GoStr,
    /// Address that a gRPC check probes with the gRPC health checking protocol, optionally followed by a service name.
    #[wire("GRPC")]
    pub grpc: GoStr,
    /// If true, the gRPC check uses TLS.
    #[wire("GRPCUseTLS")]
    pub grpc_use_tls: bool,
    /// Name of the operating system service that an OS service check monitors.
    #[wire("OSService")]
    pub os_service: GoStr,
    /// Server name against which the check verifies the target's TLS certificate.
    #[wire("TLSServerName")]
    pub tls_server_name: GoStr,
    /// If true, the check does not verify the target's TLS certificate.
    #[wire("TLSSkipVerify")]
    pub tls_skip_verify: bool,
    /// Timeout for one run of the check.
    pub timeout: GoDuration,
    /// For a TTL check: how long the check keeps its status without an update from the service before it becomes critical.
    #[wire("TTL")]
    pub ttl: GoDuration,
    /// Number of consecutive successes after which the check becomes `passing`.
    pub success_before_passing: i64,
    /// Number of consecutive failures after which the check becomes `warning`.
    pub failures_before_warning: i64,
    /// Number of consecutive failures after which the check becomes `critical`.
    pub failures_before_critical: i64,
    /// Address that a proxy exposes for the HTTP check.
    #[wire("ProxyHTTP")]
    pub proxy_http: GoStr,
    /// Address that a proxy exposes for the gRPC check.
    #[wire("ProxyGRPC")]
    pub proxy_grpc: GoStr,
    /// Time after which a service that stays critical is removed. Zero: never.
    pub deregister_critical_service_after: GoDuration,
    /// Maximum size of the check's output that is stored, in bytes.
    pub output_max_size: i64,
}
