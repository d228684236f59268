//! Drains one connection, while the server goes on serving the others.
use std::{sync::Arc, time::Duration};

use proconsul_connections::Stoppable;
#[cfg(feature = "tls")]
use proconsul_mux::internal::EntryExt as _;
use proconsul_types::Stop;
use tokio::sync::Notify;
#[cfg(feature = "tls")]
use {super::Port, proconsul_mux::driver::Registry};

/// How long a custom-protocol connection stays open after it is asked to drain.
///
/// The server cannot see where calls begin and end in a custom protocol, so it waits for a fixed time. The value is the time that Envoy
/// gives the TCP connections of a drained listener.
pub(super) const OWN_PROTOCOL_DRAIN_TIME: Duration = Duration::from_secs(600);

/// How long a draining net/rpc session still accepts calls, which the client may have sent before it received the `GoAway`.
///
/// After this time, each new call is rejected individually. That is necessary because yamux's `GoAway` prevents only new streams, and not
/// new calls on streams that are already open.
#[cfg(feature = "tls")]
const CROSSING_TIME: Duration = Duration::from_secs(2);

/// Tells the task of an HTTP/1 or custom-protocol connection to drain that connection.
#[derive(Default)]
pub(super) struct DrainSignal(Notify);

impl DrainSignal {
    pub(super) fn new() -> Arc<Self> {
        Arc::default()
    }

    pub(super) async fn asked(&self) {
        self.0.notified().await;
    }
}

impl Stoppable for DrainSignal {
    fn stop(&self, _: Stop) {
        self.0.notify_one();
    }
}

#[cfg(feature = "tls")]
impl Port {
    /// Drains each connection whose client certificate a new handshake would reject, for example because the certificate has expired.
    pub(super) async fn drain_refused_clients(&self, registry: &Registry) {
        let Some(tls) = &self.tls else { return };
        let mut drained = Vec::new();
        for connection in registry.entries().into_iter().filter(|connection| !connection.is_distrusted()) {
            if let Err(error) = tls.recheck(&connection) {
                let cause = proconsul_tls::in_words(&error);
                tracing::info!(caller = %connection.peer(), cause, "draining a connection whose certificate is no longer accepted");
                self.drain_connection(connection.id(), registry);
                drained.push(connection);
            }
            tokio::task::consume_budget().await;
        }
        if !drained.is_empty() {
            tokio::time::sleep(CROSSING_TIME).await;
            drained.iter().for_each(|connection| connection.distrust());
        }
    }

    /// Drains the connection with the ID `id`: it accepts no new calls, and closes when its calls in flight have finished.
    fn drain_connection(&self, id: u64, registry: &Registry) {
        #[cfg(feature = "grpc")]
        if let Some(connection) = self.grpc.open.get(id) {
            return connection.stop(Stop::Drain);
        }
        if let Some(connection) = self.open.get(id) {
            connection.stop(Stop::Drain);
        } else if let Some(signal) = self.drain_signals.get(id) {
            signal.stop(Stop::Drain);
        } else {
            // The connection has not selected a protocol yet, so it has no calls in flight and can be closed at once.
            registry.kill(id);
        }
    }
}
