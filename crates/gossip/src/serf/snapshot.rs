//! The live members and the Lamport times, stored in a file so that a member can rejoin after a restart.
//!
//! The file has Serf's format, with one line for each change. After a leave, the recorded members are ignored unless
//! the member is set to rejoin.
use std::{collections::BTreeMap, fmt::Write, net::SocketAddr};

use super::{Event, MemberChange, Serf, members::Status, roster::Row};

/// Serf's append-only snapshot file is not compacted while it has at most this many bytes.
pub(crate) const SNAPSHOT_BYTES_MIN: usize = 128 * 1024;

/// The estimated size of one member's line in Serf's snapshot file, in bytes. It is used to decide when to compact the file.
const MEMBER_BYTES: usize = 128;

/// What a gossip member saves on disk in order to rejoin its pool after a restart: the live members, and Serf's Lamport times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// Addresses of the live members, by name.
    pub alive: BTreeMap<String, SocketAddr>,
    /// Latest Lamport times of joins and leaves, of user events, and of queries.
    pub times: [u64; 3],
}

impl Snapshot {
    /// Parses a file. Invalid lines are skipped, as is an incomplete last line. With `rejoins`, a recorded leave is
    /// ignored.
    pub fn read(text: &str, rejoins: bool) -> Self {
        let mut snapshot = Self::default();
        for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            let (key, value) = line.split_once(": ").unwrap_or((line, ""));
            let mut time = |which: usize| {
                if let Ok(time) = value.parse() {
                    snapshot.times[which] = time;
                }
            };
            match key {
                "clock" => time(0),
                "event-clock" => time(1),
                "query-clock" => time(2),
                "alive" => {
                    let member = value.rsplit_once(' ').and_then(|(name, address)| Some((name, address.parse().ok()?)));
                    snapshot.alive.extend(member.map(|(name, address)| (name.to_owned(), address)));
                }
                "not-alive" => drop(snapshot.alive.remove(value)),
                "leave" if !rejoins => snapshot = Self::default(),
                _ => {}
            }
        }
        snapshot
    }

    /// Returns the full text of a Serf snapshot file for this state: one line for each live member and for each Lamport time.
    pub fn write(&self) -> String {
        let mut text = String::new();
        for (name, address) in &self.alive {
            alive_line(&mut text, name, *address);
        }
        for (key, time) in TIME_KEYS.iter().zip(self.times) {
            time_line(&mut text, key, time);
        }
        text
    }

    /// Applies an event and the current Lamport times, and returns the lines to append to the file.
    pub fn follow(&mut self, event: Option<&Event>, now: [u64; 3]) -> String {
        let mut lines = String::new();
        if let Some(Event::Member(change, member)) = event
            && has_line(&member.name)
        {
            match change {
                MemberChange::Joined => {
                    self.alive.insert(member.name.to_string(), member.socket());
                    alive_line(&mut lines, &member.name, member.socket());
                }
                MemberChange::Left | MemberChange::Failed => {
                    self.alive.remove(&*member.name);
                    lines.push_str("not-alive: ");
                    lines.push_str(&member.name);
                    lines.push('\n');
                }
                MemberChange::Updated | MemberChange::Reaped => {}
            }
        }
        for ((key, last), now) in TIME_KEYS.iter().zip(&mut self.times).zip(now) {
            let seen = now.saturating_sub(1);
            if seen > *last {
                *last = seen;
                time_line(&mut lines, key, seen);
            }
        }
        lines
    }

    /// Returns whether a file of `bytes` bytes should be compacted.
    pub fn is_too_long(&self, bytes: usize) -> bool {
        bytes > SNAPSHOT_BYTES_MIN.max(2 * MEMBER_BYTES * self.alive.len())
    }
}

/// Returns true if this member name is safe to write to Serf's line-based snapshot file. A name with a line feed would inject lines.
fn has_line(name: &str) -> bool {
    !name.contains('\n')
}

/// The line in Serf's snapshot file which records that this member has left the pool gracefully.
pub const LEAVE_LINE: &str = "leave\n";

const TIME_KEYS: [&str; 3] = ["clock", "event-clock", "query-clock"];

