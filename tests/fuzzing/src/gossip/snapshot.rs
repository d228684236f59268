//! The snapshot file: members to rejoin, and Lamport times.
use proconsul_gossip::{Serf, Snapshot};

use super::machine::Subject;

/// Input: whether the member rejoins after a leave, then the text of a file.
///
/// Checks that a snapshot is the same after another writing and reading, and that a member resumed from it lets others join.
pub fn gossip_snapshot(data: &[u8]) {
    let Some((&facts, text)) = data.split_first() else { return };
    let rejoins = facts & 1 == 1;
    let snapshot = Snapshot::read(&String::from_utf8_lossy(text), rejoins);
    assert_eq!(Snapshot::read(&snapshot.write(), rejoins), snapshot);
    let mut subject = Subject::<Serf>::new(false);
    subject.with(|member, _| member.resume(&snapshot));
    let ahead = |(now, seen): (&u64, &u64)| *now > *seen || *seen == u64::MAX;
    assert!(subject.member.times().iter().zip(&snapshot.times).all(ahead), "a clock went back");
    subject.check(data);
}
