//! Events of state changes, by topic and subject.
//!
//! Events come from comparing two snapshots of the state store. So a subscriber that applies them has, at each announced index, the same
//! result as a query would return. Start at [`Feed`], which follows the store and publishes the events. The table of topics is in
//! `topic`.
//!
//! To add a topic, add its row there. The compiler then asks for its source of events, and a new kind of payload asks for its
//! readers and its encoding. Source: `agent/consul/state/*_events.go`; golden group `subscribe`.
mod batch; // events of one index, with their encoding
mod event; // the stored form of an event
mod feed; // publishes the changes of a store
mod messages; // encoded events as gRPC messages
mod payload; // what an event holds, and who may read it
mod sources; // reads and comparisons, by what a topic is about
mod subject; // what a subscriber asks for
mod topic; // table of topics
mod wire; // events as protobuf messages

pub use batch::{EventBatch, Unencodable};
pub use feed::{Ended, Feed, SUBSCRIPTIONS_MAX, Subscription, TOGETHER_BYTES_MAX};
pub use messages::EVENTS_BYTES_MAX;
pub use payload::{Op, Payload, ReadyServer};
pub use subject::{Refused, Selection, Subject};
pub use topic::Topic;

use std::iter;

use proconsul_state::{Comparison, Tables, WatchSet};
use proconsul_stream::Snapshot;

/// Number of events of a snapshot that are encoded and sent together, where each is a separate message.
const TOGETHER_MAX: usize = 64;

/// Reads the state of a subject, as a new subscriber receives it. The index is at least the index of the state's last change.
pub fn read(tables: &Tables, subject: &Subject) -> Snapshot<EventBatch> {
    let source = subject.topic().row().source;
    let found = source.read(tables, subject.selection());
    // No event has the index zero, which stands for a subscriber without a state.
    let index = found.index.max(1);
    let batches = if source.sends_one_by_one() {
        let mut events = found.events.into_iter();
        iter::from_fn(|| EventBatch::apart(index, events.by_ref().take(TOGETHER_MAX).collect())).collect()
    } else {
        EventBatch::of(index, found.events).into_iter().collect()
    };
    Snapshot { index: found.index, batches }
}

/// Events that lead a subscriber of a subject from the earlier to the later state. `None` if nothing changed for it.
pub fn diff(compared: &Comparison<'_>, subject: &Subject, index: u64) -> Option<EventBatch> {
    EventBatch::of(index, subject.topic().row().source.changes(compared, subject.selection()))
}

/// Adds everything that the state of a subject depends on.
pub fn watches(tables: &Tables, subject: &Subject, watches: &mut WatchSet) {
    subject.topic().row().source.watch(tables, subject.selection(), watches);
}

#[cfg(test)]
mod tests;
