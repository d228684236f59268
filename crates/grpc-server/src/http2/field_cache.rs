//! A cache of the parsed header fields of a connection's earlier requests.
//!
//! A client sends nearly the same fields in the same order with every call, and validating a long value, such as an ACL
//! token, costs several instructions for each byte. So each field is compared with the field that an earlier request
//! had at the same position. If they are equal, the cached field is reused without validation or allocation. The cache
//! compares bytes instead of HPACK indexes, because most clients keep tokens out of the dynamic table.
use http::{
    HeaderName, HeaderValue,
    uri::{Authority, PathAndQuery},
};
use proconsul_http2::fields;

/// The maximum number of regular header fields, as opposed to pseudo-headers, that a connection caches. Only a
/// request's first fields are cached.
const FIELDS_MAX: usize = 16;
/// The maximum total size of the header values that one connection caches, in bytes.
const VALUES_BYTES_MAX: usize = 8 * 1024;
/// The maximum length of a header name, `:authority` or `:path` that is cached, in bytes.
const NAME_BYTES_MAX: usize = 128;
/// The minimum length of a header value that is cached, in bytes. A shorter value is cheap to parse, and often differs
/// in each call, as `grpc-timeout` does.
const VALUE_BYTES_MIN: usize = 24;

/// Parses the header fields of one connection's requests, and reuses the results for fields that repeat.
#[derive(Default)]
pub(super) struct FieldCache {
    authority: Option<Authority>,
    path: Option<PathAndQuery>,
    regular: Vec<CachedField>,
}

#[derive(Clone)]
struct CachedField {
    name: HeaderName,
    value: Option<HeaderValue>,
    /// The number of consecutive requests whose header value differed from the cached value. The count wraps around.
    misses: u8,
}

impl FieldCache {
    pub(super) fn authority(&mut self, text: &[u8]) -> Option<Authority> {
        parse_cached(&mut self.authority, text, Authority::as_str)
    }

    pub(super) fn path(&mut self, text: &[u8]) -> Option<PathAndQuery> {
        parse_cached(&mut self.path, text, PathAndQuery::as_str)
    }

    /// Parses a regular field like [`fields::parse`], using the cache. `position` is the field's index within its
    /// request.
    #[inline]
    pub(super) fn regular(&mut self, position: usize, name: &[u8], value: &[u8]) -> Option<(HeaderName, HeaderValue)> {
        let Some(cached) = self.regular.get_mut(position).filter(|it| it.name.as_str().as_bytes() == name) else {
            return fields::parse(name, value).inspect(|field| self.store(position, field, 0));
        };
        if let Some(last) = cached.value.as_ref().filter(|last| is_same(last.as_bytes(), value)) {
            cached.misses = 0;
            return Some((cached.name.clone(), last.clone()));
        }
        let field = (cached.name.clone(), fields::parse_value(name, value)?);
        let misses = cached.misses.wrapping_add(1);
        cached.misses = misses;
        // Caching a value costs an allocation, which is wasted on a value that never repeats, such as a request ID. So
        // back off exponentially: cache it only at the first, second, fourth, eighth miss, and so on.
        if value.len() >= VALUE_BYTES_MIN && misses.is_power_of_two() {
            self.store(position, &field, misses);
        }
        Some(field)
    }

    #[cold]
    fn store(&mut self, position: usize, (name, value): &(HeaderName, HeaderValue), misses: u8) {
        if position >= FIELDS_MAX || name.as_str().len() > NAME_BYTES_MAX {
            return;
        }
        let without_value = CachedField { name: name.clone(), value: None, misses };
        if self.regular.len() <= position {
            self.regular.resize(position + 1, without_value.clone());
        }
        self.regular[position] = without_value;
        let bytes: usize = self.regular.iter().filter_map(|field| field.value.as_ref()).map(HeaderValue::len).sum();
        if (VALUE_BYTES_MIN..=VALUES_BYTES_MAX - bytes).contains(&value.len()) {
            self.regular[position].value = Some(value.clone());
        }
    }
}

/// Omits the cached header values, because they include tokens.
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

/// Compares two values in constant time. Behind a proxy, the cached token may belong to another caller, and an early
/// exit would let the timing reveal its prefix.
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
    fn changing_values_are_rarely_stored_and_a_value_that_settles_is_shared_again() {
        let mut cache = FieldCache::default();
        let mut is_stored = |id: &u32| {
            let (_, value) = cache.regular(0, b"x-request-id", format!("{id:032}").as_bytes()).unwrap();
            cache.regular[0].value == Some(value)
        };
        assert_eq!(Vec::from_iter((0..100).filter(&mut is_stored)), [0, 1, 2, 4, 8, 16, 32, 64]);
        assert!([100; 29].iter().any(is_stored));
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
        assert_eq!(cache.regular.iter().filter(|field| field.value.is_some()).count(), 2);
    }
}
