//! The timeouts and limits of the connection pool, with their defaults.
use std::time::Duration;

/// Idle time after which a server closes its session with another server. Consul's servers use the same value.
pub const SERVER_IDLE_MAX: Duration = Duration::from_secs(120);

/// Idle time after which a client agent closes its session with a server. Consul's agents use the same value.
pub const CLIENT_IDLE_MAX: Duration = Duration::from_secs(127);

/// Number of idle streams that a client agent keeps for the next calls. Consul's agents keep as many.
pub const CLIENT_IDLE_STREAMS_MAX: usize = 32;

/// The pool's timeout for making a connection. [`TcpConnect`](crate::TcpConnect) applies a shorter timeout itself, with a more detailed
/// error.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Default time for which a call that can be retried waits for a dial in progress. The dial then continues for later calls.
pub const DIAL_PATIENCE: Duration = Duration::from_millis(900);

/// Maximum number of concurrent calls to one datacenter. Further calls are rejected.
pub const DATACENTER_CALLS_MAX: usize = 65_536;

/// Maximum number of connections for calls to one datacenter, including connections that are draining. At the limit, a new connection
/// evicts an idle session, or else is rejected.
pub const DATACENTER_CONNECTIONS_MAX: usize = 128;

/// Maximum number of dedicated connections to one datacenter from [`Router::open`](crate::Router::open), such as for snapshots. Further
/// connections are rejected.
///
/// They do not count towards [`DATACENTER_CONNECTIONS_MAX`], so they never keep calls from getting a session.
pub const DATACENTER_OPENED_MAX: usize = 128;

/// Time between two scans for idle sessions.
pub(crate) const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// Settings of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolOptions {
    /// Time without calls after which a session is closed: [`SERVER_IDLE_MAX`] or [`CLIENT_IDLE_MAX`].
    pub idle_max: Duration,
    /// The timeout for making a connection. The default is [`CONNECT_TIMEOUT`].
    pub connect_timeout: Duration,
    /// How long a call that can be retried waits for a dial in progress. The default is [`DIAL_PATIENCE`].
    pub dial_patience: Duration,
    /// Maximum number of concurrent calls to one datacenter. The default is [`DATACENTER_CALLS_MAX`].
    pub calls_max: usize,
    /// Maximum number of connections for calls to one datacenter. The default is [`DATACENTER_CONNECTIONS_MAX`].
    pub connections_max: usize,
    /// Maximum number of raw connections to one datacenter, as for snapshots. The default is [`DATACENTER_OPENED_MAX`].
    pub opened_max: usize,
}

impl Default for PoolOptions {
    fn default() -> Self {
        Self {
            idle_max: SERVER_IDLE_MAX,
            connect_timeout: CONNECT_TIMEOUT,
            dial_patience: DIAL_PATIENCE,
            calls_max: DATACENTER_CALLS_MAX,
            connections_max: DATACENTER_CONNECTIONS_MAX,
            opened_max: DATACENTER_OPENED_MAX,
        }
    }
}
