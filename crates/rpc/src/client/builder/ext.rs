//! The settings of a client that only `proconsul-mesh` needs.
use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt};
use proconsul_router::{Balance, Split};

use super::ClientBuilder;

/// Additional methods of [`ClientBuilder`] that only `proconsul-mesh` uses.
pub trait ClientBuilderExt {
    /// Like [`discover_splits`](ClientBuilder::discover_splits), but each server may have a DNS name, which the client sends as the TLS
    /// server name (SNI).
    ///
    /// Servers with different names may share one address. For example, all services behind a gateway of `proconsul-mesh` have the
    /// gateway's address.
    #[must_use]
    fn discover_named_splits(
        self,
        lists: impl Stream<Item = Vec<Split<(SocketAddr, Option<Arc<str>>)>>> + Send + 'static,
    ) -> Self;

    /// Sets a function that configures the socket of each gRPC connection, and a function that can shorten the connect timeout for
    /// particular addresses.
    #[must_use]
    fn dial_settings(
        self,
        configure_tcp: fn(&tokio::net::TcpStream) -> io::Result<()>,
        timeout_of: impl Fn(SocketAddr) -> Option<Duration> + Send + Sync + 'static,
    ) -> Self;

    /// Returns true if [`tls`](ClientBuilder::tls) was called.
    #[cfg(feature = "tls")]
    fn has_tls(&self) -> bool;
}

impl ClientBuilderExt for ClientBuilder {
    fn discover_named_splits(
        self,
        lists: impl Stream<Item = Vec<Split<(SocketAddr, Option<Arc<str>>)>>> + Send + 'static,
    ) -> Self {
        Self { lists: Some(lists.boxed()), balance: self.balance.or(Some(Balance::RoundRobin)), ..self }
    }

    fn dial_settings(
        mut self,
        configure_tcp: fn(&tokio::net::TcpStream) -> io::Result<()>,
        timeout_of: impl Fn(SocketAddr) -> Option<Duration> + Send + Sync + 'static,
    ) -> Self {
        self.dialler.configure_tcp = configure_tcp;
        self.dialler.timeout_of = Some(Box::new(timeout_of));
        self
    }

    #[cfg(feature = "tls")]
    fn has_tls(&self) -> bool {
        self.certificates.is_some()
    }
}
