//! Recognizes a peer's TLS alert among I/O errors.
//!
//! Under TLS 1.3, a server rejects a client's certificate after the client's side of the handshake is done. So the alert is not an error
//! of the dial, but of the first read.
use std::io;

/// A peer's TLS alert, described with its remedy. It is the payload of an [`io::Error`].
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
