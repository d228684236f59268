//! The methods with which an application inspects and controls its member.
use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::TryFutureExt;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::oneshot,
    time::timeout,
};

use super::{Counters, PendingCommands, Pool, PoolShared, resolve::resolve, staggered::staggered, streams};
use crate::{
    Coordinate, Event, EventError, FailedProbe, KeyOperation, KeySummary, Member, Query, QueryError, QueryId,
    QueryOptions, Snapshot, Stats, Tags, TagsTooLong, Trouble, serf::UndecodedMember,
};

/// Longest time that [`Pool::leave`] waits for this member's leave to be gossiped.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(20);

/// Reason in a [`JoinError`] after [`Pool::shut_down`].
const SHUT_DOWN: &str = "this member is shut down";

/// No address could be joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinError(pub Vec<(String, String)>);

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no member could be joined")?;
        self.0.iter().try_for_each(|(address, reason)| write!(f, "; {address}: {reason}"))
    }
}

impl std::error::Error for JoinError {}

/// Answers to a query, by the names of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryAnswers {
    /// Members that acknowledged it.
    pub acks: Vec<String>,
    /// The payloads of the responses, by the name of the responding member.
    pub answers: BTreeMap<String, Bytes>,
}

/// Collects the answers to a query.
pub(super) struct QueryCollector {
    answers: QueryAnswers,
    done: oneshot::Sender<QueryAnswers>,
}

impl PendingCommands {
    /// Passes an event to the command that is waiting for it. Returns the event if the application should get it.
    pub(super) fn claim(&mut self, event: Event) -> Option<Event> {
        match event {
            Event::Keys(id, summary) => {
                let _ = self.keys.remove(&id)?.send(summary);
            }
            Event::Answer { query, from, payload } => {
                let Some(collecting) = self.queries.get_mut(&query) else {
                    return Some(Event::Answer { query, from, payload });
                };
                match payload {
                    Some(payload) => drop(collecting.answers.answers.insert(from, payload)),
                    None => collecting.answers.acks.push(from),
                }
            }
            Event::QueryOver(id) => {
                let Some(collecting) = self.queries.remove(&id) else { return Some(Event::QueryOver(id)) };
                let _ = collecting.done.send(collecting.answers);
            }
            Event::Left => {
                for waiting in self.left.drain(..) {
                    let _ = waiting.send(());
                }
                return Some(Event::Left);
            }
            event => return Some(event),
        }
        None
    }
}

impl PoolShared {
    async fn join_one(&self, to: SocketAddr, name: Option<Arc<str>>, ignore_old: bool) -> Result<(), String> {
        let (done, result) = oneshot::channel();
        {
            let (mut serf, mut waiting) = (self.serf.lock(), self.waiting.lock());
            let waiting = waiting.as_mut().ok_or(SHUT_DOWN)?;
            let id = serf.join(to, name, ignore_old, Instant::now()).ok_or("this member leaves, and joins nobody")?;
            waiting.joins.insert(id, done);
        }
        self.wake.notify_one();
        result.await.map_err(|_| SHUT_DOWN)?
    }

    /// Joins one of the members that were alive when this member last ran.
    pub(super) async fn rejoin(self: Arc<Self>, previous: Snapshot) {
        let own = self.serf.lock().own().map(|own| own.name);
        let others = previous.alive.into_iter().filter(|(name, _)| own.as_deref() != Some(name));
        let attempt = |(name, address): (String, SocketAddr)| {
            self.join_one(address, Some(name.as_str().into()), false).map_ok(move |()| (name, address))
        };
        let attempts = others.map(attempt).collect();
        let pool = self.label;
        match staggered(attempts, Result::is_ok).await.pop() {
            Some(Ok((name, address))) => tracing::info!(pool, name, %address, "rejoined a member of the last run"),
            _ => tracing::info!(pool, "no member of the last run was reached"),
        }
    }
}

impl Pool {
    /// Address that others reach this member at.
    pub fn address(&self) -> SocketAddr {
        self.0.shared.address
    }

    /// Returns all members, including this one, sorted by name.
    pub fn members(&self) -> Vec<Member> {
        let members = self.0.shared.serf.lock().unread_members("");
        members.into_iter().map(UndecodedMember::read).collect()
    }

