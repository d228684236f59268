//! The builder's methods for custom protocols, and the checks of their type bytes and ALPN names.
use std::io;

use futures_util::FutureExt;
use proconsul_mux::internal::is_unserved;

use super::ServerBuilder;
use crate::{
    BuildError, OwnConnection, OwnProtocol,
    server::port::{CustomProtocol, posture, serves},
};

impl ServerBuilder {
    /// Serves a custom protocol on the main listener. A client selects it by an ALPN name, or by a *type byte*, the first byte of its
    /// connection.
    ///
    /// `handler` is called for each such connection. The server's TLS settings and connection limits apply, but its layers do not.
    ///
    /// The protocol can have any byte or name that the server does not use itself. net/rpc uses the bytes 0 and 4, the feature `grpc` uses
    /// 8 and 80, and TLS uses 3 and 22. Every client that may call the server may also speak the protocol, so serve a protocol between
    /// servers with `peer_protocol` instead.
    ///
    /// ```
    /// use proconsul_rpc::{OwnProtocol, Server};
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let builder = Server::builder().protocol(OwnProtocol::TypeByte(42), async |mut connection| connection.write_all(b"hello").await);
    /// ```
    pub fn protocol<F>(
        mut self,
        protocol: OwnProtocol,
        handler: impl Fn(OwnConnection) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        self.protocols.push(CustomProtocol {
            protocol,
            handler: Box::new(move |connection| handler(connection).boxed()),
            #[cfg(feature = "tls")]
            is_for_peers: false,
        });
        self
    }

    /// Like [`protocol`](Self::protocol), but admits only the other servers of this service. Use it for Raft, which trusts its peers.
    /// Requires the feature `tls`.
    ///
    /// A connection is admitted if its client certificate has the name that only servers have. That is the
    /// [`domain_name`](crate::Certificates::domain_name) of this server's certificates, which is `server.dc1.consul` by default. Any
    /// other connection is closed and logged, and `handler` never sees it. [`OwnDialler`](crate::OwnDialler) opens such connections.
    ///
    /// ```
    /// use proconsul_rpc::{Certificates, OwnProtocol, Server};
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let certificates = Certificates::from_files("ca.pem", "queue.pem", "queue.key").domain_name("queue.internal");
    /// let builder = Server::builder()
    ///     .tls(certificates)
    ///     .peer_protocol(OwnProtocol::TypeByte(1), async |mut connection| connection.write_all(b"a secret").await);
    /// ```
    #[cfg(feature = "tls")]
    pub fn peer_protocol<F>(
        self,
        protocol: OwnProtocol,
        handler: impl Fn(OwnConnection) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let mut builder = self.protocol(protocol, handler);
        if let Some(added) = builder.protocols.last_mut() {
            added.is_for_peers = true;
        }
        builder
    }
}

/// Checks that a client can select each custom protocol.
pub(super) fn check(protocols: &[CustomProtocol], allows_alpn: bool, has_tls: bool) -> Result<(), BuildError> {
    for (position, &CustomProtocol { protocol, .. }) in protocols.iter().enumerate() {
        let is_duplicate = protocols[..position].iter().any(|earlier| earlier.protocol == protocol);
        match protocol {
            _ if !is_unserved(protocol, posture(has_tls), serves) => {
                return Err(BuildError::ReservedProtocol(protocol));
            }
            _ if is_duplicate => return Err(BuildError::DuplicateProtocol(protocol)),
            OwnProtocol::Alpn(name) if !allows_alpn => return Err(BuildError::AlpnWithoutTls(name)),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the ALPN names that the main listener accepts, in its order of preference.
#[cfg(feature = "tls")]
pub(super) fn alpn_names(protocols: &[CustomProtocol]) -> Vec<&'static str> {
    let custom = protocols.iter().filter_map(|custom| match custom.protocol {
        OwnProtocol::Alpn(name) if is_unserved(custom.protocol, posture(true), serves) => Some(name),
        _ => None,
    });
    proconsul_mux::alpn_names(true).chain(custom).chain(["http/1.1"]).collect()
}
