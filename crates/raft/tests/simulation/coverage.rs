//! Counts of the faults and rare events that really happened. A run stays on its thread, so the counts are the thread's.
use std::{cell::RefCell, collections::BTreeMap};

pub(crate) type Counts = BTreeMap<String, u64>;

/// Events that the runs of `cargo test` must have.
pub(crate) const COVERED: &[&str] = &[
    "clocks drift",
    "cluster of 3",
    "cluster of 5",
    "connection broken",
    "consistent read",
    "crash after a reply",
    "crash after a vote",
    "crash at create",
    "crash at rename",
    "crash at sync",
    "crash at write",
    "crash in .seg",
    "crash in manifest",
    "crash in snapshots",
    "crash in vote",
    "default read",
    "disk full",
    "disk slow",
    "entries applied slowly",
    "foreign candidate",
    "foreign leader",
    "kill",
    "leader rejects packets",
    "log compared",
    "multipliers unequal",
    "new voter did not catch up",
    "operator AddNonVoter",
    "operator AddVoter",
    "operator Demote",
    "operator Remove",
    "operator Replace",
    "operator Restore",
    "operator Snapshot",
    "operator Transfer",
    "operator peers.json",
    "partition Bridge",
    "partition Deaf",
    "partition Halves",
    "partition Isolated",
    "partition Mute",
    "partition RandomLinks",
    "pause",
    "power cut",
    "restore in doubt",
    "restore rolled back",
    "scenario BrokenRestores",
    "scenario ForeignCluster",
    "scenario PowerCuts",
    "scenario Recovery",
    "scenario RejectedLeader",
    "scenario UnequalLeases",
    "several batches in flight: follower crashed",
    "several batches in flight: leader crashed",
    "several batches in flight: request cut off",
    "several batches in flight: response cut off",
    "snapshot cut off",
    "snapshot installed over a state",
    "stale read",
    "state emptied by a rollback",
    "stop for a failing disk",
    "uncommitted entry dropped",
    "unsynced change lost",
    "write acknowledged",
    "write in doubt",
    "write refused for a full disk",
    "write torn",
];

thread_local! {
    static COUNTS: RefCell<Counts> = RefCell::default();
}

pub(crate) fn count(event: &str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(event.to_owned()).or_default() += 1);
}

/// Returns the counts, and begins anew.
pub(crate) fn take() -> Counts {
    COUNTS.take()
}
