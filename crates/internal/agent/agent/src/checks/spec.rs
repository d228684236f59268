//! Definition of a check, and its kind.
use std::{fmt, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_structs::check::CheckType;

/// Shortest interval between two runs of a check. A shorter one is raised to this, with a warning.
pub const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Default of `check_output_max_size`.
pub const OUTPUT_BYTES_DEFAULT: usize = 4096;

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// The target is healthy.
    Passing,
    /// The target works, but asks for attention.
    Warning,
    /// The target does not work.
    Critical,
}

impl Status {
    /// Returns the status as the API spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Maps a command's exit code: 0 passes, 1 warns, and any other code or a signal is critical.
    pub(crate) fn from_exit_code(code: Option<i64>) -> Self {
        match code {
            Some(0) => Self::Passing,
            Some(1) => Self::Warning,
            _ => Self::Critical,
        }
    }
}

/// Runner that a definition selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CheckKind {
    /// The service reports its own status within a TTL.
    Ttl,
    /// An HTTP request.
    Http,
    /// A TCP connection, with or without a TLS handshake.
    Tcp,
    /// A UDP datagram.
    Udp,
    /// A call of gRPC's health protocol.
    Grpc,
    /// A command in a Docker container.
    Docker,
    /// A service of Windows. It cannot be started.
    OsService,
    /// A command on this machine.
    Script,
    /// An HTTP/2 ping.
    H2Ping,
    /// The health of another service or node.
    Alias,
}

impl CheckKind {
    /// Returns the kind of a definition. If the fields of several kinds are set, the first in Consul's order of precedence is run.
    pub fn of(check: &CheckType) -> Option<Self> {
        let is_periodic = check.interval.0 > 0;
        let has_command = check.script_args.as_ref().is_some_and(|args| !args.is_empty());
        let kinds = [
            (Self::Ttl, check.ttl.0 > 0),
            (Self::Http, is_periodic && !check.http.is_empty()),
            (Self::Tcp, is_periodic && !check.tcp.is_empty()),
            (Self::Udp, is_periodic && !check.udp.is_empty()),
            (Self::Grpc, is_periodic && !check.grpc.is_empty()),
            (Self::Docker, is_periodic && has_command && !check.docker_container_id.is_empty()),
            (Self::OsService, is_periodic && !check.os_service.is_empty()),
            (Self::Script, is_periodic && has_command),
            (Self::H2Ping, is_periodic && !check.h2ping.is_empty()),
            (Self::Alias, !check.alias_node.is_empty() || !check.alias_service.is_empty()),
        ];
        kinds.into_iter().find_map(|(kind, is_set)| is_set.then_some(kind))
    }
}

/// Input of a runner.
#[derive(Clone)]
#[non_exhaustive]
pub struct CheckSpec {
    /// ID of the check, repeated in each report.
    pub id: GoStr,
    /// The definition, validated. The caller has decided whether scripts are allowed. If `proxy_http` or `proxy_grpc` is set, it is
    /// requested in place of `http` or `grpc`; the caller clears both unless it exposes the check through a proxy.
    pub definition: CheckType,
    /// The agent's `check_output_max_size`, in bytes. The definition can only lower it.
    pub output_bytes_max: usize,
    /// Token with which an alias check reads another node: the token of the registration or, without one, the agent's default token.
    pub token: GoStr,
    /// Time within which a periodic check runs for the first time, if that is shorter than its interval.
    pub first_run_within: Option<Duration>,
}

impl CheckSpec {
    /// Returns a check with the default output limit and no token.
    pub fn new(id: GoStr, definition: CheckType) -> Self {
        Self { id, definition, output_bytes_max: OUTPUT_BYTES_DEFAULT, token: GoStr::default(), first_run_within: None }
    }

    /// Returns the output limit in effect.
    pub(crate) fn output_limit(&self) -> usize {
        let of_agent = if self.output_bytes_max == 0 { OUTPUT_BYTES_DEFAULT } else { self.output_bytes_max };
        let of_check = usize::try_from(self.definition.output_max_size).ok().filter(|bytes| *bytes > 0);
        of_check.map_or(of_agent, |bytes| bytes.min(of_agent))
    }
}

/// The definition's headers and URL may hold secrets, as the token does.
impl fmt::Debug for CheckSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CheckSpec").field("id", &self.id).finish_non_exhaustive()
    }
}
