//! Keeps a caller's view from going back. Its stale reads stay with one server, and another server's reply counts only if it is as current.
use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

use proconsul_msgpack::{Decoder, GoStr, from_slice};

use crate::{Cause, Outgoing, ServerId, picker::Fitness, router::Attempt};

/// Number of queries whose last index is remembered at least. Twice as many are remembered at most.
const QUERIES_MAX: usize = 4096;

/// Fields that say how a query waits and is cached, and not what it reads.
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

/// The latest reply to each stale query. A query that is not repeated is forgotten with its generation.
#[derive(Default)]
pub(crate) struct SeenIndexes([HashMap<u64, Seen>; 2]);

/// The latest reply to a stale query.
#[derive(Clone, Copy)]
struct Seen {
    index: u64,
    server: ServerId,
    /// The query was a blocking one.
    has_blocked: bool,
    /// The index that the same query has got from the leader since then, or 0.
    leader_index: u64,
}

impl SeenIndexes {
    fn get(&self, query: u64) -> Option<Seen> {
        self.0.iter().find_map(|generation| generation.get(&query).copied())
    }

    fn set_leader_index(&mut self, query: u64, index: u64) {
        if let Some(seen) = self.0.iter_mut().find_map(|generation| generation.get_mut(&query)) {
            seen.leader_index = index;
        }
    }

    fn set(&mut self, query: u64, seen: Seen) {
        if self.0[0].len() >= QUERIES_MAX {
            self.0[1] = std::mem::take(&mut self.0[0]);
        }
        self.0[0].insert(query, seen);
    }
}

/// What a read asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Query {
    /// It is the same in each consistency mode, and for any order of the request's fields.
    hash: u64,
    pub(crate) is_stale: bool,
}

impl Query {
    pub(crate) fn of(call: &Outgoing<'_>) -> Self {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let (mut hash, mut is_stale) = (hasher.hash_one(call.method), false);
        for (name, value) in fields(call.body) {
            is_stale |= name == b"AllowStale" && value == [0xc3];
            if !WISHES.iter().any(|wish| wish.as_bytes() == name) {
                hash = hash.wrapping_add(hasher.hash_one((name, value)));
            }
        }
        Self { hash, is_stale }
    }
}

impl Attempt<'_> {
    /// Returns true if the call has spent its wait at a server that lags.
    fn has_waited_elsewhere(&self) -> bool {
        self.call.driver.earlier_attempts().is_some_and(|attempts| attempts.has_waited())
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
    ///
    /// A server that stands in for a suspected one must also be as current as the leader's latest reply to the same query. Consul's
    /// caller would be waiting at its own server, so the search for a better reply delays nothing. The caller's own server is not held
    /// to that index, because every follower is a moment behind its leader.
    pub(crate) fn check_current(&self, reply: &[u8]) -> Result<(), Cause> {
        let call = self.call;
        let is_second_query = call.stays && self.has_rival();
        let seen = call.query.and_then(|query| call.router.seen_indexes.lock().get(query.hash));
        let is_stale = call.query.is_some_and(|query| query.is_stale);
        if !is_stale && seen.is_none() && !is_second_query {
            return Ok(());
        }
        let Some(index) = number(reply, "Index") else { return Ok(()) };
        let has_other = || {
            let asked = [call.driver.attempts().tried(), &[self.pick.id]].concat();
            call.alternative_to(&asked) <= Fitness::Suspected
        };
        let blocks = call.request.waits && !self.has_waited_elsewhere();
        let is_restore = |seen: Seen| seen.server == self.pick.id && (blocks || !seen.has_blocked);
        let goes_back = |seen: Seen| {
            index < seen.index && !is_restore(seen)
                || index < seen.leader_index && call.router.directory.lock().is_stand_in(&self.pick)
        };
        let lags = is_second_query && index < number(call.request.body, "MinQueryIndex").unwrap_or(call.seen_index)
            || is_stale && seen.is_some_and(goes_back) && (self.has_rival() || has_other());
        if lags {
            tracing::debug!(server = %self.pick.server, index, "a server lags behind what the caller has seen");
            let has_waited = call.stays && !is_second_query;
            call.driver.attempts().lags(self.pick.id, has_waited);
            // The caller's next query should not begin at this server. Its own server gets a whole wait to catch up.
            let mut directory = call.router.directory.lock();
            if has_waited || directory.is_stand_in(&self.pick) {
                directory.list_of(&self.pick).into_iter().for_each(|list| list.move_to_end(self.pick.id));
            }
            return Err(Cause::Avoided);
        }
        match call.query {
            Some(Query { hash, is_stale: true }) => {
                let seen = Seen { index, server: self.pick.id, has_blocked: blocks, leader_index: 0 };
                call.router.seen_indexes.lock().set(hash, seen);
            }
            Some(Query { hash, is_stale: false }) => call.router.seen_indexes.lock().set_leader_index(hash, index),
            None => {}
        }
        Ok(())
    }
}

/// Returns the datacenter that a request names, if it names one.
pub(crate) fn datacenter_of(request: &[u8]) -> Option<GoStr> {
    let (_, value) = fields(request).find(|(name, _)| *name == b"Datacenter")?;
    from_slice::<GoStr>(value).ok().filter(|name| !name.is_empty())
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

    /// Returns the query of a request with these fields, whose values are one byte each.
    fn query(fields: &[(&str, u8)]) -> Query {
        let mut body = vec![0x80 + fields.len() as u8];
        for (name, value) in fields {
            body.extend([&[0xa0 + name.len() as u8], name.as_bytes(), &[*value]].concat());
        }
        let call =
            Outgoing { method: "KVS.Get", body: &body, repeatable: true, waits: false, timeout: None, caller: None };
        Query::of(&call)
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
