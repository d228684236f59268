//! Custom protocols that an application serves in addition to Consul's routes.
use super::{Serve, Settings};
use crate::{
    Needs, Route, Row, Then,
    routes::{HTTP2_PREFACE, LAST_TYPE_BYTE, TLS_BYTE, row_of_alpn, row_of_byte},
    verdict::CLIENT_HELLO,
};

/// The type byte or ALPN name with which a client selects one of the application's custom protocols.
///
/// A handler lists its protocols in [`Serve::own_protocols`](super::Serve::own_protocols).
///
/// The port's TLS policy applies to a custom protocol as it does to every route: with `verify_incoming`, the type byte is accepted only
/// inside TLS.
///
/// A custom protocol may reuse the byte or name of any route for which [`Serve::serves`] returns false. On a port without TLS, it may
/// also use the bytes 3 and 22, which otherwise start a TLS handshake. If the byte or name is already in use, the custom protocol is
/// never served, and the port logs an error at startup. These restrictions do not apply to a [`Port`](crate::Port), which has no
/// built-in routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OwnProtocol {
    /// The first byte of the connection, or the first byte inside TLS after type byte 3.
    TypeByte(u8),
    /// An ALPN name, which the TLS settings must offer. The client always needs a certificate.
    Alpn(&'static str),
}

/// The row under which the registry lists the connections of all custom protocols. It is not in the route table, so its `then` is never
/// used.
pub(super) const OWN_ROW: Row =
    Row { byte: None, alpn: None, label: "own", needs: Needs::Nothing, then: Then::Retired };

impl OwnProtocol {
    /// Returns true if neither Consul's route table nor TLS uses this byte or name, so that it is available on any port.
    pub fn is_free(self) -> bool {
        match self {
            Self::TypeByte(byte) => byte > LAST_TYPE_BYTE && byte != CLIENT_HELLO && byte != HTTP2_PREFACE[0],
            Self::Alpn(name) => (1..=usize::from(u8::MAX)).contains(&name.len()) && row_of_alpn(name).is_none(),
        }
    }

    /// Returns true if this byte or name is available, because neither TLS nor a route that `handler` serves needs it under these
    /// settings.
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
