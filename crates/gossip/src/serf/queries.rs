//! Queries: a request that is gossiped to all members, and the responses of those that its filters select.
use std::{
    collections::HashSet,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use proconsul_bexpr::GoRegex;

use super::{
    Event, Serf, SerfTimer,
    events::{is_too_old, slot},
    keys::KeyAnswers,
    members::{Status, Tags},
    messages::{
        self, FILTER_NODES, FILTER_TAG, FLAG_ACK, FLAG_NO_BROADCAST, QueryResponse, RelayHeader, SerfKind, TagFilter,
    },
    state::{Direct, EVENTS_PER_TIME_MAX, SerfState, encode},
};
use crate::message::{address_bytes, append, decode, source};

/// The maximum number of this member's queries that may be open at the same time.
pub const QUERIES_OPEN_MAX: usize = 64;

/// The maximum number of bytes that the compiled regular expressions of one query's filters may take together.
const EXPRESSION_BYTES_MAX: usize = 256 * 1024;

/// Longest answer that any configuration allows, in bytes. An answer travels in one UDP packet of at most 65,507 bytes, which also holds the
/// headers for relaying and encryption.
const ANSWER_BYTES_MAX: usize = 64_000;

/// Prefix of the names of queries that serf itself answers.
pub(super) const INTERNAL: &str = "_serf_";

/// Identifies a query by its Lamport time and a random number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryId {
    pub(super) time: u64,
    number: u32,
}

/// A query of another member, or of this one.
#[derive(Clone, Debug)]
pub struct Query {
    /// The query's ID, which its responses repeat.
    pub id: QueryId,
    /// Name.
    pub name: String,
    /// Payload.
    pub payload: Bytes,
    /// Time by which an answer must be sent.
    pub deadline: Instant,
    from: Option<SocketAddr>,
    from_name: Arc<str>,
    relay_factor: u8,
}

/// Options for a query.
#[derive(Clone, Debug, Default)]
pub struct QueryOptions {
    /// Names of the members to ask; empty: all.
    pub nodes: Vec<String>,
    /// A regular expression for each tag. Only members whose tags match all of them are asked.
    pub tags: Tags,
    /// Ask each member to acknowledge that it has received the query.
    pub ack: bool,
    /// Number of other members through which each response is also relayed, in case the direct packet is lost.
    pub relay_factor: u8,
    /// Time to wait for responses. With `None`, it is derived from the gossip interval and the size of the pool.
    pub timeout: Option<Duration>,
}

/// One of this member's queries that is still collecting responses.
#[derive(Debug, Default)]
pub(super) struct OpenQuery {
    acks: HashSet<String>,
    answers: HashSet<String>,
    /// The maximum number of responses that are accepted: the number of live members when the query was sent.
    answers_max: usize,
    /// Tallies the responses if this query lists or changes the gossip encryption keys. It is `None` for any other query.
    pub(super) keys: Option<KeyAnswers>,
}

/// Reason why a query, or an answer to one, is not sent. The texts are serf's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The query is too long.
    #[error("query exceeds limit of {0} bytes")]
    TooLong(usize),
    /// The answer is too long.
    #[error("response exceeds limit of {0} bytes")]
    AnswerTooLong(usize),
    /// The query's deadline has passed.
    #[error("response is past the deadline")]
    Late,
    /// This member already has [`QUERIES_OPEN_MAX`] open queries.
    #[error("{QUERIES_OPEN_MAX} queries run already")]
    TooMany,
    /// This member is shut down.
    #[error("this member is shut down")]
    ShutDown,
}

impl SerfState {
    /// Delivers a query if it is new and its filters select this member. Returns true if it should be gossiped further.
    pub(super) fn query(&mut self, query: &messages::QueryMessage<'_>, now: Instant) -> bool {
        self.query_clock.witness(query.l_time);
        if query.l_time < self.query_time_min || is_too_old(query.l_time, self.query_clock.time()) {
            return false;
        }
        let (time, numbers) = self.recent_queries.entry(slot(query.l_time)).or_default();
        if *time != query.l_time {
            (*time, *numbers) = (query.l_time, Vec::new());
        }
        if numbers.len() >= EVENTS_PER_TIME_MAX || numbers.contains(&query.id) {
            return false;
        }
        numbers.push(query.id);
        self.queries_taken += 1;
        if self.is_selected(&query.filters) {
            self.deliver(query, now);
        }
        query.flags & FLAG_NO_BROADCAST == 0
    }

