//! What all calls of one connection share.
use std::{net::SocketAddr, sync::Arc};

use proconsul_mux::driver::Entry;
use proconsul_types::Stop;
use tokio::sync::watch;

use super::guard::ConnectionGuard;
use crate::Context;

/// The connection of a call. `None`: the call has come through no server.
#[derive(Clone)]
pub(crate) struct Caller(pub(crate) Option<Arc<ConnectionFacts>>);

pub(crate) struct ConnectionFacts {
    /// A connection in memory has no entry in the port's registry.
    entry: Option<Arc<Entry>>,
    stop: watch::Receiver<Stop>,
    guard: Option<Arc<ConnectionGuard>>,
}

impl Caller {
    pub(super) fn new(
        entry: Option<Arc<Entry>>,
        stop: watch::Receiver<Stop>,
        guard: Option<Arc<ConnectionGuard>>,
    ) -> Self {
        Self(Some(Arc::new(ConnectionFacts { entry, stop, guard })))
    }

    pub(super) fn guard(&self) -> Option<&Arc<ConnectionGuard>> {
        self.0.as_ref()?.guard.as_ref()
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.entry().map_or(SocketAddr::from(([127, 0, 0, 1], 0)), Entry::peer)
    }

    #[cfg(feature = "tls")]
    pub(crate) fn certificate(&self) -> Option<&proconsul_tls::PeerCertificate> {
        self.entry()?.tls()?.certificate.as_ref()
    }

    pub(super) fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let stop = self.0.as_ref().map(|facts| facts.stop.clone());
        async move {
            match stop {
                Some(mut stop) => drop(stop.wait_for(|stop| *stop != Stop::No).await),
                None => std::future::pending().await,
            }
        }
    }

    fn entry(&self) -> Option<&Entry> {
        self.0.as_ref()?.entry.as_deref()
    }
}

impl Context {
    /// Returns true once the server has begun to [stop](crate::Server::stop).
    pub fn is_stopping(&self) -> bool {
        self.caller.0.as_ref().is_some_and(|facts| *facts.stop.borrow() != Stop::No)
    }

    /// Returns a future that is ready when the server begins to [stop](crate::Server::stop). A stream without an end of its own should end
    /// then, or the stop takes its whole grace period. End it with an error, as [`Streaming::until_stop`](crate::Streaming::until_stop) does,
    /// because a client takes every other end for a complete stream.
    ///
    /// ```
    /// async fn next_event(context: &proconsul_rpc::Context, event: impl Future<Output = u8>) -> proconsul_rpc::Result<u8> {
    ///     tokio::select! {
    ///         event = event => Ok(event),
    ///         () = context.stopping() => Err("the server stops".into()),
    ///     }
    /// }
    /// ```
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.caller.stopping()
    }
}
