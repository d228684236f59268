//! Errors with their remedies.
use std::fmt;

use proconsul_rpc::BuildError;

/// A service cannot join the mesh, register, or find another. `Debug` prints the same text as `Display`, for a `main` that returns it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A `CONSUL_*` variable, a name or another setting cannot be used.
    #[error("{0}")]
    Setting(String),
    /// The agent cannot be reached, or what responds is no agent.
    #[error(
        "no agent responds at {address}: {cause}; start one, such as `proconsul server --dev`, or name its HTTP API in CONSUL_HTTP_ADDR"
    )]
    #[non_exhaustive]
    NoAgent {
        /// The address of the HTTP API.
        address: String,
        /// The failure of the connection.
        cause: String,
    },
    /// The token is unknown, or lacks a permission.
    #[error("the token may not {action}: {cause}; set CONSUL_HTTP_TOKEN to a token with {rules}")]
    #[non_exhaustive]
    Permission {
        /// What was denied.
        action: String,
        /// The agent's message.
        cause: String,
        /// The ACL rules that would allow it.
        rules: String,
    },
    /// The service mesh is turned off.
    #[error(
        "the service mesh is turned off: set `connect {{ enabled = true }}` on the servers and the agent, or use `Agent::register` and \
         `Agent::client`, which need no mesh"
    )]
    MeshOff,
    /// The agent has responded with another error, such as for an invalid filter or without a leader.
    #[error("the agent cannot {action}: {cause} (HTTP status {status})")]
    #[non_exhaustive]
    Agent {
        /// What has failed.
        action: String,
        /// The HTTP status.
        status: u16,
        /// The agent's message.
        cause: String,
    },
    /// The agent's response cannot be used.
    #[error("the agent's response cannot be used: {0}; check that CONSUL_HTTP_ADDR names the HTTP API of an agent")]
    Response(String),
    /// [`Mesh::connect`](crate::Mesh::connect) or an [`HttpClient`](crate::HttpClient) has reached no instance. Nothing was sent.
    #[error("no instance of {service:?} can be reached: {cause}")]
    #[non_exhaustive]
    Unreachable {
        /// The service that was asked for.
        service: String,
        /// The failure of the last attempt.
        cause: String,
    },
    /// A request of an [`HttpClient`](crate::HttpClient) has failed before its response, as by a lost connection. It may have run.
    #[error("a request to {service:?} has no response, and may have run: {cause}")]
    #[non_exhaustive]
    NoResponse {
        /// The service that was asked for.
        service: String,
        /// The instance's address, and the failure.
        cause: String,
    },
    /// The server or the client cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
