//! The crate's errors, which say what failed and how to fix it.
use std::fmt;

use proconsul_rpc::BuildError;

/// An error from joining the mesh, registering a server, or finding or reaching another service.
///
/// `Debug` prints the same message as `Display`, so the error is readable when `main` returns it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A `CONSUL_*` variable, a name or another setting is invalid.
    #[error("{0}")]
    Setting(String),
    /// The agent is unreachable, or something other than an agent listens at its address.
    #[error("no agent responds at {address}: {cause}; {}", remedy_without_agent(cause))]
    #[non_exhaustive]
    NoAgent {
        /// The address at which the agent's HTTP API was expected.
        address: String,
        /// Why the connection has failed.
        cause: String,
    },
    /// The ACL token is unknown, or lacks a permission.
    #[error("the token may not {action}: {cause}; set CONSUL_HTTP_TOKEN to a token with {rules}")]
    #[non_exhaustive]
    Permission {
        /// The operation that was denied.
        action: String,
        /// The agent's message.
        cause: String,
        /// The ACL rules that would allow the operation.
        rules: String,
    },
    /// The service mesh is disabled in the cluster's configuration.
    #[error(
        "the service mesh is turned off: set `connect {{ enabled = true }}` on the servers and the agent, or use `Agent::register` and \
         `Agent::client`, which need no mesh"
    )]
    MeshOff,
    /// The agent has returned any other error, for example because a filter is invalid or the cluster has no leader.
    #[error("the agent cannot {action}: {cause} (HTTP status {status})")]
    #[non_exhaustive]
    Agent {
        /// The operation that failed.
        action: String,
        /// The HTTP status.
        status: u16,
        /// The agent's message.
        cause: String,
    },
    /// The agent's response is malformed or incomplete.
    #[error("the agent's response cannot be used: {0}; check that CONSUL_HTTP_ADDR names the HTTP API of an agent")]
    Response(String),
    /// [`Mesh::connect`](crate::Mesh::connect) or an [`HttpClient`](crate::HttpClient) could not reach any instance. No instance has
    /// processed a request, so it is safe to try again.
    #[error("no instance of {service:?} can be reached: {cause}")]
    #[non_exhaustive]
    Unreachable {
        /// The name of the called service.
        service: String,
        /// The failure of the last attempt.
        cause: String,
    },
    /// An [`HttpClient`](crate::HttpClient) has sent a request but got no response, for example because the connection was lost. The
    /// instance may have processed the request.
    #[error("a request to {service:?} has no response, and may have run: {cause}")]
    #[non_exhaustive]
    NoResponse {
        /// The name of the called service.
        service: String,
        /// The instance's address, and the failure.
        cause: String,
        /// True if the request failed because of a timeout, either the client's or one from the service's config entries.
        is_timeout: bool,
    },
    /// The server or the client cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
}

impl Error {
    /// Returns the error for a client or server builder on which the user has set TLS, although the mesh supplies its own certificates.
    pub(crate) fn own_certificates(method_of_agent: &str) -> Self {
        Self::Setting(format!(
            "the mesh has its own certificates: remove `tls` from the builder, or use `Agent::{method_of_agent}`, which keeps yours"
        ))
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn remedy_without_agent(cause: &str) -> &'static str {
    if cause.contains(crate::agent::CONNECTION_LIMIT) {
        "if an agent runs there, raise that setting"
    } else {
        "start one, such as `proconsul server --dev`, or name its HTTP API in CONSUL_HTTP_ADDR"
    }
}