    fn deliver(&mut self, query: &messages::QueryMessage<'_>, now: Instant) {
        let timeout = Duration::from_nanos(u64::try_from(query.timeout).unwrap_or_default());
        let query_here = Query {
            id: QueryId { time: query.l_time, number: query.id },
            name: query.name.clone().into_owned(),
            payload: Bytes::copy_from_slice(&query.payload),
            // A timeout that overflows the clock is treated as expired.
            deadline: now.checked_add(timeout).unwrap_or(now),
            from: source(&query.addr, query.port),
            from_name: (&*query.source_node).into(),
            relay_factor: query.relay_factor,
        };
        if query.flags & FLAG_ACK != 0 {
            self.send_answer(&query_here, FLAG_ACK, &[]);
        }
        if query_here.name.starts_with(INTERNAL) {
            self.internal_queries.push(query_here);
        } else {
            self.events.push_back(Event::Query(query_here));
        }
    }

    /// Returns whether all filters select this member. A filter that cannot be decoded selects nobody.
    fn is_selected(&self, filters: &[Bytes]) -> bool {
        let mut room = EXPRESSION_BYTES_MAX;
        filters.iter().all(|filter| match filter.split_first() {
            Some((&FILTER_NODES, names)) => {
                decode::<Vec<String>>(names).is_ok_and(|names| names.iter().any(|name| **name == *self.own))
            }
            Some((&FILTER_TAG, filter)) => {
                let Ok(TagFilter { tag, expr }) = decode(filter) else { return false };
                let expression = compile_within(&expr, &mut room);
                let tag = self.config.tags.get(&tag).map_or("", String::as_str);
                expression.is_some_and(|expression| expression.is_match(tag))
            }
            _ => false,
        })
    }

    /// Sends a response to the query's sender, directly and through as many random relays as the query asks for.
    pub(super) fn send_answer(&mut self, query: &Query, flags: u32, payload: &[u8]) {
        let answer = QueryResponse {
            l_time: query.id.time,
            id: query.id.number,
            from: (*self.own).to_owned().into(),
            flags,
            payload: payload.to_vec().into(),
        };
        if query.from_name == self.own {
            return self.query_response(&answer);
        }
        let Some(to) = query.from else { return };
        let message = encode(SerfKind::QueryResponse, &answer);
        self.send(Direct { to, name: Some(Arc::clone(&query.from_name)), message: message.clone() });
        if query.relay_factor == 0 || self.members.len() <= usize::from(query.relay_factor) {
            return;
        }
        let header = RelayHeader { dest_addr: to.into(), dest_name: query.from_name.to_string() };
        let mut relayed = encode(SerfKind::Relay, &header);
        relayed.extend_from_slice(&message);
        let others = self.with_status(Status::Alive).filter(|row| *row.node.name() != *self.own);
        let mut others: Vec<_> = others.map(|row| row.node.clone()).collect();
        self.random.shuffle(&mut others);
        for node in others.iter().take(query.relay_factor.into()) {
            self.send(Direct { to: node.socket(), name: Some(node.name().into()), message: relayed.clone() });
        }
    }

    /// Handles a response to one of this member's queries.
    pub(super) fn query_response(&mut self, answer: &QueryResponse<'_>) {
        let id = QueryId { time: answer.l_time, number: answer.id };
        let Some(open) = self.open_queries.get_mut(&id) else { return };
        let is_ack = answer.flags & FLAG_ACK != 0;
        let from = if is_ack { &mut open.acks } else { &mut open.answers };
        if from.len() >= open.answers_max || !from.insert(answer.from.clone().into_owned()) {
            return; // a relayed response arrives more than once
        }
        if let Some(keys) = &mut open.keys {
            if !is_ack && keys.take(&answer.from, &answer.payload) {
                self.query_over(id);
            }
            return;
        }
        let payload = (!is_ack).then(|| Bytes::copy_from_slice(&answer.payload));
        self.events.push_back(Event::Answer { query: id, from: answer.from.clone().into_owned(), payload });
    }

    pub(super) fn query_over(&mut self, id: QueryId) {
        let Some(open) = self.open_queries.remove(&id) else { return };
        self.events.push_back(match open.keys {
            Some(keys) => Event::Keys(id, keys.summary()),
            None => Event::QueryOver(id),
        });
    }
}

