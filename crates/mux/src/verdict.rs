//! Decides what to do with a new connection, given its first bytes or the ALPN name that its TLS handshake negotiated.
use crate::{
    ForeignProtocol, Reason, Route, Then, TlsPolicy,
    routes::{HTTP2_PREFACE, LAST_TYPE_BYTE, row_of_alpn, row_of_byte},
};

/// The listener's settings and the connection's TLS state, which determine how the connection's first bytes are interpreted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Posture {
    /// The TLS handshake is complete, so the bytes being examined are decrypted ones.
    pub inside_tls: bool,
    /// The server is able to accept a TLS ClientHello in place of the byte that selects a protocol. That takes a certificate and, on
    /// Consul's server port, a CA.
    pub native_tls: bool,
    /// Plaintext connections are rejected (`verify_incoming`).
    pub require_tls: bool,
    /// A client may start directly with the HTTP/2 preface, without first sending the byte with which Consul clients select a protocol
    /// (`rpc.http2_preface`).
    pub http2_preface: bool,
}

/// Next step for a connection once its first byte or ALPN name is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Pass the connection to this route.
    Serve(Route),
    /// Perform a TLS handshake with this policy. With [`TlsPolicy::Verify`], the first byte inside TLS then selects the route.
    StartTls(TlsPolicy),
    /// The byte may be the start of a ClientHello. Perform the TLS handshake, and then select the route by the negotiated ALPN name.
    NativeTls,
    /// The byte is the start of the HTTP/2 preface. Unlike a type byte, it must be passed to the handler.
    Http2,
    /// Close the connection.
    Refuse(Reason),
}

/// Returns what to do with a connection, given its first byte or, after a TLS handshake, its first decrypted byte.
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

/// Returns what to do with a connection, given the bytes received so far, or `None` if more bytes are needed.
///
/// As in Consul, one byte is normally enough. This function waits for more in two cases. If the port accepts HTTP/2 without a type
/// byte, it waits for the whole preface. If Consul would treat the first byte as the start of a ClientHello and keep reading, it waits
/// long enough to recognize a foreign protocol such as HTTP/1. In other cases, a foreign protocol is recognized only if enough of its
/// bytes have already arrived.
pub fn by_first_bytes(bytes: &[u8], on: Posture) -> Option<Verdict> {
    let byte = *bytes.first()?;
    let by_byte = by_first_byte(byte, Posture { http2_preface: false, ..on });
    let maybe_preface = byte == HTTP2_PREFACE[0] && on.http2_preface;
    if maybe_preface && HTTP2_PREFACE.iter().zip(bytes).all(|(expected, byte)| expected == byte) {
        return (bytes.len() >= HTTP2_PREFACE.len()).then(|| by_first_byte(byte, on));
    }
    match ForeignProtocol::classify(bytes) {
        Some(ForeignProtocol::Tls) if on.inside_tls => Some(Verdict::Refuse(Reason::TlsInTls)),
        // The bytes start like the HTTP/2 preface but then differ from it. Treat the connection as Consul would, by its first byte alone.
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

/// Returns what to do with a connection whose TLS handshake negotiated the ALPN protocol `name`.
pub fn by_alpn(name: &str) -> Verdict {
    match row_of_alpn(name).map(|row| row.then) {
        Some(Then::Serve(route)) => Verdict::Serve(route),
        Some(Then::Retired) => Verdict::Refuse(Reason::Retired),
        Some(Then::StartTls(_)) | None => Verdict::Refuse(Reason::NoAlpn),
    }
}

#[cfg(test)]
mod tests;
