//! Checks the certificates of resumed sessions, which the handshake does not verify again.
use std::time::SystemTime;

use rustls::{CertificateError, CommonState, Error, HandshakeKind};

use crate::peer::PeerCertificate;

/// Checks that the peer's certificates of a resumed session are still valid at `now`, by their dates. Call it after the
/// handshake. Each resumption gives a new ticket, so without this check a session could be resumed for ever with an expired
/// certificate. It costs nothing after a full handshake. Go checks the same.
///
/// # Errors
/// A certificate of the chain has expired: close the connection. The peer's next full handshake gives it the reason.
pub fn check_resumed(session: &CommonState, now: SystemTime) -> Result<(), Error> {
    if session.handshake_kind() != Some(HandshakeKind::Resumed) {
        return Ok(());
    }
    for certificate in session.peer_certificates().unwrap_or_default() {
        let facts = PeerCertificate::parse(certificate).map_err(|_| CertificateError::BadEncoding)?;
        if !facts.good_at(now) {
            return Err(CertificateError::Expired.into());
        }
    }
    Ok(())
}
