//! Information about the caller that all calls on one connection share, such as its address and its certificate.
use std::{any::Any, net::SocketAddr, sync::Arc};

use proconsul_mux::{driver::Entry, internal::EntryExt as _};
use proconsul_types::Stop;
use tokio::sync::watch;

use super::guard::ConnectionGuard;
use crate::Context;

/// Describes the connection on which a call has arrived. It holds `None` if the call did not come through a server, as with a `Context`
/// that a test has created.
#[derive(Clone)]
pub(crate) struct Caller(pub(crate) Option<Arc<ConnectionFacts>>);

pub(crate) struct ConnectionFacts {
    /// The connection's entry in the server's registry, or `None` if the connection did not come from a listener.
    entry: Option<Arc<Entry>>,
    stop: watch::Receiver<Stop>,
    guard: Option<Arc<ConnectionGuard>>,
    /// The peer's address or Unix credentials, if the registry entry does not provide them. Boxed to keep idle connections small, because
    /// most connections have none.
    origin: Option<Box<PeerOrigin>>,
}

/// Information about a peer that the server's table of accepted connections lacks: the address of a connection that did not come from a
/// listener, and the credentials of a Unix socket's peer.
pub(super) struct PeerOrigin {
    pub(super) address: Option<SocketAddr>,
    pub(super) unix_peer: Option<UnixPeer>,
}

/// The process that has connected a Unix socket, as the kernel reports it.
#[derive(Clone, Copy)]
pub(super) struct UnixPeer {
    user_id: u32,
    process_id: Option<u32>,
}

impl UnixPeer {
    /// Returns the peer of `io`, if that is tokio's `UnixStream`.
    #[cfg(unix)]
    pub(super) fn of(io: &dyn Any) -> Option<Self> {
        let credentials = io.downcast_ref::<tokio::net::UnixStream>()?.peer_cred().ok()?;
        // The kernel reports the process ID 0 for a process in another PID namespace.
        let process_id = credentials.pid().and_then(|id| id.try_into().ok()).filter(|id| *id != 0);
        Some(Self { user_id: credentials.uid(), process_id })
    }

    #[cfg(not(unix))]
    pub(super) fn of(_: &dyn Any) -> Option<Self> {
        None
    }
}

impl Caller {
    pub(super) fn new(
        entry: Option<Arc<Entry>>,
        stop: watch::Receiver<Stop>,
        guard: Option<Arc<ConnectionGuard>>,
        origin: Option<PeerOrigin>,
    ) -> Self {
        Self(Some(Arc::new(ConnectionFacts { entry, stop, guard, origin: origin.map(Box::new) })))
    }

    pub(super) fn guard(&self) -> Option<&Arc<ConnectionGuard>> {
        self.0.as_ref()?.guard.as_ref()
    }

    /// Fails if the connection is being drained because its client certificate has become invalid, so that new calls are rejected.
    pub(super) fn check_trusted(&self) -> Result<(), &'static str> {
        let text = "the certificate of this connection is no longer accepted: connect again with a valid one";
        if self.entry().is_some_and(Entry::is_distrusted) { Err(text) } else { Ok(()) }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        let known = self.entry().map(Entry::peer).or_else(|| self.origin()?.address);
        known.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 0)))
    }

    #[cfg(feature = "tls")]
    pub(crate) fn certificate(&self) -> Option<&proconsul_tls::PeerCertificate> {
        self.entry()?.tls()?.certificate.as_ref()
    }

    #[cfg(feature = "grpc")]
    pub(super) fn is_tls(&self) -> bool {
        self.entry().is_some_and(|entry| entry.tls().is_some())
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

    fn origin(&self) -> Option<&PeerOrigin> {
        self.0.as_ref()?.origin.as_deref()
    }

    fn entry(&self) -> Option<&Entry> {
        self.0.as_ref()?.entry.as_deref()
    }
}

impl Context {
    /// Returns the effective user ID that the caller had when it connected, or `None` unless the connection is a Unix socket. The ID comes
    /// from the kernel, so the caller cannot forge it.
    ///
    /// ```
    /// fn is_root(context: &proconsul_rpc::Context) -> bool {
    ///     context.peer_user_id() == Some(0)
    /// }
    /// ```
    pub fn peer_user_id(&self) -> Option<u32> {
        Some(self.caller.origin()?.unix_peer?.user_id)
    }

    /// Returns the caller's process ID, if the connection is a Unix socket and the operating system reports the ID. Process IDs are reused,
    /// so authorize callers by [`peer_user_id`](Self::peer_user_id) instead.
    pub fn peer_process_id(&self) -> Option<u32> {
        self.caller.origin()?.unix_peer?.process_id
    }

    /// Returns true once the server has begun to [stop](crate::Server::stop).
    pub fn is_stopping(&self) -> bool {
        self.caller.0.as_ref().is_some_and(|facts| *facts.stop.borrow() != Stop::No)
    }

    /// Waits until the server begins to [stop](crate::Server::stop).
    ///
    /// Use it to end an endless stream, which would otherwise take the whole grace period. End the stream with an error, as
    /// [`Streaming::until_stop`](crate::Streaming::until_stop) does, so that the client does not mistake it for a complete stream.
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
