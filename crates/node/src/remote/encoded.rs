//! Reads and edits requests and replies as msgpack bytes, so that the cache is compiled once for all methods.
use std::{
    hash::{Hash, Hasher},
    sync::LazyLock,
    time::Duration,
};

use bytes::Bytes;
use proconsul_msgpack::{Decoder, GoStr, from_slice, to_vec};
use proconsul_structs::{
    GoDuration, Token,
    query::{QueryMeta, QueryOptions},
};
use proconsul_types::MethodRow;

/// Encoded keys of the fields that a request has by embedding the options, and a reply by embedding the facts.
static OPTIONS: LazyLock<Vec<Box<[u8]>>> =
    LazyLock::new(|| keys(&to_vec(&QueryOptions::default()).unwrap_or_default()));
static META: LazyLock<Vec<Box<[u8]>>> = LazyLock::new(|| keys(&to_vec(&QueryMeta::default()).unwrap_or_default()));

/// What a query reads and with whose permissions: a request without its wishes for waiting, consistency and caching.
///
/// The token is part of the key, so callers with different tokens never share a reply.
#[derive(Clone)]
pub(crate) struct QueryKey {
    pub(crate) method: &'static MethodRow,
    pub(crate) token: Token,
    filter: GoStr,
    arguments: Fields,
}

/// Fields of a msgpack map, without its header.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Fields {
    count: usize,
    bytes: Bytes,
}

impl QueryKey {
    /// Returns the key of a request that has these options; `None`: the request is no map.
    pub(crate) fn of(method: &'static MethodRow, body: &[u8], options: &QueryOptions) -> Option<Self> {
        let arguments = Fields::of(body, &OPTIONS)?;
        Some(Self { method, token: options.token.clone(), filter: options.filter.clone(), arguments })
    }

    /// Encodes the request with these options. The token and the filter are the key's.
    pub(crate) fn request(&self, options: &QueryOptions) -> Vec<u8> {
        let options = QueryOptions { token: self.token.clone(), filter: self.filter.clone(), ..options.clone() };
        self.arguments.with(&to_vec(&options).unwrap_or_default())
    }

    /// Returns the encoded name of the datacenter that the query reads.
    pub(crate) fn datacenter(&self) -> &[u8] {
        let mut rest = &*self.arguments.bytes;
        let mut fields = std::iter::from_fn(|| Some((next_value(&mut rest)?, next_value(&mut rest)?)));
        fields.find(|(key, _)| *key == b"\xaaDatacenter").map_or(&[], |(_, name)| name)
    }

    /// Returns true unless the query names another datacenter than `local`.
    pub(crate) fn is_in(&self, local: &[u8]) -> bool {
        let named: GoStr = from_slice(self.datacenter()).unwrap_or_default();
        named.is_empty() || named.as_bytes() == local
    }

    /// Returns the bytes that the key holds on the heap.
    pub(crate) fn bytes(&self) -> usize {
        self.token.reveal().len() + self.filter.len() + self.arguments.bytes.len()
    }

    fn identity(&self) -> (&str, &Fields, &GoStr, &Token) {
        (self.method.name, &self.arguments, &self.filter, &self.token)
    }
}

impl PartialEq for QueryKey {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for QueryKey {}

impl Hash for QueryKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl Fields {
    /// Copies the fields of `map` whose encoded keys are not in `except`.
    fn of(map: &[u8], except: &[Box<[u8]>]) -> Option<Self> {
        let (entries, mut rest) = map_header(map)?;
        let mut count = 0;
        let mut bytes = Vec::with_capacity(rest.len());
        for _ in 0..entries {
            let key = next_value(&mut rest)?;
            let value = next_value(&mut rest)?;
            if except.iter().all(|other| **other != *key) {
                count += 1;
                bytes.extend_from_slice(key);
                bytes.extend_from_slice(value);
            }
        }
        Some(Self { count, bytes: bytes.into_boxed_slice().into() })
    }

    /// Encodes a map of these fields and the fields of the map `more`.
    fn with(&self, more: &[u8]) -> Vec<u8> {
        let (count, more) = map_header(more).unwrap_or_default();
        let mut map = Vec::with_capacity(3 + self.bytes.len() + more.len());
        map.push(0xde);
        map.extend_from_slice(&u16::try_from(self.count + count).unwrap_or(u16::MAX).to_be_bytes());
        map.extend_from_slice(&self.bytes);
        map.extend_from_slice(more);
        map
    }
}

/// Returns the number of entries of a structure's map, and the bytes after the header.
fn map_header(map: &[u8]) -> Option<(usize, &[u8])> {
    match map {
        [short @ 0x80..=0x8f, rest @ ..] => Some((usize::from(short & 0x0f), rest)),
        [0xde, high, low, rest @ ..] => Some((usize::from(u16::from_be_bytes([*high, *low])), rest)),
        _ => None,
    }
}

/// Returns the encoded keys of a map.
fn keys(map: &[u8]) -> Vec<Box<[u8]>> {
    let (_, mut rest) = map_header(map).unwrap_or_default();
    std::iter::from_fn(|| next_value(&mut rest)).step_by(2).map(Box::from).collect()
}

fn next_value<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut decoder = Decoder::new(rest);
    decoder.skip().ok()?;
    let (value, after) = rest.split_at_checked(decoder.position())?;
    *rest = after;
    Some(value)
}

