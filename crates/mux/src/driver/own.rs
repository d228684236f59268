//! Protocols of the program that embeds the port, beside the routes of the table.
use crate::{HTTP2_PREFACE, LAST_TYPE_BYTE, Needs, Row, Then, row_of_alpn, verdict::CLIENT_HELLO};

/// The way in which a client chooses a protocol of the embedder. [`Serve::own_protocols`](super::Serve::own_protocols) lists them.
///
/// The port's policy holds for them as for every route: with `verify_incoming`, the type byte is accepted only inside TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OwnProtocol {
    /// The first byte of the connection, or the first byte inside TLS after type byte 3.
    TypeByte(u8),
    /// An ALPN name, which the TLS settings must offer. The client always needs a certificate.
    Alpn(&'static str),
}

/// Stands for all protocols of the embedder in the registry. It is in no table, so nothing follows its `then`.
pub(super) const OWN_ROW: Row =
    Row { byte: None, alpn: None, label: "own", needs: Needs::Nothing, then: Then::Retired };

impl OwnProtocol {
    /// Returns true unless the port needs this byte or name itself. It never passes such a connection to the embedder.
    pub fn is_free(self) -> bool {
        match self {
            Self::TypeByte(byte) => byte > LAST_TYPE_BYTE && byte != CLIENT_HELLO && byte != HTTP2_PREFACE[0],
            Self::Alpn(name) => (1..=usize::from(u8::MAX)).contains(&name.len()) && row_of_alpn(name).is_none(),
        }
    }
}

/// Returns the position of the protocol that these first bytes choose.
pub(super) fn by_first_byte(protocols: &[OwnProtocol], ahead: &[u8]) -> Option<usize> {
    let chosen = OwnProtocol::TypeByte(*ahead.first()?);
    protocols.iter().position(|protocol| *protocol == chosen && protocol.is_free())
}

/// Returns the position of the protocol with this ALPN name.
#[cfg(feature = "tls")]
pub(super) fn by_alpn(protocols: &[OwnProtocol], agreed: &[u8]) -> Option<usize> {
    let is_named = |protocol: &OwnProtocol| matches!(protocol, OwnProtocol::Alpn(name) if name.as_bytes() == agreed);
    protocols.iter().position(|protocol| is_named(protocol) && protocol.is_free())
}
