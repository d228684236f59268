//! Validation of a request's header fields, which turns them into the head of an `http::Request`.
//!
//! Two rules of the RFC are relaxed, as in grpc-go. Values may begin or end with white space. And `:authority` may be anything:
//! HashiCorp's consul-server-connection-manager, which is in every data plane, dials `consul://`, and grpc-go sends an empty authority.
//! Source: RFC 9113, 8.1 to 8.3.
use http::{
    HeaderMap, Method, Request, Uri, Version,
    request::Parts,
    uri::{self, Authority, PathAndQuery, Scheme},
};

use super::{
    field_cache::FieldCache,
    frame::Violation,
    hpack::FIELD_OVERHEAD_BYTES,
    limits::{FIELD_MEMORY_BYTES, HEADER_BLOCK_BYTES_MAX, HEADER_LIST_BYTES_MAX},
};

/// The reason why a header list is not a valid request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    Malformed,
    TooLarge,
}

/// Collects the fields of one header block.
#[derive(Debug, Default)]
pub(super) struct HeaderList {
    method: Option<Method>,
    scheme: Option<Scheme>,
    /// `Some(None)` means that the field is present, but is not a valid URI authority.
    authority: Option<Option<Authority>>,
    path: Option<PathAndQuery>,
    headers: HeaderMap,
    content_length: Option<u64>,
    bytes: usize,
    memory_bytes: usize,
    rejection: Option<Rejection>,
}

impl HeaderList {
    /// Adds a field. After the first field that causes a rejection, fields are only counted.
    pub(super) fn push(&mut self, name: &[u8], value: &[u8], cache: &mut FieldCache) -> Result<(), Violation> {
        self.bytes += name.len() + value.len() + FIELD_OVERHEAD_BYTES;
        if self.bytes > HEADER_BLOCK_BYTES_MAX {
            return Err(Violation::BLOCK_TOO_LARGE);
        }
        if self.bytes > HEADER_LIST_BYTES_MAX as usize {
            self.rejection = Some(Rejection::TooLarge);
        } else if self.rejection.is_none() {
            // The field counts twice, because a layer or a handler may copy the call's metadata.
            self.memory_bytes += 2 * (name.len() + value.len()) + FIELD_MEMORY_BYTES;
            self.rejection = match name {
                [b':', name @ ..] => self.push_pseudo(name, value, cache).ok_or(Rejection::Malformed).err(),
                _ => self.push_regular(name, value, cache).err(),
            };
        }
        Ok(())
    }

    /// Returns the size of the list, as `SETTINGS_MAX_HEADER_LIST_SIZE` counts it.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that the fields take during their call.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns the declared length of the request's body.
    pub(super) fn content_length(&self) -> Option<u64> {
        self.content_length
    }

    /// Returns true if the list is valid as a request's trailers.
    pub(super) fn is_valid_as_trailers(&self) -> bool {
        let has_pseudo =
            self.method.is_some() || self.scheme.is_some() || self.authority.is_some() || self.path.is_some();
        self.rejection.is_none() && !has_pseudo
    }

    /// Makes the head of a request.
    pub(super) fn into_head(self) -> Result<Parts, Rejection> {
        if let Some(rejection) = self.rejection {
            return Err(rejection);
        }
        let method = self.method.ok_or(Rejection::Malformed)?;
        let mut target = uri::Parts::default();
        match (self.scheme, self.path) {
            (None, None) if method == Method::CONNECT && self.authority.is_some() => {
                target.authority = self.authority.flatten();
            }
            (Some(scheme), Some(path)) if method != Method::CONNECT => {
                // A URI cannot have a scheme without an authority.
                target.authority = self.authority.flatten();
                target.scheme = target.authority.is_some().then_some(scheme);
                target.path_and_query = Some(path);
            }
            _ => return Err(Rejection::Malformed),
        }
        let (mut head, ()) = Request::new(()).into_parts();
        head.uri = Uri::from_parts(target).map_err(|_| Rejection::Malformed)?;
        (head.method, head.version, head.headers) = (method, Version::HTTP_2, self.headers);
        Ok(head)
    }

