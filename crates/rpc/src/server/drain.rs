//! Drains one connection, while the server goes on serving the others.
use std::{sync::Arc, time::Duration};

use proconsul_types::Stop;
use tokio::sync::Notify;

use crate::{Server, connections::Stoppable};

/// Time after which a drained connection of the user's own protocol is closed. The server cannot tell its calls apart, so it waits as
/// long as Envoy does for a TCP connection of a drained listener.
pub(super) const OWN_PROTOCOL_DRAIN_TIME: Duration = Duration::from_secs(600);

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

impl Server {
    /// Lets the connection with this number take no new call, and closes it when its calls have finished. `proconsul-mesh` does that
    /// to a caller whose certificate has expired.
    #[doc(hidden)]
    pub fn drain_connection(&self, id: u64) {
        let port = &self.port;
        #[cfg(feature = "grpc")]
        if let Some(connection) = port.grpc.open.get(id) {
            return connection.stop(Stop::Drain);
        }
        if let Some(connection) = port.open.get(id) {
            connection.stop(Stop::Drain);
        } else if let Some(signal) = port.drain_signals.get(id) {
            signal.stop(Stop::Drain);
        } else {
            // It has not chosen its protocol yet, so it has no call.
            self.connections().kill(id);
        }
    }
}
