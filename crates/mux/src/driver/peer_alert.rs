//! Recognizes an I/O error that was caused by a TLS alert from the peer.
//!
//! In TLS 1.3, a server rejects a client's certificate after the client has finished its side of the handshake. So the dial succeeds,
//! and the first read fails with the alert.
use std::io;

/// The payload of an [`io::Error`] that reports a TLS alert from the peer. Its text describes the alert and how to fix the cause.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PeerAlert(pub String);

/// Returns true if a connection has failed with its peer's TLS alert.
pub fn is_peer_alert(error: &io::Error) -> bool {
    #[cfg(feature = "tls")]
    if let Some(tokio_rustls::rustls::Error::AlertReceived(_)) = proconsul_tls::internal::tls_error(error) {
        return true;
    }
    error.get_ref().is_some_and(|payload| payload.is::<PeerAlert>())
}
