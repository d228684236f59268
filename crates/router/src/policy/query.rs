//! Reads the fields of Consul's requests that decide how a call is routed.
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use proconsul_msgpack::{Decoder, GoStr, from_slice};

/// The request fields that control blocking, consistency and caching. They do not affect which data a query reads.
const WISHES: [&str; 10] = [
    "MinQueryIndex",
    "MaxQueryTime",
    "AllowStale",
    "RequireConsistent",
    "UseCache",
    "MaxStaleDuration",
    "MaxAge",
    "MustRevalidate",
    "StaleIfError",
    "AllowNotModifiedResponse",
];

/// Identifies a read request, so that the replies to repeated reads of the same data can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Query {
    /// Hash of the method and of the fields that select the data. It does not depend on the consistency mode or on the order of the fields.
    pub(crate) hash: u64,
    pub(crate) is_stale: bool,
}

impl Query {
    pub(super) fn of(method: &str, body: &[u8]) -> Self {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let (mut hash, mut is_stale) = (hasher.hash_one(method), false);
        for (name, value) in fields(body) {
            // 0xc3 is msgpack's `true`.
            is_stale |= name == b"AllowStale" && value == [0xc3];
            if !WISHES.iter().any(|wish| wish.as_bytes() == name) {
                // Addition is commutative, so the order of the fields does not matter.
                hash = hash.wrapping_add(hasher.hash_one((name, value)));
            }
        }
        Self { hash, is_stale }
    }
}

/// Returns the datacenter that a request names, if it names one.
pub(crate) fn datacenter_of(request: &[u8]) -> Option<GoStr> {
    let (_, value) = fields(request).find(|(name, _)| *name == b"Datacenter")?;
    from_slice::<GoStr>(value).ok().filter(|name| !name.is_empty())
}

/// Iterates over the names and the encoded values of the fields of a msgpack map.
///
/// It strips one header byte from each name, which is right for names of up to 31 bytes. All the names that callers look for are that
/// short.
pub(crate) fn fields(structure: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut rest = match structure {
        [0x80..=0x8f, rest @ ..] | [0xde, _, _, rest @ ..] => rest,
        _ => &[],
    };
    let mut next_value = move || {
        let mut decoder = Decoder::new(rest);
        decoder.skip().ok()?;
        rest.split_off(..decoder.position())
    };
    std::iter::from_fn(move || Some((next_value()?.get(1..)?, next_value()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the query of a request with these fields, whose values are one byte each.
    fn query(fields: &[(&str, u8)]) -> Query {
        let mut body = vec![0x80 + fields.len() as u8];
        for (name, value) in fields {
            body.extend([&[0xa0 + name.len() as u8], name.as_bytes(), &[*value]].concat());
        }
        Query::of("KVS.Get", &body)
    }

    #[test]
    fn a_query_is_the_same_however_it_waits_and_orders_its_fields() {
        const STALE: (&str, u8) = ("AllowStale", 0xc3);
        let plain = query(&[("Key", 1), ("Token", 2), STALE]);
        assert_eq!(query(&[STALE, ("Token", 2), ("MinQueryIndex", 7), ("MaxStaleDuration", 9), ("Key", 1)]), plain);
        assert_ne!(query(&[("Key", 2), ("Token", 1), STALE]), plain);
        assert_eq!(query(&[("Key", 1), ("Token", 2), ("AllowStale", 0xc2)]), Query { is_stale: false, ..plain });
    }
}
