//! Keeps a connection open although its route has no handler, until the peer does something that would need the handler.
use std::time::Duration;

use proconsul_types::internal::metric;
use tokio::{io::AsyncReadExt, time::timeout};

use super::{Entry, Stream};
use crate::{Reason, Row, unserved::Unserved};

/// Keeps open a connection whose protocol has no handler on this server, discarding its input, and returns the reason why it ended.
///
/// It ends when the peer sends something that [`Unserved::receive`] rejects, exceeds the protocol's idle timeout, or disconnects.
///
/// `limit` is the handshake timeout. It applies only to a peer that has asked for TLS from a server without a certificate.
pub(super) async fn hold(row: &'static Row, mut io: Stream, limit: Duration, entry: &Entry) -> Reason {
    metrics::counter!(metric::RPC_ROUTE_UNSERVED.name, "route" => row.label).increment(1);
    tracing::debug!(peer = %entry.peer(), route = row.label, "this route is not served");
    let mut unserved = Unserved::new(row.then);
    let handshake = unserved.is_handshake();
    let wait = async {
        let mut bytes = [0; 64];
        loop {
            let read = io.read(&mut bytes);
            let read = match unserved.patience() {
                Some(patience) => match timeout(patience, read).await {
                    Ok(read) => read,
                    Err(_) => return Reason::Idle,
                },
                None => read.await,
            };
            match read {
                Ok(0) => return Reason::PeerClosed,
                Err(_) => return Reason::Reset,
                Ok(count) if !unserved.receive(&bytes[..count]) => {
                    return if handshake { Reason::NoCertificate } else { Reason::NotServed };
                }
                Ok(_) => {}
            }
        }
    };
    if handshake {
        // No handshake can succeed without a certificate, so close the connection at the handshake timeout at the latest.
        timeout(limit, wait).await.unwrap_or(Reason::TlsTimeout)
    } else {
        wait.await
    }
}
