//! Blocking queries, as net/rpc has them: a read waits for a change after its caller's index. Index and wait time come in the request's
//! metadata, and the new index goes out in the response's metadata.
//!
//! Source: Consul 1.21, blocking queries over gRPC, which it uses for reads of peerings.
use std::sync::Arc;

use proconsul_budget::{TURN, move_to_pool, within};
use proconsul_services::{Context, ReadWaiters};
use proconsul_state::{Snapshot, WatchSet};
use proconsul_structs::GoDuration;
use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status, metadata::MetadataValue};

use crate::options::Asked;

/// Result of one read of the store.
pub(crate) struct Found<T> {
    /// Index of the newest change of the data it read.
    pub(crate) index: u64,
    /// The requested item does not exist. A change that leaves it missing does not end the wait.
    pub(crate) is_missing: bool,
    pub(crate) answer: T,
}

/// Answers a read at once, or, with an index in `asked`, after a change beyond it or at the end of the wait time.
pub(crate) async fn read<T>(
    context: &Context,
    waiters: &Arc<ReadWaiters>,
    asked: &Asked,
    look: impl Fn(&Snapshot, &mut WatchSet) -> Found<T>,
) -> Result<Response<T>, Status> {
    try_read(context, waiters, asked, |snapshot, watches| Ok(look(snapshot, watches))).await
}

/// As [`read`], for a look that can fail. Its error ends the wait.
pub(crate) async fn try_read<T>(
    context: &Context,
    waiters: &Arc<ReadWaiters>,
    asked: &Asked,
    look: impl Fn(&Snapshot, &mut WatchSet) -> Result<Found<T>, Status>,
) -> Result<Response<T>, Status> {
    context.lot.count_query();
    if asked.min_query_index == 0 {
        if let Some(found) = within(TURN, || look(&context.store.snapshot(), &mut WatchSet::off())) {
            return Ok(with_facts(context, found?));
        }
        move_to_pool().await;
        return Ok(with_facts(context, look(&context.store.snapshot(), &mut WatchSet::off())?));
    }
    // Beside its wait, the change of threads costs a blocking query little.
    move_to_pool().await;
    let until = Instant::now() + context.lot.times().wait_for(asked.max_query_time);
    let _waiting = context.lot.count_waiting();
    let (mut past, mut was_missing) = (asked.min_query_index, false);
    loop {
        let mut watches = WatchSet::new();
        let snapshot = context.store.snapshot();
        let found = look(&snapshot, &mut watches)?;
        if found.is_missing && was_missing {
            past = found.index.max(1);
        }
        was_missing |= found.is_missing;
        if found.index.max(1) > past {
            return Ok(with_facts(context, found));
        }
        let waiter = waiters.register(watches).filter(|_| !context.leadership.is_behind_leader());
        let Some(waiter) = waiter else { return Ok(with_facts(context, found)) };
        if !Arc::ptr_eq(&snapshot, &context.store.snapshot()) {
            continue; // a change before the registration woke nobody
        }
        let is_late = timeout_at(until, waiter.changed()).await.is_err();
        if is_late || waiter.has_ended() {
            return Ok(with_facts(context, look(&context.store.snapshot(), &mut WatchSet::off())?));
        }
    }
}

/// Response with the query's facts (index, leader, cache) in Consul's metadata.
fn with_facts<T>(context: &Context, found: Found<T>) -> Response<T> {
    let mut response = Response::new(found.answer);
    let known_leader = !context.leadership.facts().leader.is_empty();
    let metadata = response.metadata_mut();
    // With zero, the client's next query would not wait.
    metadata.insert("index", MetadataValue::from(found.index.max(1)));
    metadata.insert("knownleader", MetadataValue::from_static(if known_leader { "true" } else { "false" }));
    // In whole milliseconds, as metadata cannot hold the unit `µs`.
    let contact = GoDuration::from(context.leadership.last_contact().unwrap_or_default()).0;
    if let Ok(contact) = GoDuration(contact - contact % 1_000_000).to_string().parse() {
        metadata.insert("lastcontact", contact);
    }
    for (key, value) in [
        ("consistencylevel", ""),
        ("notmodified", "false"),
        ("backend", "blocking-query"),
        ("resultsfilteredbyacls", "false"),
    ] {
        metadata.insert(key, MetadataValue::from_static(value));
    }
    response
}