    /// Returns the members that have a tag with this value, sorted by name. In a large pool it takes a fraction of the
    /// time of [`members`](Self::members).
    pub fn members_with_tag(&self, tag: &str, value: &str) -> Vec<Member> {
        let members = self.0.shared.serf.lock().unread_members(value);
        members.into_iter().map(UndecodedMember::read).filter(|member| member.tag(tag) == value).collect()
    }

    /// Key with which this member encrypts, in base64; `None`: it has no keys.
    pub fn primary_key(&self) -> Option<String> {
        self.0.shared.serf.lock().installed_keys().into_iter().next()
    }

    /// A member by name.
    pub fn member(&self, name: &str) -> Option<Member> {
        self.0.shared.serf.lock().member(name)
    }

    /// Last failed probe of a member.
    pub fn failed_probe(&self, name: &str) -> Option<FailedProbe> {
        self.0.shared.serf.lock().failed_probe(name).cloned()
    }

    /// Explains why a member is unhealthy, with one sentence for each failed probe or refusal. For this member's own
    /// name, it lists the refused senders that are not members.
    pub fn why(&self, name: &str) -> Vec<String> {
        self.0.shared.serf.lock().why(name, Instant::now())
    }

    /// Returns the packets, streams and members that this member has recently refused, with the reason and a count for each.
    pub fn troubles(&self) -> Vec<Trouble> {
        self.0.shared.serf.lock().troubles(Instant::now()).cloned().collect()
    }

    /// Returns a member's network coordinate, or `None` if none is known.
    pub fn coordinate(&self, name: &str) -> Option<Coordinate> {
        self.0.shared.serf.lock().coordinate(name)
    }

    /// Statistics of the pool.
    pub fn stats(&self) -> Stats {
        self.0.shared.serf.lock().stats()
    }

    /// Number of members, whatever their state.
    pub fn member_count(&self) -> usize {
        self.0.shared.serf.lock().member_count()
    }

    /// Traffic of this member.
    pub fn counters(&self) -> &Counters {
        &self.0.shared.counters
    }

    /// Joins the pools of the members at these addresses, `[NODE/]HOST[:PORT]`, and returns how many members were
    /// reached. With `ignore_old`, user events from before the join are not delivered.
    ///
    /// # Errors
    /// None was reached.
    pub async fn join(&self, addresses: &[String], ignore_old: bool) -> Result<usize, JoinError> {
        let attempts = addresses.iter().map(|address| self.join_host(address, ignore_old)).collect();
        let results = staggered(attempts, |_| false).await.concat();
        match results.iter().flatten().count() {
            0 => Err(JoinError(results.into_iter().filter_map(Result::err).collect())),
            joined => Ok(joined),
        }
    }

    /// Joins every address that a host name resolves to. Each error is a pair of the address and the reason.
    async fn join_host(&self, address: &str, ignore_old: bool) -> Vec<Result<(), (String, String)>> {
        let shared = &self.0.shared;
        let (name, resolved) = match shared.until_shutdown(resolve(address, self.address().port())).await {
            Some(Ok(resolved)) => resolved,
            Some(Err(error)) => return vec![Err((address.to_owned(), error))],
            None => return vec![Err((address.to_owned(), SHUT_DOWN.to_owned()))],
        };
        let attempt = |to| shared.join_one(to, name.clone(), ignore_old).map_err(move |error| (to.to_string(), error));
        staggered(resolved.into_iter().map(attempt).collect(), |_| false).await
    }

    /// Leaves the pool, and waits until the leave has been gossiped, for at most 20 seconds.
    pub async fn leave(&self) {
        let (done, left) = oneshot::channel();
        match &mut *self.0.shared.waiting.lock() {
            Some(waiting) => waiting.left.push(done),
            None => return,
        }
        self.0.shared.serf.lock().leave(Instant::now());
        self.0.shared.wake.notify_one();
        let _ = timeout(LEAVE_TIME_MAX, left).await;
    }

    /// Stops this member at once. The other members will mark it as failed, unless it has [left](Self::leave) before.
    ///
    /// When this returns, the member's ports are free. Commands that are waiting end, and later joins, queries and user events fail. The
    /// event channel closes shortly afterwards, once the snapshot file is written.
    pub fn shut_down(&self) {
        self.0.shared.shut_down();
    }