    /// Adds a pseudo-header field. Returns `None` if the field is unknown, invalid or repeated, or follows a regular
    /// field.
    fn push_pseudo(&mut self, name: &[u8], value: &[u8], cache: &mut FieldCache) -> Option<()> {
        let is_repeated = match name {
            b"method" => self.method.replace(Method::from_bytes(value).ok()?).is_some(),
            b"scheme" => self.scheme.replace(Scheme::try_from(value).ok()?).is_some(),
            b"authority" => self.authority.replace(cache.authority(value)).is_some(),
            b"path" if matches!(value, [b'/', ..] | b"*") => self.path.replace(cache.path(value)?).is_some(),
            _ => return None,
        };
        (!is_repeated && self.headers.is_empty()).then_some(())
    }

    fn push_regular(&mut self, name: &[u8], value: &[u8], cache: &mut FieldCache) -> Result<(), Rejection> {
        if name == b"content-length" {
            let length = decimal(value).ok_or(Rejection::Malformed)?;
            if self.content_length.replace(length).is_some_and(|earlier| earlier != length) {
                return Err(Rejection::Malformed);
            }
        }
        let (name, value) = cache.regular(self.headers.len(), name, value).ok_or(Rejection::Malformed)?;
        proconsul_http2::fields::append(&mut self.headers, name, value).ok_or(Rejection::TooLarge)
    }
}

/// Decodes a number that consists of digits only.
fn decimal(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok().filter(|text| !text.starts_with('+'))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const POST: (&str, &str) = (":method", "POST");
    const HTTP: (&str, &str) = (":scheme", "http");
    const PATH: (&str, &str) = (":path", "/a.B/C");

    fn uri(fields: &[(&str, &str)]) -> Result<String, Rejection> {
        let mut list = HeaderList::default();
        for (name, value) in fields {
            list.push(name.as_bytes(), value.as_bytes(), &mut FieldCache::default()).expect("a small list");
        }
        list.into_head().map(|head| head.uri.to_string())
    }

    #[test]
    fn any_authority_is_accepted_and_a_valid_authority_is_kept() {
        assert_eq!(uri(&[POST, HTTP, PATH, (":authority", "x:1")]).as_deref(), Ok("http://x:1/a.B/C"));
        assert_eq!(uri(&[POST, HTTP, PATH]).as_deref(), Ok("/a.B/C"));
        for odd in ["", "dc1/server", "%2Frun%2Fgrpc.sock", "a b"] {
            assert_eq!(uri(&[POST, HTTP, PATH, (":authority", odd)]).as_deref(), Ok("/a.B/C"), "{odd}");
        }
        assert_eq!(uri(&[(":method", "CONNECT"), (":authority", "x:1")]).as_deref(), Ok("x:1"));
    }

    #[test]
    fn malformed_lists_make_no_request() {
        let lists: [&[(&str, &str)]; 19] = [
            &[HTTP, PATH],
            &[POST, PATH],
            &[POST, HTTP],
            &[POST, POST, HTTP, PATH],
            &[POST, HTTP, PATH, PATH],
            &[POST, HTTP, PATH, (":authority", ""), (":authority", "")],
            &[POST, HTTP, (":path", "")],
            &[POST, HTTP, (":path", "a.B/C")],
            &[POST, HTTP, ("a", "b"), PATH],
            &[POST, HTTP, PATH, (":status", "200")],
            &[(":method", "CONNECT"), HTTP, PATH],
            &[POST, HTTP, PATH, ("Upper", "b")],
            &[POST, HTTP, PATH, ("", "b")],
            &[POST, HTTP, PATH, ("a", "b\r\nc: d")],
            &[POST, HTTP, PATH, ("a", "\0")],
            &[POST, HTTP, PATH, ("connection", "close")],
            &[POST, HTTP, PATH, ("te", "gzip")],
            &[POST, HTTP, PATH, ("content-length", "+1")],
            &[POST, HTTP, PATH, ("content-length", "1"), ("content-length", "2")],
        ];
        for list in lists {
            assert_eq!(uri(list), Err(Rejection::Malformed), "{list:?}");
        }
    }
}
