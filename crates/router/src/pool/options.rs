//! Settings of a pool.
use std::time::Duration;

/// Time without calls after which a server closes its session with another one. Consul's servers have the same.
pub const SERVER_IDLE_MAX: Duration = Duration::from_secs(120);

/// Time without calls after which a client agent closes its session with a server. Consul's agents have the same.
pub const CLIENT_IDLE_MAX: Duration = Duration::from_secs(127);

/// Number of idle streams that a client agent keeps for the next calls. Consul's agents keep as many.
pub const CLIENT_IDLE_STREAMS_MAX: usize = 32;

/// Time limit for making a connection. [`TcpConnect`](crate::TcpConnect) has a shorter one, whose error says more.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Longest wait for a connection in the making, of a call that can have another attempt. The dial goes on for later calls.
pub const DIAL_PATIENCE: Duration = Duration::from_millis(900);

/// Number of calls to one datacenter that are in progress at once. One more is refused.
pub const DATACENTER_CALLS_MAX: usize = 65_536;

/// Number of connections for calls to one datacenter, including those that only finish their last calls. One more takes the place of an idle
/// session, or is refused.
pub const DATACENTER_CONNECTIONS_MAX: usize = 128;

/// Number of connections to one datacenter that [`Router::open`](crate::Router::open) has handed out. One more is refused. They do
/// not count towards [`DATACENTER_CONNECTIONS_MAX`], so calls always have room for a session.
pub const DATACENTER_OPENED_MAX: usize = 128;

/// Time between two looks for idle sessions.
pub(crate) const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// Settings of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolOptions {
    /// Time without calls after which a session is closed: [`SERVER_IDLE_MAX`] or [`CLIENT_IDLE_MAX`].
    pub idle_max: Duration,
    /// See [`CONNECT_TIMEOUT`].
    pub connect_timeout: Duration,
    /// See [`DIAL_PATIENCE`].
    pub dial_patience: Duration,
    /// See [`DATACENTER_CALLS_MAX`].
    pub calls_max: usize,
    /// See [`DATACENTER_CONNECTIONS_MAX`].
    pub connections_max: usize,
    /// See [`DATACENTER_OPENED_MAX`].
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