impl Serf {
    /// Sends a query. Each response arrives as an [`Event::Answer`], and [`Event::QueryOver`] follows the last one.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn ask(
        &mut self,
        name: &str,
        payload: &[u8],
        options: &QueryOptions,
        now: Instant,
    ) -> Result<QueryId, QueryError> {
        self.ask_for(name, payload, options, None, now)
    }

    pub(super) fn ask_for(
        &mut self,
        name: &str,
        payload: &[u8],
        options: &QueryOptions,
        keys: Option<KeyAnswers>,
        now: Instant,
    ) -> Result<QueryId, QueryError> {
        let members = self.list.alive_count();
        let own = self.list.identity().clone();
        let state = &mut self.list.delegate;
        if state.open_queries.len() >= QUERIES_OPEN_MAX {
            return Err(QueryError::TooMany);
        }
        let timeout =
            options.timeout.unwrap_or_else(|| query_timeout(state.config.memberlist.gossip_interval, members));
        let id = QueryId { time: state.query_clock.time(), number: state.random.u32(..1 << 31) };
        let query = messages::QueryMessage {
            l_time: id.time,
            id: id.number,
            addr: address_bytes(own.address.ip()).into(),
            port: own.address.port(),
            source_node: (&*own.name).into(),
            filters: filters(options),
            flags: if options.ack { FLAG_ACK } else { 0 },
            relay_factor: options.relay_factor,
            timeout: i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX),
            name: name.into(),
            payload: payload.into(),
        };
        let message = encode(SerfKind::Query, &query);
        let bytes_max = state.config.query_bytes_max.min(state.broadcast_bytes_max);
        if message.len() > bytes_max {
            return Err(QueryError::TooLong(bytes_max));
        }
        state.open_queries.insert(id, OpenQuery { answers_max: members, keys, ..OpenQuery::default() });
        self.timers.set(now + timeout, SerfTimer::QueryOver(id));
        state.query(&query, now);
        state.query_queue.push(None, message.into(), None);
        self.settle(now);
        Ok(id)
    }

    /// Answers a query.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn respond(&mut self, query: &Query, payload: &[u8], now: Instant) -> Result<(), QueryError> {
        let bytes_max = self.list.delegate.config.query_bytes_max.min(ANSWER_BYTES_MAX);
        if now > query.deadline {
            return Err(QueryError::Late);
        }
        if payload.len() + ANSWER_OVERHEAD_BYTES + self.list.delegate.own.len() > bytes_max {
            return Err(QueryError::AnswerTooLong(bytes_max));
        }
        self.list.delegate.send_answer(query, 0, payload);
        self.settle(now);
        Ok(())
    }
}

/// Bytes of an answer besides its payload and the member's name: the keys of its fields, numbers and headers.
pub(super) const ANSWER_OVERHEAD_BYTES: usize = 52;

/// Time in which a query reaches all members, and their answers come back.
fn query_timeout(gossip_interval: Duration, members: usize) -> Duration {
    const ROUNDS: u32 = 16;
    gossip_interval * ROUNDS * ((members as f64 + 1.0).log10().ceil() as u32).max(1)
}

fn filters(options: &QueryOptions) -> Vec<Bytes> {
    let mut filters = Vec::new();
    let mut add = |kind, filter: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = vec![kind];
        filter(&mut bytes);
        filters.push(Bytes::from(bytes));
    };
    if !options.nodes.is_empty() {
        add(FILTER_NODES, &|bytes| append(bytes, &options.nodes));
    }
    for (tag, expr) in &options.tags {
        add(FILTER_TAG, &|bytes| append(bytes, &TagFilter { tag: tag.clone(), expr: expr.clone() }));
    }
    filters
}

/// Compiles the regular expression with which a Serf query selects members by tag, and subtracts its compiled size from the byte budget
/// `room`. Returns `None` if it is malformed or exceeds the budget.
fn compile_within(pattern: &str, room: &mut usize) -> Option<GoRegex> {
    let expression = GoRegex::new(pattern.as_bytes()).ok()?;
    *room = room.checked_sub(expression.compiled_bytes())?;
    Some(expression)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filters_of_a_query_share_one_limit() {
        let mut room = EXPRESSION_BYTES_MAX;
        let compiled = (0..100).map_while(|_| compile_within(r"\pL{1000}", &mut room));
        assert_eq!(compiled.count(), 32);
    }
}