fn alive_line(text: &mut String, name: &str, address: SocketAddr) {
    let _ = writeln!(text, "alive: {name} {address}");
}

fn time_line(text: &mut String, key: &str, time: u64) {
    let _ = writeln!(text, "{key}: {time}");
}

impl Serf {
    /// Restores the Lamport clocks from a snapshot, so that user events and queries from before it are not delivered
    /// again.
    pub fn resume(&mut self, snapshot: &Snapshot) {
        let state = &mut self.list.delegate;
        let [clock, event, query] = snapshot.times;
        state.clock.witness(clock);
        state.event_clock.witness(event);
        state.query_clock.witness(query);
        state.event_time_min = state.event_clock.time();
        state.query_time_min = state.query_clock.time();
    }

    /// Returns the addresses of the live members by name, as a [`Snapshot`] has them.
    pub fn alive_members(&self) -> BTreeMap<String, SocketAddr> {
        let is_there = |row: &Row<'_>| matches!(row.known.status, Status::Alive | Status::Leaving);
        let members = self.list.delegate.members.iter().filter(is_there).map(|row| row.node);
        members.filter(|node| has_line(node.name())).map(|node| (node.name().to_owned(), node.socket())).collect()
    }

    /// Returns the current Lamport times, for [`Snapshot::follow`].
    pub fn times(&self) -> [u64; 3] {
        let state = &self.list.delegate;
        [state.clock.time(), state.event_clock.time(), state.query_clock.time()]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use bytes::Bytes;

    use super::*;
    use crate::{Config, Node, SerfConfig, Tags, Versions};

    const FILE: &str =
        "alive: a 127.0.0.1:1\nalive: b c [::1]:2\nclock: 7\nnot-alive: a\nevent-clock: 3\n# note\nalive: cut 127.";

    #[test]
    fn the_last_line_about_a_member_counts() {
        let snapshot = Snapshot::read(FILE, false);
        assert_eq!(snapshot.times, [7, 3, 0]);
        assert_eq!(snapshot.alive, BTreeMap::from([("b c".to_owned(), "[::1]:2".parse().unwrap())]));
        assert_eq!(Snapshot::read(&snapshot.write(), false), snapshot);
    }

    #[test]
    fn a_leave_is_forgotten_only_by_members_that_rejoin() {
        let text = format!("{FILE}\n{LEAVE_LINE}");
        assert_eq!(Snapshot::read(&text, false), Snapshot::default());
        assert_eq!(Snapshot::read(&text, true).alive.len(), 1);
    }

    #[test]
    fn any_times_in_a_file_can_be_continued() {
        let (now, address) = (Instant::now(), "127.0.0.1:1".parse().unwrap());
        for time in [0, 7, u64::MAX] {
            let mut serf = Serf::new(SerfConfig::new("a", Tags::new(), Config::lan()), address, 1, now).unwrap();
            serf.resume(&Snapshot::read(&format!("clock: {time}\nevent-clock: {time}\nquery-clock: {time}\n"), false));
            serf.fire_event("deploy", b"", false, now).unwrap();
            let is_user_event = |event| matches!(event, Event::User { .. });
            assert!(std::iter::from_fn(|| serf.poll_event()).any(is_user_event), "{time}");
        }
    }

    #[test]
    fn a_name_adds_no_lines() {
        let (now, mut snapshot) = (Instant::now(), Snapshot::default());
        let node = Node {
            name: "x 1.1.1.1:1\nleave\nalive: y".into(),
            address: [10, 0, 0, 2].into(),
            port: 1,
            meta: Bytes::new(),
            versions: Versions::default(),
        };
        let event = Event::Member(MemberChange::Joined, crate::serf::member_of(&node, Status::Alive, now));
        assert_eq!((snapshot.follow(Some(&event), [0; 3]), snapshot), (String::new(), Snapshot::default()));
    }

    #[test]
    fn times_are_written_when_they_grow() {
        let mut snapshot = Snapshot::default();
        assert_eq!(snapshot.follow(None, [1, 1, 1]), "");
        assert_eq!(snapshot.follow(None, [5, 1, 2]), "clock: 4\nquery-clock: 1\n");
        assert_eq!(snapshot.follow(None, [5, 1, 2]), "");
    }
}
