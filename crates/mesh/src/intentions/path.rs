//! Computes the different ways in which a server might percent-decode a request path, so that authorization rules can be checked against
//! all of them.
//!
//! A handler gets the path as it was sent, and its router may decode it once, twice or in part. So a call is allowed only if the
//! permissions allow every decoding. For example, `/admin%2Fusers` does not escape a denial of `/admin/`, whereas a permission for
//! `/api/` allows `/api/group%2Fname`.
use std::borrow::Cow;

use percent_encoding::percent_decode;

/// One way in which a server might percent-decode a request path.
#[derive(Clone, Copy)]
pub(super) enum Reading {
    AsSent,
    /// Only unreserved characters are decoded (RFC 3986, 6.2.2.2), as in a proxy's normalization.
    Normalized,
    /// Everything but `%2F` is decoded, as by a router that splits the path into segments first.
    BySegment,
    Decoded,
    DecodedTwice,
}

impl Reading {
    pub(super) const ALL: [Self; 5] =
        [Self::AsSent, Self::Normalized, Self::BySegment, Self::Decoded, Self::DecodedTwice];

    /// Percent-decodes the path in `target` in the way that `self` describes. A query string after the path is left unchanged.
    pub(super) fn of(self, target: &[u8]) -> Cow<'_, [u8]> {
        let (path, query) = target.split_at(target.iter().position(|byte| *byte == b'?').unwrap_or(target.len()));
        let mut read = match self {
            _ if !path.contains(&b'%') => return target.into(),
            Self::AsSent => return target.into(),
            Self::Normalized => decode_if(path, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)),
            Self::BySegment => {
                let encode_slashes =
                    |segment: Vec<u8>| Vec::from_iter(segment.split(|byte| *byte == b'/')).join(&b"%2F"[..]);
                Vec::from_iter(path.split(|byte| *byte == b'/').map(decode).map(encode_slashes)).join(&b'/')
            }
            Self::Decoded => decode(path),
            Self::DecodedTwice => decode(&decode(path)),
        };
        read.extend_from_slice(query);
        read.into()
    }
}

/// Returns false for a path that a router may resolve to another path, such as `/public/../admin`, `//admin` or
/// `/admin;x`.
pub(super) fn is_normal(path: &[u8]) -> bool {
    path.starts_with(b"/")
        && !path.windows(2).any(|pair| pair == b"//")
        && !path.split(|byte| *byte == b'/').any(|segment| matches!(segment, b"." | b".."))
        && !path.iter().any(|byte| byte.is_ascii_control() || b"\\;".contains(byte))
}

fn decode(text: &[u8]) -> Vec<u8> {
    percent_decode(text).collect()
}

fn decode_if(mut text: &[u8], is_decoded: fn(u8) -> bool) -> Vec<u8> {
    let mut read = Vec::with_capacity(text.len());
    while let (Some(&sent), Some(decoded)) = (text.first(), percent_decode(text).next()) {
        let (byte, length) = if decoded != sent && is_decoded(decoded) { (decoded, 3) } else { (sent, 1) };
        read.push(byte);
        text = &text[length..];
    }
    read
}
