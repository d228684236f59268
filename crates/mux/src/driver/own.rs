//! Custom protocols that an application serves in addition to Consul's routes.
use super::{Serve, Settings};
use crate::{
    Match, Needs, Posture, Route, Row, Then,
    routes::{HTTP2_PREFACE, TLS_BYTE, row_of_alpn, row_of_byte},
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
    /// An ALPN name, which the TLS settings must offer. A client that selects a protocol by ALPN needs a certificate even if
    /// `verify_incoming` is off.
    Alpn(&'static str),
}

/// A placeholder description under which the connection registry lists all connections of an application's custom protocols, with the label
/// `own`.
///
/// It is never used to dispatch a connection, so the value of `then` does not matter.
pub(super) const OWN_ROW: Row =
    Row { byte: None, alpn: None, label: "own", needs: Needs::Nothing, then: Then::Retired };

impl OwnProtocol {
    /// Returns true if this custom protocol's first byte or ALPN name is valid, and is claimed neither by TLS nor by a built-in protocol
    /// that `handler` serves.
    pub(super) fn is_available(self, handler: &impl Serve, settings: &Settings) -> bool {
        let on =
            Posture { native_tls: settings.tls.is_some(), http2_preface: settings.http2_preface, ..Posture::default() };
        is_unserved(self, on, |route| handler.serves(route))
    }
}

/// Returns true if a custom protocol may be selected by the first byte or ALPN name in `protocol`, because neither TLS nor a built-in
/// protocol for which `serves` returns true uses it.
pub fn is_unserved(protocol: OwnProtocol, on: Posture, serves: impl Fn(Route) -> bool) -> bool {
    let row = match protocol {
        OwnProtocol::TypeByte(TLS_BYTE | CLIENT_HELLO) => return !on.native_tls,
        OwnProtocol::TypeByte(byte) if byte == HTTP2_PREFACE[0] => {
            return !(on.http2_preface && serves(Route::InternalGrpc));
        }
        OwnProtocol::TypeByte(byte) => row_of_byte(byte),
        // ALPN cannot carry this name, because it is empty or too long.
        OwnProtocol::Alpn(name) if !Match::Alpn(name).is_valid() => return false,
        OwnProtocol::Alpn(name) => row_of_alpn(name),
    };
    row.and_then(|row| row.then.route()).is_none_or(|route| !serves(route))
}
