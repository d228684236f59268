//! Keeps a caller's view from going back. Its stale reads stay with one server, and another server's reply counts only if it is as current.
use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

use proconsul_msgpack::{Decoder, from_slice};

use crate::{Cause, Outgoing, ServerId, picker::Fitness, router::Attempt};

/// Number of queries whose last index is remembered at least. Twice as many are remembered at most.
const QUERIES_MAX: usize = 4096;

/// Fields that say how a query waits and is cached, and not what it reads.
const WISHES: [&str; 9] = [
    "MinQueryIndex",
    "MaxQueryTime",
    "AllowStale",
    "UseCache",
    "MaxStaleDuration",
    "MaxAge",
    "MustRevalidate",
    "StaleIfError",
    "AllowNotModifiedResponse",
];

/// The latest reply to each stale query. A query that is not repeated is forgotten with its generation.
#[derive(Default)]
pub(crate) struct SeenIndexes([HashMap<u64, Seen>; 2]);

/// The index of a reply, its server, and whether the query was a blocking one.
type Seen = (u64, ServerId, bool);

impl SeenIndexes {
    fn get(&self, query: u64) -> Option<Seen> {
        self.0.iter().find_map(|generation| generation.get(&query).copied())
    }

    fn set(&mut self, query: u64, seen: Seen) {
        if self.0[0].len() >= QUERIES_MAX {
            self.0[1] = std::mem::take(&mut self.0[0]);
        }
        self.0[0].insert(query, seen);
    }
}

/// Returns a hash of what a stale read asks for, in any order of its fields. `None`: the request is no stale read.
pub(crate) fn stale_query(call: &Outgoing<'_>) -> Option<u64> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let (mut hash, mut is_stale) = (hasher.hash_one(call.method), false);
    for (name, value) in fields(call.body) {
        is_stale |= name == b"AllowStale" && value == [0xc3];
        if !WISHES.iter().any(|wish| wish.as_bytes() == name) {
            hash = hash.wrapping_add(hasher.hash_one((name, value)));
        }
    }
    is_stale.then_some(hash)
}

impl Attempt<'_> {
    /// Returns true if the call has spent its wait at a server that lags.
    fn has_waited_elsewhere(&self) -> bool {
        self.call.driver.attempts.get().is_some_and(|attempts| attempts.lock().has_waited)
    }

    /// Returns the request as a query that does not block, if the call has waited elsewhere.
    pub(crate) fn without_wait(&self) -> Option<Vec<u8>> {
        let body = self.has_waited_elsewhere().then_some(self.call.request.body)?;
        let (_, index) = fields(body).find(|(name, _)| *name == b"MinQueryIndex")?;
        let start = index.as_ptr().addr() - body.as_ptr().addr();
        Some([&body[..start], &[0], &body[start + index.len()..]].concat())
    }

    /// Rejects the reply of a server that lags behind what the caller has seen, as long as another server may do better. A lower index from
    /// the same server is accepted, because it stems from a restore. But a server that lags forwards a blocking query to its leader, so
    /// the reply to that query says nothing about the state that its plain reads show.
    pub(crate) fn check_current(&self, reply: &[u8]) -> Result<(), Cause> {
        let call = self.call;
        let is_second_query = call.stays && self.has_rival();
        if call.stale_query.is_none() && !is_second_query {
            return Ok(());
        }
        let Some(index) = number(reply, "Index") else { return Ok(()) };
        let seen = call.stale_query.and_then(|query| call.router.seen_indexes.lock().get(query));
        let has_other = || {
            let asked = [&call.driver.attempts().tried[..], &[self.pick.id]].concat();
            call.alternative_to(&asked) <= Fitness::Suspected
        };
        let blocks = call.request.waits && !self.has_waited_elsewhere();
        let is_restore = |server, had_blocked: bool| server == self.pick.id && (blocks || !had_blocked);
        let lags = is_second_query && index < number(call.request.body, "MinQueryIndex").unwrap_or(call.seen_index)
            || seen.is_some_and(|(seen, server, had_blocked)| index < seen && !is_restore(server, had_blocked))
                && (self.has_rival() || has_other());
        if lags {
            tracing::debug!(server = %self.pick.server, index, "a server lags behind what the caller has seen");
            call.driver.attempts().lags(self.pick.id);
            if call.stays && !is_second_query {
                // The server has not caught up during a whole wait, so the caller's next query should not begin there.
                call.driver.attempts().has_waited = true;
                call.router.directory.lock().list_of(&self.pick).into_iter().for_each(|list| list.cycle(self.pick.id));
            }
            return Err(Cause::Avoided);
        }
        if let Some(query) = call.stale_query {
            call.router.seen_indexes.lock().set(query, (index, self.pick.id, blocks));
        }
        Ok(())
    }
}

fn number(structure: &[u8], field: &str) -> Option<u64> {
    if proconsul_compact::is_compact(structure) {
        return proconsul_compact::number_field(structure, field);
    }
    from_slice(fields(structure).find(|(name, _)| *name == field.as_bytes())?.1).ok()
}

/// Returns the names and the encoded values of a structure's fields. The names that matter here are short, so their header is one byte.
fn fields(structure: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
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

    /// Returns the hash of a request with these fields, whose values are one byte each.
    fn hash(fields: &[(&str, u8)]) -> Option<u64> {
        let mut body = vec![0x80 + fields.len() as u8];
        for (name, value) in fields {
            body.extend([&[0xa0 + name.len() as u8], name.as_bytes(), &[*value]].concat());
        }
        let call =
            Outgoing { method: "KVS.Get", body: &body, repeatable: true, waits: false, timeout: None, caller: None };
        stale_query(&call)
    }

    #[test]
    fn a_query_is_the_same_however_it_waits_and_orders_its_fields() {
        const STALE: (&str, u8) = ("AllowStale", 0xc3);
        let plain = hash(&[("Key", 1), ("Token", 2), STALE]).unwrap();
        assert_eq!(
            hash(&[STALE, ("Token", 2), ("MinQueryIndex", 7), ("MaxStaleDuration", 9), ("Key", 1)]),
            Some(plain)
        );
        assert_ne!(hash(&[("Key", 2), ("Token", 1), STALE]), Some(plain));
        assert_eq!(hash(&[("Key", 1), ("Token", 2), ("AllowStale", 0xc2)]), None);
    }
}