/// Returns the index of a reply, or zero if it has none.
pub(crate) fn index_of(reply: &[u8]) -> u64 {
    let index_in = |map| from_slice::<QueryMeta>(map).map_or(0, |meta| meta.index);
    if map_header(reply).is_some() {
        return index_in(reply);
    }
    // A reply with config entries is a byte string of several values, and the facts of the query are the last one.
    let Ok(nested) = from_slice::<GoStr>(reply) else { return 0 };
    let mut rest = nested.as_bytes();
    let last = std::iter::from_fn(|| next_value(&mut rest)).last();
    last.and_then(|map| from_slice::<QueryMeta>(map).ok()).map_or(0, |meta| meta.index)
}

/// Marks a reply as older by `age`: its `LastContact` grows, and no leader is known. A reply without these facts stays as it is.
pub(crate) fn aged(reply: &Bytes, age: Duration) -> Bytes {
    let marked = || {
        let mut meta = from_slice::<QueryMeta>(reply).ok()?;
        meta.last_contact = GoDuration(meta.last_contact.0.saturating_add(GoDuration::from(age).0));
        meta.known_leader = false;
        Some(Fields::of(reply, &META)?.with(&to_vec(&meta).ok()?).into())
    };
    marked().unwrap_or_else(|| reply.clone())
}

#[cfg(test)]
mod tests {
    use proconsul_structs::{
        Method,
        config_entry::ConfigEntryResponse,
        kvs::{IndexedDirEntries, KeyRequest},
        methods::kvs::Get,
    };
    use proptest::prelude::*;

    use super::*;

    fn key_of(request: &KeyRequest) -> QueryKey {
        QueryKey::of(Get::ROW, &to_vec(request).unwrap(), &request.query_options).unwrap()
    }

    #[test]
    fn a_key_is_the_arguments_the_filter_and_the_token() {
        let changed = |change: fn(&mut KeyRequest)| {
            let mut request = KeyRequest::default();
            change(&mut request);
            key_of(&request) != key_of(&KeyRequest::default())
        };
        assert!(changed(|request| request.key = "k".into()));
        assert!(changed(|request| request.datacenter = "dc2".into()));
        assert!(changed(|request| request.query_options.filter = "a == b".into()));
        assert!(changed(|request| request.query_options.token = Token::new("t")));
        assert!(!changed(|request| request.query_options.min_query_index = 7));
        assert!(!changed(|request| request.query_options.max_age = GoDuration(7)));
    }

    #[test]
    fn the_index_is_found_in_plain_and_in_nested_replies() {
        let query_meta = QueryMeta { index: 300, ..QueryMeta::default() };
        let plain = IndexedDirEntries { query_meta: query_meta.clone(), ..Default::default() };
        assert_eq!(index_of(&to_vec(&plain).unwrap()), 300);
        assert_eq!(index_of(&to_vec(&ConfigEntryResponse { query_meta, ..Default::default() }).unwrap()), 300);
        assert_eq!(index_of(&to_vec(&vec![GoStr::from("dc1")]).unwrap()), 0);
    }

    proptest! {
        #[test]
        fn a_request_survives_its_key(key in ".{0,40}", token in ".{0,40}", min_query_index: u64, allow_stale: bool) {
            let query_options = QueryOptions { token: Token::new(token), min_query_index, allow_stale, ..Default::default() };
            let request = KeyRequest { key: key.into(), query_options, ..KeyRequest::default() };
            let wishes = QueryOptions { min_query_index, allow_stale, ..QueryOptions::default() };
            prop_assert_eq!(from_slice::<KeyRequest>(&key_of(&request).request(&wishes)).unwrap(), request);
        }

        #[test]
        fn no_bytes_from_a_server_panic(header in 0x80_u8..0x84, rest: Vec<u8>) {
            for reply in [[&[header][..], &rest].concat(), rest] {
                index_of(&reply);
                aged(&reply.into(), Duration::MAX);
            }
        }
    }
}
