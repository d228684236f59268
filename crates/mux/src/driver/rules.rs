//! The rules that a listener gives to the accept loop. [`Port`](crate::Port) and `proconsul-rpc` have their own, and
//! [`ConsulRules`](super::consul_rules::ConsulRules) apply to the server port and the gRPC ports.
use std::{future::ready, sync::Arc};

use tokio::task::JoinHandle;
#[cfg(feature = "tls")]
use {proconsul_tls::Incoming, tokio_rustls::rustls::ServerConfig};

use super::{Accepted, Entry, ServingOwn, Settings, Stream, admission::Admit, detect::Choice};
use crate::{Posture, Reason, Route};

/// Admits the connections of one listener, detects their protocols, supplies their TLS, and serves them.
pub trait PortRules: Send + Sync + 'static {
    /// Returns the listener's limits, and its route if it has only one.
    fn settings(&self) -> &Settings;

    /// Returns what decides whether there is room for a connection.
    fn admission(&self) -> &impl Admit;

    /// Spawns the task of a client's connection.
    fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(connection)
    }

    /// Returns the facts that hold for every connection before its first byte, with the current certificates.
    fn posture(&self) -> Posture;

    /// Decides by the bytes that have arrived, in clear or inside TLS; `None` when more are needed.
    fn by_first_bytes(&self, ahead: &[u8], on: Posture) -> Option<Choice>;

    /// Decides for a client that has stayed silent inside TLS until its deadline; `None` closes the connection.
    fn by_silence(&self) -> Option<Choice> {
        None
    }

    /// Decides by the ALPN name of a handshake without a type byte; `None` leaves it to the first bytes inside TLS.
    fn by_alpn(&self, agreed: Option<&str>) -> Option<Choice>;

    /// Returns the configuration for a handshake, if the listener has a certificate for it. The default serves a
    /// crate that is built without TLS, beside another crate that turns on this crate's feature.
    #[cfg(feature = "tls")]
    fn tls_config(&self, _how: Incoming) -> Option<Arc<ServerConfig>> {
        None
    }

    /// Returns the kind of handshake whose policy for clients applies to `how`. Only Consul's server port has a stricter policy for
    /// ALPN than for the type byte.
    #[cfg(feature = "tls")]
    fn client_policy(&self, how: Incoming) -> Incoming {
        if how == Incoming::Alpn { Incoming::TypeByte } else { how }
    }

    /// As [`Serve::serves`](super::Serve::serves). The default is for a listener without Consul's table.
    fn serves(&self, _: Route) -> bool {
        false
    }

    /// As [`Serve::serve`](super::Serve::serve).
    fn serve(&self, _: Accepted) -> impl Future<Output = Reason> + Send {
        ready(Reason::NotServed)
    }

    /// Serves the listener's own protocol at this position, which a [`Choice`] has named.
    fn serve_own(&self, index: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_>;
}
