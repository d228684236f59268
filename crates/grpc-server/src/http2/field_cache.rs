//! The parsed header fields of a connection's earlier requests.
//!
//! A client sends nearly the same fields in the same order with every call, and validating a token costs several instructions for each
//! byte. So each field is compared with the last field in its position, and an equal field shares that field's memory. The bytes are
//! compared, and not HPACK's indexes, because most clients keep tokens out of the dynamic table.
use http::{
    HeaderName, HeaderValue,
    uri::{Authority, PathAndQuery},
};
use proconsul_http2::fields;

/// Most regular fields that are cached.
const FIELDS_MAX: usize = 16;
/// Most bytes of all cached values.
const VALUES_BYTES_MAX: usize = 8 * 1024;
/// Longest name, authority or path that is cached.
const NAME_BYTES_MAX: usize = 128;
/// Shortest value that is cached. A shorter one is cheap to parse, and often differs in each call, as a timeout does.
const VALUE_BYTES_MIN: usize = 24;

/// Parses the fields of one connection's requests.
#[derive(Default)]
pub(super) struct FieldCache {
    authority: Option<Authority>,
    path: Option<PathAndQuery>,
    regular: Vec<(HeaderName, Option<HeaderValue>)>,
}

impl FieldCache {
    pub(super) fn authority(&mut self, text: &[u8]) -> Option<Authority> {
        parse_cached(&mut self.authority, text, Authority::as_str)
    }

    pub(super) fn path(&mut self, text: &[u8]) -> Option<PathAndQuery> {
        parse_cached(&mut self.path, text, PathAndQuery::as_str)
    }

    /// As [`fields::parse`], for the regular field at this position of its request.
    #[inline]
    pub(super) fn regular(&mut self, position: usize, name: &[u8], value: &[u8]) -> Option<(HeaderName, HeaderValue)> {
        match self.regular.get(position).filter(|(known, _)| known.as_str().as_bytes() == name) {
            Some((known, _)) if value.len() < VALUE_BYTES_MIN => {
                Some((known.clone(), fields::parse_value(name, value)?))
            }
            Some((known, Some(last))) if is_same(last.as_bytes(), value) => Some((known.clone(), last.clone())),
            _ => fields::parse(name, value).inspect(|(name, value)| self.store(position, name, value)),
        }
    }

    fn store(&mut self, position: usize, name: &HeaderName, value: &HeaderValue) {
        if position >= FIELDS_MAX || name.as_str().len() > NAME_BYTES_MAX {
            return;
        }
        if self.regular.len() <= position {
            self.regular.resize(position + 1, (name.clone(), None));
        }
        self.regular[position] = (name.clone(), None);
        let bytes: usize = self.regular.iter().filter_map(|(_, value)| value.as_ref()).map(HeaderValue::len).sum();
        if (VALUE_BYTES_MIN..=VALUES_BYTES_MAX - bytes).contains(&value.len()) {
            self.regular[position].1 = Some(value.clone());
        }
    }
}

/// The values are left out, because they include tokens.
impl std::fmt::Debug for FieldCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FieldCache").finish_non_exhaustive()
    }
}

fn parse_cached<'t, T: Clone + TryFrom<&'t [u8]>>(
    last: &mut Option<T>,
    text: &'t [u8],
    as_str: impl Fn(&T) -> &str,
) -> Option<T> {
    if text.len() > NAME_BYTES_MAX {
        return T::try_from(text).ok();
    }
    if last.as_ref().is_none_or(|last| as_str(last).as_bytes() != text) {
        *last = T::try_from(text).ok();
    }
    last.clone()
}

/// Does not stop at the first difference. Behind a proxy the cached token is another caller's, and the time must not reveal its prefix.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_token_shares_the_memory_of_the_first() {
        let mut cache = FieldCache::default();
        let [first, second] = [(); 2].map(|()| cache.regular(2, b"authorization", &[b'a'; 700]).unwrap().1);
        assert_eq!(first.as_bytes().as_ptr(), second.as_bytes().as_ptr());
    }

    #[test]
    fn an_earlier_field_never_changes_the_result() {
        let names: [&[u8]; 5] = [b"authorization", b"te", b"x-own", b"Upper", b"connection"];
        let ending_in = |last| [&[b'a'; 40][..], &[last]].concat();
        let values = [b"trailers".to_vec(), b"\n".to_vec(), vec![], ending_in(b'a'), ending_in(b'b'), ending_in(0)];
        let all = || names.iter().flat_map(|name| values.iter().map(move |value| (name, value)));
        let mut cache = FieldCache::default();
        for (name, value) in all().flat_map(|earlier| all().flat_map(move |later| [earlier, later])) {
            assert_eq!(cache.regular(0, name, value), fields::parse(name, value));
        }
        for path in ["/a.B/C", "/a.B/C", "/a.B/D", "/a b", "/a.B/D?x"] {
            assert_eq!(cache.path(path.as_bytes()), path.parse().ok());
        }
    }

    #[test]
    fn the_cache_stays_within_its_limits() {
        let mut cache = FieldCache::default();
        for position in 0..100 {
            cache.regular(position, b"x-own", &[b'a'; VALUES_BYTES_MAX / 2]).unwrap();
        }
        assert_eq!(cache.regular.len(), FIELDS_MAX);
        assert_eq!(cache.regular.iter().filter(|(_, value)| value.is_some()).count(), 2);
    }
}
