//! Decides on a first byte or an ALPN name.
use crate::{
    ForeignProtocol, Reason, Route, Then, TlsPolicy,
    routes::{HTTP2_PREFACE, LAST_TYPE_BYTE, row_of_alpn, row_of_byte},
};

/// Facts that the listener knows about a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Posture {
    /// The TLS handshake is done.
    pub inside_tls: bool,
    /// The server has a certificate, so a ClientHello as the first bytes can be answered.
    pub native_tls: bool,
    /// Plain connections are refused (`verify_incoming`).
    pub require_tls: bool,
    /// HTTP/2 without a type byte is spoken (`rpc.http2_preface`).
    pub http2_preface: bool,
}

/// Next step for a connection once its first byte or ALPN name is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Pass the connection to this route.
    Serve(Route),
    /// Perform a TLS handshake with this policy, then decide by the next byte.
    StartTls(TlsPolicy),
    /// The byte began a ClientHello: perform the handshake, then decide by the ALPN name.
    NativeTls,
    /// The byte began an HTTP/2 preface, and is part of the HTTP/2 stream.
    Http2,
    /// Close the connection.
    Refuse(Reason),
}

/// Decides by the first byte of a connection, or of the stream inside its TLS.
pub fn by_first_byte(byte: u8, on: Posture) -> Verdict {
    let plain = on.require_tls && !on.inside_tls;
    if byte == HTTP2_PREFACE[0] && on.http2_preface {
        return if plain { Verdict::Refuse(Reason::PlaintextForbidden) } else { Verdict::Http2 };
    }
    let Some(row) = row_of_byte(byte) else {
        let may_be_client_hello = byte > LAST_TYPE_BYTE && on.native_tls && !on.inside_tls;
        return if may_be_client_hello {
            Verdict::NativeTls
        } else if plain {
            Verdict::Refuse(Reason::PlaintextForbidden)
        } else {
            Verdict::Refuse(Reason::UnknownByte)
        };
    };
    match row.then {
        Then::StartTls(_) if on.inside_tls => Verdict::Refuse(Reason::TlsInTls),
        Then::StartTls(policy) => Verdict::StartTls(policy),
        _ if plain => Verdict::Refuse(Reason::PlaintextForbidden),
        Then::Retired => Verdict::Refuse(Reason::Retired),
        Then::Serve(route) => Verdict::Serve(route),
    }
}

/// Decides by the first bytes received so far, at least one; `None` when more are needed. As in Consul, one byte is normally
/// enough. More bytes are awaited in two cases: for an HTTP/2 preface where HTTP/2 is spoken, and to recognize a stray protocol
/// where Consul would wait for a ClientHello, too. Elsewhere, a stray protocol is recognized only if enough of its bytes are
/// there already.
pub fn by_first_bytes(bytes: &[u8], on: Posture) -> Option<Verdict> {
    let byte = *bytes.first()?;
    let by_byte = by_first_byte(byte, Posture { http2_preface: false, ..on });
    let maybe_preface = byte == HTTP2_PREFACE[0] && on.http2_preface;
    if maybe_preface && HTTP2_PREFACE.iter().zip(bytes).all(|(expected, byte)| expected == byte) {
        return (bytes.len() >= HTTP2_PREFACE.len()).then(|| by_first_byte(byte, on));
    }
    match ForeignProtocol::classify(bytes) {
        Some(ForeignProtocol::Tls) if on.inside_tls => Some(Verdict::Refuse(Reason::TlsInTls)),
        // The bytes began like a preface and are none.
        Some(ForeignProtocol::Http2) if on.http2_preface => Some(by_byte),
        Some(ForeignProtocol::Tls) if on.native_tls => Some(Verdict::NativeTls),
        Some(stray) => Some(Verdict::Refuse(Reason::Stray(stray))),
        None if (by_byte == Verdict::NativeTls || maybe_preface)
            && byte != CLIENT_HELLO
            && ForeignProtocol::may_become(bytes) =>
        {
            None
        }
        None => Some(by_byte),
    }
}

/// The first byte of a TLS handshake.
pub(crate) const CLIENT_HELLO: u8 = 0x16;

/// Decides by the protocol name that a TLS handshake agreed on.
pub fn by_alpn(name: &str) -> Verdict {
    match row_of_alpn(name).map(|row| row.then) {
        Some(Then::Serve(route)) => Verdict::Serve(route),
        Some(Then::Retired) => Verdict::Refuse(Reason::Retired),
        Some(Then::StartTls(_)) | None => Verdict::Refuse(Reason::NoAlpn),
    }
}

#[cfg(test)]
mod tests;
