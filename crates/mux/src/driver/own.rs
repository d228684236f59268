//! Protocols of the program that embeds the port, beside the routes of the table.
use super::{Serve, Settings};
use crate::{
    Needs, Route, Row, Then,
    routes::{HTTP2_PREFACE, LAST_TYPE_BYTE, TLS_BYTE, row_of_alpn, row_of_byte},
    verdict::CLIENT_HELLO,
};

/// The way in which a client chooses a protocol of the embedder. [`Serve::own_protocols`](super::Serve::own_protocols) lists them.
///
/// The port's policy holds for them as for every route: with `verify_incoming`, the type byte is accepted only inside TLS.
///
/// A protocol may take the byte or name of any route that [`Serve::serves`] declines, and the bytes 3 and 22 on a port
/// without TLS. Otherwise the route or TLS keeps it, and the port logs an error when it starts. A [`Port`](crate::Port)
/// reserves nothing.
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
    /// Returns true if neither a route of the table nor TLS has this byte or name, so that every port can serve it.
    pub fn is_free(self) -> bool {
        match self {
            Self::TypeByte(byte) => byte > LAST_TYPE_BYTE && byte != CLIENT_HELLO && byte != HTTP2_PREFACE[0],
            Self::Alpn(name) => (1..=usize::from(u8::MAX)).contains(&name.len()) && row_of_alpn(name).is_none(),
        }
    }

    /// Returns true if a port with this handler and these settings does not need the byte or name itself.
    pub(super) fn is_available(self, handler: &impl Serve, settings: &Settings) -> bool {
        let row = match self {
            Self::TypeByte(TLS_BYTE | CLIENT_HELLO) => return settings.tls.is_none(),
            Self::TypeByte(byte) if byte == HTTP2_PREFACE[0] => {
                return !(settings.http2_preface && handler.serves(Route::InternalGrpc));
            }
            Self::TypeByte(byte) => row_of_byte(byte),
            Self::Alpn(name) => row_of_alpn(name),
        };
        row.and_then(|row| row.then.route()).is_none_or(|route| !handler.serves(route))
    }
}
