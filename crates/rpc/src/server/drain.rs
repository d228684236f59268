//! Drains one connection, while the server goes on serving the others.
use std::{sync::Arc, time::Duration};

use proconsul_connections::Stoppable;
#[cfg(feature = "tls")]
use proconsul_mux::internal::EntryExt as _;
use proconsul_types::Stop;
use tokio::sync::Notify;
#[cfg(feature = "tls")]
use {super::Port, proconsul_mux::driver::Registry};

/// Time after which a drained connection of the user's own protocol is closed. The server cannot tell its calls apart, so it waits as
/// long as Envoy does for a TCP connection of a drained listener.
pub(super) const OWN_PROTOCOL_DRAIN_TIME: Duration = Duration::from_secs(600);

/// Time in which calls that have crossed the `GoAway` of a drained net/rpc session are still served. yamux's `GoAway` stops only new
/// streams, so later calls on the streams that are open have to be refused one by one.
#[cfg(feature = "tls")]
const CROSSING_TIME: Duration = Duration::from_secs(2);

/// The handle of a connection with HTTP/1, or with the user's own protocol.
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
    /// Drains the connections whose clients a new handshake would refuse.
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

    /// Lets the connection with this number take no new call, and closes it when its calls have finished.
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
            // It has not chosen its protocol yet, so it has no call.
            registry.kill(id);
        }
    }
}