    /// Marks a failed member as having left. With `prune`, it is also removed from the member list at once.
    pub fn force_leave(&self, name: &str, prune: bool) {
        self.0.shared.serf.lock().force_leave(name, prune, Instant::now());
        self.0.shared.wake.notify_one();
    }

    /// Changes this member's tags.
    ///
    /// # Errors
    /// They are too long.
    pub fn set_tags(&self, tags: Tags) -> Result<(), TagsTooLong> {
        let set = self.0.shared.serf.lock().set_tags(tags, Instant::now());
        self.0.shared.wake.notify_one();
        set
    }

    /// Sends a user event to all members.
    ///
    /// # Errors
    /// The event is too long, [too many earlier events](EventError::Backlog) are still being gossiped, or this member is shut down.
    pub fn fire_event(&self, name: &str, payload: &[u8], coalesce: bool) -> Result<(), EventError> {
        if self.0.shared.is_shut_down() {
            return Err(EventError::ShutDown);
        }
        let fired = self.0.shared.serf.lock().fire_event(name, payload, coalesce, Instant::now());
        self.0.shared.wake.notify_one();
        fired
    }

    /// Sends a query to the pool, and collects the responses until the query's timeout.
    ///
    /// # Errors
    /// The query was not sent, or this member was shut down while it waited.
    pub async fn ask(&self, name: &str, payload: &[u8], options: &QueryOptions) -> Result<QueryAnswers, QueryError> {
        let answers = self.wait_for(|serf, waiting, done| {
            let id = serf.ask(name, payload, options, Instant::now())?;
            waiting.queries.insert(id, QueryCollector { answers: QueryAnswers::default(), done });
            Ok(id)
        })?;
        answers.await.map_err(|_| QueryError::ShutDown)
    }

    /// Answers a query.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn respond(&self, query: &Query, payload: &[u8]) -> Result<(), QueryError> {
        if self.0.shared.is_shut_down() {
            return Err(QueryError::ShutDown);
        }
        let answered = self.0.shared.serf.lock().respond(query, payload, Instant::now());
        self.0.shared.wake.notify_one();
        answered
    }

    /// Changes or lists the keys of all members. Each response is also relayed through `relay_factor` other members, in
    /// case the direct packet is lost.
    ///
    /// # Errors
    /// The members were not asked, or this member was shut down while it waited. In the second case the keys may have changed.
    pub async fn change_keys(
        &self,
        operation: KeyOperation,
        key: &[u8],
        relay_factor: u8,
    ) -> Result<KeySummary, QueryError> {
        let summary = self.wait_for(|serf, waiting, done| {
            let id = serf.change_keys(operation, key, relay_factor, Instant::now())?;
            waiting.keys.insert(id, done);
            Ok(id)
        })?;
        summary.await.map_err(|_| QueryError::ShutDown)
    }

    /// Starts a query and registers its waiter under the same lock, so that no response can be delivered in between.
    fn wait_for<T>(
        &self,
        begin: impl FnOnce(&mut crate::Serf, &mut PendingCommands, oneshot::Sender<T>) -> Result<QueryId, QueryError>,
    ) -> Result<oneshot::Receiver<T>, QueryError> {
        let (done, result) = oneshot::channel();
        let mut serf = self.0.shared.serf.lock();
        begin(&mut serf, self.0.shared.waiting.lock().as_mut().ok_or(QueryError::ShutDown)?, done)?;
        drop(serf);
        self.0.shared.wake.notify_one();
        Ok(result)
    }

    /// Handles a packet that arrived through a custom [`Transport`](super::Transport).
    pub fn receive_packet(&self, from: SocketAddr, packet: &[u8]) {
        self.0.shared.counters.udp_received_bytes.fetch_add(packet.len() as u64, Relaxed);
        self.0.shared.serf.lock().receive_packet(from, packet, Instant::now());
        self.0.shared.wake.notify_one();
    }

    /// Serves a stream that arrived through a custom [`Transport`](super::Transport).
    pub async fn serve_stream<IO: AsyncRead + AsyncWrite + Unpin>(&self, stream: IO, from: SocketAddr) {
        streams::serve(Arc::clone(&self.0.shared), stream, from).await;
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").field("address", &self.address()).finish_non_exhaustive()
    }
}
