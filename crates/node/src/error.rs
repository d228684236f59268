//! Errors of a node's start and of a reload.
use std::{error::Error, io, path::PathBuf};

use proconsul_agent::LoadError;
use proconsul_http::ListenError;

/// Reason why a node does not start. No part of the node runs then.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// `data_dir` cannot be created, read or written.
    #[error(transparent)]
    DataDir(io::Error),
    /// The file of `auto_config` cannot be read or written.
    #[error(transparent)]
    AutoConfig(io::Error),
    /// The configuration is invalid together with what `auto_config` has received.
    #[error("the configuration from auto_config cannot be used")]
    ReceivedConfig(#[source] Box<proconsul_config::ConfigError>),
    /// The configuration of [`Node::start_for_test`](crate::Node::start_for_test) is invalid.
    #[error(transparent)]
    TestConfig(Box<proconsul_config::ConfigError>),
    /// The server does not start, or a part that a client agent shares with it: gossip, TLS, a gRPC port or an admin listener.
    #[error(transparent)]
    Server(#[from] proconsul_server::StartError),
    /// A listener of the HTTP API that the configuration asks for cannot be opened.
    #[error(transparent)]
    Http(#[from] ListenError),
    /// A DNS port that the configuration asks for cannot be opened.
    #[error(transparent)]
    Dns(io::Error),
    /// `unix_sockets` cannot be applied to a socket of gRPC.
    #[error("cannot apply unix_sockets to {}", path.display())]
    SocketPermissions {
        /// Path of the socket.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The node's saved services and checks cannot be read.
    #[error("cannot load the node's services and checks")]
    Agent(#[from] LoadError),
    /// A thread of the audit log cannot be started.
    #[error("the audit log cannot start")]
    Audit(#[source] io::Error),
}

/// Parts of a node that rejected their new settings and keep their previous ones. The other parts have the new settings.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.failures.join("; "))]
pub struct ReloadError {
    pub(crate) failures: Vec<String>,
}

/// Formats an error with its causes.
pub(crate) fn text(error: impl Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
