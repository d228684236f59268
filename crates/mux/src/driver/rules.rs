//! The trait with which each kind of listener customizes the shared accept loop.
//!
//! [`Port`](crate::Port) and `proconsul-rpc` each implement it. [`ConsulRules`](super::consul_rules::ConsulRules) implements it for
//! Consul's server port and gRPC ports.
use std::{future::ready, sync::Arc};

use tokio::task::JoinHandle;
#[cfg(feature = "tls")]
use {proconsul_tls::Incoming, tokio_rustls::rustls::ServerConfig};

use super::{Accepted, Entry, ServingOwn, Settings, Stream, admission::Admit, detect::Choice};
use crate::{Posture, Reason, Route};

/// Defines how one listener admits connections, detects their protocols, configures TLS for them, and serves them.
pub trait PortRules: Send + Sync + 'static {
    /// Returns the listener's limits, and its route if it has only one.
    fn settings(&self) -> &Settings;

    /// Returns the admission control, which decides whether there is room for a new connection.
    fn admission(&self) -> &impl Admit;

    /// Spawns the task of a client's connection.
    fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(connection)
    }

    /// Returns the current settings that determine how a new connection's first bytes are interpreted, such as whether TLS is required.
    fn posture(&self) -> Posture;

    /// Selects a protocol from the bytes received so far, in plaintext or inside TLS. Returns `None` if more bytes are needed.
    fn by_first_bytes(&self, ahead: &[u8], on: Posture) -> Option<Choice>;

    /// Selects a protocol for a client that has completed the TLS handshake but has sent nothing by the deadline. `None` closes the
    /// connection.
    fn by_silence(&self) -> Option<Choice> {
        None
    }

    /// Selects a protocol from the negotiated ALPN name, for a client that started directly with a ClientHello. With `None`, the first
    /// bytes inside TLS select the protocol.
    fn by_alpn(&self, agreed: Option<&str>) -> Option<Choice>;

    /// Returns the rustls configuration for this kind of handshake, or `None` if the listener has no certificate for it.
    ///
    /// The default implementation exists because Cargo unifies features. A crate that is built without TLS must still compile when
    /// another crate enables this crate's feature `tls`.
    #[cfg(feature = "tls")]
    fn tls_config(&self, _how: Incoming) -> Option<Arc<ServerConfig>> {
        None
    }

    /// Returns which client-certificate policy applies to a handshake of the kind `how`.
    ///
    /// By default, a handshake that selects its route by ALPN has the same policy as one that follows a type byte. Only Consul's server
    /// port is stricter for ALPN, where it always requires a client certificate.
    #[cfg(feature = "tls")]
    fn client_policy(&self, how: Incoming) -> Incoming {
        if how == Incoming::Alpn { Incoming::TypeByte } else { how }
    }

    /// Returns true if this Consul route has a handler, like [`Serve::serves`](super::Serve::serves). The default suits a listener that
    /// serves none of Consul's routes.
    fn serves(&self, _: Route) -> bool {
        false
    }

    /// Serves a connection on one of Consul's routes until it ends, like [`Serve::serve`](super::Serve::serve).
    fn serve(&self, _: Accepted) -> impl Future<Output = Reason> + Send {
        ready(Reason::NotServed)
    }

    /// Serves a connection of one of the listener's custom protocols. `index` identifies the protocol, and comes from the [`Choice`]
    /// that detection returned.
    fn serve_own(&self, index: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_>;
}
