//! Serves one accepted gRPC connection, with a timeout for the HTTP/2 preface, and reports why it closed.
use std::{io::ErrorKind, sync::Arc, time::Duration};

use proconsul_grpc_server::{Connection, ConnectionError, MethodFilter, Surface};
use proconsul_mux::{Reason, driver::Accepted, internal::HTTP2_PREFACE};
use proconsul_types::Stop;

use super::{OpenConnections, Stoppable};

/// Time within which a client of a gRPC port must send the HTTP/2 preface. Consul has used this value since 2.0.3.
pub const GRPC_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

impl Stoppable for Connection {
    fn stop(&self, how: Stop) {
        self.stop(how);
    }
}

/// Serves a gRPC connection until it closes, and returns the reason. The connection is registered in `open` under `id`.
///
/// The client must send the HTTP/2 preface within `preface_timeout`. Zero means no limit.
pub async fn serve_grpc(
    open: &OpenConnections<Connection>,
    surface: &Arc<Surface>,
    filter: impl MethodFilter + 'static,
    id: u64,
    accepted: Accepted,
    preface_timeout: Duration,
) -> Reason {
    let Accepted { io, peer, entry, .. } = accepted;
    let connection = open.register(id, Connection::new(peer, filter));
    let begun = || entry.bytes_in() >= HTTP2_PREFACE.len() as u64;
    // The preface needs its own timeout, because HTTP/2's keepalive starts only after it.
    let no_preface = async {
        tokio::time::sleep(preface_timeout).await;
        if begun() {
            std::future::pending::<()>().await;
        }
    };
    let served = tokio::select! {
        biased;
        served = Arc::clone(&connection).run(Arc::clone(surface), io, &begun) => served,
        () = no_preface, if !preface_timeout.is_zero() => {
            entry.note(format!("no HTTP/2 preface came on the gRPC port within {preface_timeout:?}"));
            return Reason::PrefaceTimeout;
        }
    };
    let error = match served {
        Ok(()) if open.is_stopping() => return Reason::Stopped,
        Ok(()) => return Reason::PeerClosed,
        Err(error) => error,
    };
    let reason = match &error {
        ConnectionError::Stopped => return Reason::Stopped,
        ConnectionError::Io(error) if error.kind() == ErrorKind::UnexpectedEof => return Reason::PeerClosed,
        ConnectionError::Io(_) => Reason::Reset,
        ConnectionError::TooManyPings => Reason::Http2Pings,
        ConnectionError::KeepaliveTimeout => Reason::Http2Keepalive,
        _ => Reason::Http2Violation,
    };
    entry.note(error.to_string());
    reason
}
