//! The settings of a client that only `proconsul-mesh` needs.
use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt};
use proconsul_router::{Balance, Split};

use super::ClientBuilder;

/// The methods of a [`ClientBuilder`] for `proconsul-mesh`.
pub trait ClientBuilderExt {
    /// As [`discover_splits`](ClientBuilder::discover_splits), with an optional DNS name for each server, which TLS sends as SNI. Servers with
    /// different names may have one address, as the services behind a gateway of `proconsul-mesh` do.
    #[must_use]
    fn discover_named_splits(
        self,
        lists: impl Stream<Item = Vec<Split<(SocketAddr, Option<Arc<str>>)>>> + Send + 'static,
    ) -> Self;

    /// Sets the socket options of gRPC connections, and shorter connect timeouts by address.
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
