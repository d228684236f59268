//! Errors of a server's start.
use std::{io, net::SocketAddr};

use proconsul_admin::BindError;
use proconsul_gossip::PoolError;
use proconsul_grpc::ReflectionError;
use proconsul_tls::{LoadError, create::CreateError};

/// Error of a server's start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The server port cannot be bound.
    #[error("failed to listen on {address} (ports.server, bind_addr)")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// Cause.
        source: io::Error,
    },
    /// A gRPC port cannot be bound.
    #[error("failed to listen on {address} ({key}, client_addr)")]
    BindGrpc {
        /// Key of the port in the configuration.
        key: &'static str,
        /// The address.
        address: SocketAddr,
        /// Cause.
        source: io::Error,
    },
    /// A unix socket for gRPC cannot be bound.
    #[error("a socket for gRPC cannot be bound ({key}, addresses)")]
    BindGrpcSocket {
        /// Key of the port in the configuration.
        key: &'static str,
        /// Cause, with the address or path.
        source: BindError,
    },
    /// The descriptors for gRPC reflection cannot be read.
    #[error("the descriptors of the gRPC services cannot be read: this binary is damaged")]
    Reflection {
        /// Cause.
        source: ReflectionError,
    },
    /// Certificates cannot be loaded, or the `tls` stanza contradicts itself.
    #[error("TLS cannot be set up")]
    Tls {
        /// Cause, with the file.
        source: LoadError,
    },
    /// No certificate can be made for a server with this name.
    #[error("no certificate can be made for the server port (node_name, datacenter, domain)")]
    Certificate {
        /// Cause.
        source: CreateError,
    },
    /// A gossip pool cannot be started.
    #[error("gossip cannot be started ({key})")]
    Gossip {
        /// Key of the pool's port in the configuration.
        key: &'static str,
        /// Cause.
        source: PoolError,
    },
    /// The gossip keys cannot be read or written.
    #[error("the gossip keys cannot be loaded (encrypt, data_dir)")]
    Keyring {
        /// Cause, with the file.
        source: io::Error,
    },
    /// The data directory cannot be opened.
    #[error("the server's data cannot be opened (data_dir)")]
    Raft {
        /// Cause, with the file and the remedy.
        source: proconsul_raft::StartError,
    },
    /// A server with a data directory has no gossip in its datacenter.
    #[error("a server with a data directory finds the others by gossip: set ports.serf_lan to a free port")]
    NoGossip,
    /// A server with a data directory was to start from a snapshot file.
    #[error(
        "a server with a data directory starts from that: restore the file with `proconsul snapshot restore` once it runs"
    )]
    RestoreInCluster,
    /// An admin listener cannot be bound.
    #[error("an admin listener cannot be bound")]
    Admin {
        /// Cause, with the address or path.
        source: BindError,
    },
    /// Auto-config is enabled, and cannot authorize agents.
    #[error("auto_config.authorization.static is invalid")]
    AutoConfig {
        /// Cause.
        source: proconsul_services::auto_config::InvalidSettings,
    },
    /// A client agent cannot read or write the file `node-id`.
    #[error("the node's ID cannot be loaded (data_dir)")]
    NodeId {
        /// Cause, with the file.
        source: io::Error,
    },
    /// A client agent was to start on the data directory of a server.
    #[error("{} is the data directory of a server: add -server, or give the client agent another data_dir", path.display())]
    ServerDataDir {
        /// The directory.
        path: std::path::PathBuf,
    },
}

impl From<LoadError> for StartError {
    fn from(source: LoadError) -> Self {
        Self::Tls { source }
    }
}
