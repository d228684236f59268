//! Keeps stale reads monotonic. A caller's stale reads stay with one server, and a reply from another server is accepted only if its index
//! is at least as high as the index that the caller has seen.
use std::collections::HashMap;

use proconsul_msgpack::from_slice;

use crate::{
    Cause, ServerId,
    picker::Fitness,
    policy::{
        Affinity,
        query::{Query, fields},
    },
    router::Attempt,
};

/// Number of stale queries whose latest Raft index is remembered in one hash map. Two maps are kept, and the older is dropped when the
/// newer is full, so up to twice as many queries are remembered.
const QUERIES_MAX: usize = 4096;

/// The index of the latest reply to each stale query, by the query's hash, in two generations.
///
/// When the newer generation is full, the older generation is dropped, together with the queries that were not repeated.
#[derive(Default)]
pub(crate) struct SeenIndexes([HashMap<u64, LastStaleReply>; 2]);

/// What is remembered of the latest reply to a Consul read with `AllowStale`, in order to detect a later reply with older data.
#[derive(Clone, Copy)]
struct LastStaleReply {
    index: u64,
    server: ServerId,
    /// The query was a blocking one.
    has_blocked: bool,
    /// The index of a later reply to the same query without `AllowStale`, which the leader has answered. It is 0 if there was no such
    /// reply.
    leader_index: u64,
}

impl SeenIndexes {
    fn get(&self, query: u64) -> Option<LastStaleReply> {
        self.0.iter().find_map(|generation| generation.get(&query).copied())
    }

    fn set_leader_index(&mut self, query: u64, index: u64) {
        if let Some(seen) = self.0.iter_mut().find_map(|generation| generation.get_mut(&query)) {
            seen.leader_index = index;
        }
    }

    fn set(&mut self, query: u64, seen: LastStaleReply) {
        if self.0[0].len() >= QUERIES_MAX {
            self.0[1] = std::mem::take(&mut self.0[0]);
        }
        self.0[0].insert(query, seen);
    }
}

impl Attempt<'_> {
    /// Returns true if the call is a blocking query that has already blocked at another server, and got an outdated reply there.
    fn has_waited_elsewhere(&self) -> bool {
        self.call.driver.earlier_attempts().is_some_and(|attempts| attempts.servers.has_waited)
    }

    /// Returns the request's body with `MinQueryIndex` set to 0, if the query has already blocked at another server and so must not block
    /// again.
    pub(crate) fn without_wait(&self) -> Option<Vec<u8>> {
        let body = self.has_waited_elsewhere().then_some(self.call.request.content.encoded())?;
        let (_, index) = fields(body).find(|(name, _)| *name == b"MinQueryIndex")?;
        let start = index.as_ptr().addr() - body.as_ptr().addr();
        Some([&body[..start], &[0], &body[start + index.len()..]].concat())
    }

    /// Rejects a reply whose index is lower than the index that the caller has already seen, provided that another server may be more
    /// current.
    ///
    /// A lower index from the same server is accepted, because it means that a snapshot was restored. The exception is a plain read after a
    /// blocking query. A lagging server forwards a blocking query to its leader, so the index of that reply may never have been the
    /// server's own.
    ///
    /// A server that substitutes for an unresponsive server must also be as current as the leader's latest reply to the same query.
    /// Consul's client would still be waiting at the unresponsive server, so looking for a better reply is no slower than Consul. The
    /// caller's usual server need not reach the leader's index, because every follower is slightly behind its leader.
    pub(crate) fn check_current(&self, reply: &[u8]) -> Result<(), Cause> {
        let (call, plan) = (self.call, self.plan());
        let is_second_query = plan.affinity == Affinity::StickyWatch && self.has_rival();
        let seen = plan.query.and_then(|query| call.router.seen_indexes.lock().get(query.hash));
        let is_stale = plan.query.is_some_and(|query| query.is_stale);
        if !is_stale && seen.is_none() && !is_second_query {
            return Ok(());
        }
        let Some(index) = number(reply, "Index") else { return Ok(()) };
        let has_other = || {
            let asked = [&call.driver.attempts().servers.tried[..], &[self.pick.id]].concat();
            call.alternative_to(&asked) <= Fitness::Suspected
        };
        let blocks = plan.waits && !self.has_waited_elsewhere();
        let is_restore = |seen: LastStaleReply| seen.server == self.pick.id && (blocks || !seen.has_blocked);
        let goes_back = |seen: LastStaleReply| {
            index < seen.index && !is_restore(seen)
                || index < seen.leader_index && call.router.directory.lock().is_stand_in(&self.pick)
        };
        let lags = is_second_query
            && index < number(call.request.content.encoded(), "MinQueryIndex").unwrap_or(call.request.seen_index)
            || is_stale && seen.is_some_and(goes_back) && (self.has_rival() || has_other());
        if lags {
            tracing::debug!(server = %self.pick.server, index, "a server lags behind what the caller has seen");
            let has_waited = plan.affinity == Affinity::StickyWatch && !is_second_query;
            call.driver.lags(self.pick.id, has_waited);
            // This server's reply is older than what the caller has seen. Move it to the end of the server list, so that the next query
            // starts elsewhere. Do so only if it is a substitute for an unresponsive server, or has failed to catch up during a whole
            // blocking query.
            let mut directory = call.router.directory.lock();
            if (has_waited || directory.is_stand_in(&self.pick))
                && let Some(list) = directory.list_of(&self.pick)
            {
                list.move_to_end(self.pick.id);
            }
            return Err(Cause::Avoided);
        }
        match plan.query {
            Some(Query { hash, is_stale: true }) => {
                let seen = LastStaleReply { index, server: self.pick.id, has_blocked: blocks, leader_index: 0 };
                call.router.seen_indexes.lock().set(hash, seen);
            }
            Some(Query { hash, is_stale: false }) => call.router.seen_indexes.lock().set_leader_index(hash, index),
            None => {}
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
