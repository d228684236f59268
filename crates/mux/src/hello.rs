//! Checks the first bytes of a TLS handshake as Go's `crypto/tls` does.
//!
//! rustls responds differently from Go to input that is not TLS, and to clients whose TLS version is too old. The port detects these
//! two cases itself, so that such clients get the same response as from Consul.

/// Length of a TLS record's header.
const HEADER_BYTES: usize = 5;
/// Offset of the end of the version field in a ClientHello, which follows the record header and the 4-byte handshake header.
const UP_TO_VERSION_BYTES: usize = HEADER_BYTES + 4 + 2;
/// The TLS record types for alerts and for handshake messages.
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
/// First byte of an SSL 2 client; SSL 2 has no record types.
const SSL2: u8 = 0x80;
const CLIENT_HELLO: u8 = 1;
/// A record whose major version is this value or higher is not treated as TLS.
const MAJOR_VERSIONS_END: u8 = 0x10;
/// The version number of TLS 1.2. A TLS 1.3 client also puts this value in the version field of its ClientHello.
const TLS12: [u8; 2] = [3, 3];

/// The fatal alert `protocol_version`, as a record.
pub(crate) const PROTOCOL_VERSION_ALERT: &[u8] = &[ALERT, 3, 1, 0, 2, 2, 70];

/// The classification of the first bytes from a client that is expected to start a TLS handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hello {
    /// The bytes look like TLS, and are passed to rustls.
    Tls,
    /// The bytes are not a TLS record. Go closes such a connection without a response.
    NotTls,
    /// A ClientHello of TLS 1.1 or older, or SSL. Go answers with [`PROTOCOL_VERSION_ALERT`].
    TooOld,
}

/// Classifies the first bytes; `None` when more are needed.
pub(crate) fn classify(bytes: &[u8]) -> Option<Hello> {
    let header = bytes.get(..HEADER_BYTES)?;
    match header[0] {
        SSL2 => return Some(Hello::TooOld),
        ALERT | HANDSHAKE if header[1] < MAJOR_VERSIONS_END => {}
        _ => return Some(Hello::NotTls),
    }
    let length = usize::from(u16::from_be_bytes([header[3], header[4]]));
    // If the first record is too short to contain the version, leave the decision to rustls. Old clients do not fragment a ClientHello
    // that early.
    let shows_version = header[0] == HANDSHAKE && HEADER_BYTES + length >= UP_TO_VERSION_BYTES;
    if !shows_version {
        return Some(Hello::Tls);
    }
    let bytes = bytes.get(..UP_TO_VERSION_BYTES)?;
    let is_old = bytes[HEADER_BYTES] == CLIENT_HELLO && bytes[UP_TO_VERSION_BYTES - 2..] < TLS12[..];
    Some(if is_old { Hello::TooOld } else { Hello::Tls })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the beginning of a ClientHello with this version.
    fn hello(version: [u8; 2]) -> Vec<u8> {
        [&[HANDSHAKE, 3, 1, 0, 200, CLIENT_HELLO, 0, 0, 196][..], &version].concat()
    }

    #[test]
    fn a_client_is_too_old_by_the_version_in_its_hello() {
        for (version, expected) in [
            ([3, 0], Hello::TooOld),
            ([3, 1], Hello::TooOld),
            ([3, 2], Hello::TooOld),
            ([3, 3], Hello::Tls),
            ([3, 4], Hello::Tls),
        ] {
            assert_eq!(classify(&hello(version)), Some(expected), "{version:?}");
        }
        assert_eq!(classify(&[SSL2, 46, 1, 3, 1]), Some(Hello::TooOld));
    }

    #[test]
    fn more_is_asked_for_until_the_version_is_there() {
        let hello = hello([3, 1]);
        for cut in 0..hello.len() {
            assert_eq!(classify(&hello[..cut]), None, "{cut} bytes");
        }
    }

    #[test]
    fn bytes_that_are_no_record_are_known_by_their_header() {
        for header in [[0, 0, 0, 0, 0], *b"GET /", [0xff; 5], [HANDSHAKE, 0x10, 0, 0, 1], [23, 3, 3, 0, 1]] {
            assert_eq!(classify(&header), Some(Hello::NotTls), "{header:02x?}");
            assert_eq!(classify(&header[..4]), None, "Go waits for all of a header");
        }
    }

    #[test]
    fn the_rest_is_for_the_library() {
        assert_eq!(classify(&[ALERT, 3, 1, 0, 2, 2, 70]), Some(Hello::Tls));
        assert_eq!(classify(&[HANDSHAKE, 3, 1, 0, 1, CLIENT_HELLO]), Some(Hello::Tls), "in pieces");
        assert_eq!(classify(&[HANDSHAKE, 3, 1, 0, 200, 2, 0, 0, 196, 3, 1]), Some(Hello::Tls), "no ClientHello");
    }
}
