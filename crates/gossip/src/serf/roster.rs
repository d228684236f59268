//! Serf's member list, sorted by name.
use std::{borrow::Borrow, cmp::Ordering, collections::BTreeMap, sync::Arc, time::Instant};

use super::members::{Member, Status, decode_tags};
use crate::{
    coordinate::MemberCoordinate,
    moment::{Epoch, Moment},
    shared_node::SharedNode,
};

/// Serf's state for one member. It is kept small, because there is one for each member: name, address and tags are in
/// the [`SharedNode`] that Serf shares with memberlist.
#[derive(Debug)]
pub(super) struct RosterEntry {
    pub(super) status: Status,
    /// Lamport time of the member's last join or leave.
    pub(super) status_time: u64,
    /// Time of the last change of its state.
    pub(super) since: Moment,
    /// Its network coordinate and recent round-trip times, or `None` if it has not been probed yet.
    pub(super) measured: Option<Box<MemberCoordinate>>,
}

/// A member's record as a map key that compares by name.
#[derive(Debug)]
struct ByName(SharedNode);

impl Borrow<[u8]> for ByName {
    fn borrow(&self) -> &[u8] {
        self.0.name_bytes()
    }
}

impl Ord for ByName {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.name_bytes().cmp(other.0.name_bytes())
    }
}

impl PartialOrd for ByName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByName {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ByName {}

/// The records and states of all members.
#[derive(Debug)]
pub(super) struct Roster {
    members: BTreeMap<ByName, RosterEntry>,
    pub(super) epoch: Epoch,
    /// A counter that is incremented whenever any [`Member`] may change, so that callers can tell whether a cached member list is stale.
    pub(super) revision: u64,
}

/// A borrowed entry of Serf's member list: the member's name, address and tags, with Serf's state for it.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) node: &'a SharedNode,
    pub(super) known: &'a RosterEntry,
    epoch: Epoch,
}

/// A copy of a member whose tags are not decoded yet.
pub(crate) struct UndecodedMember {
    node: SharedNode,
    status: Status,
    since: Instant,
}

impl Row<'_> {
    pub(super) fn since(&self) -> Instant {
        self.epoch.instant(self.known.since)
    }

    pub(super) fn unread(&self) -> UndecodedMember {
        UndecodedMember { node: self.node.clone(), status: self.known.status, since: self.since() }
    }

    pub(super) fn member(&self) -> Member {
        self.unread().read()
    }
}

impl UndecodedMember {
    /// Decodes the tags.
    pub(crate) fn read(self) -> Member {
        let Self { node, status, since } = self;
        Member {
            name: node.name().into(),
            address: node.address().to_canonical(),
            port: node.port(),
            tags: Arc::new(decode_tags(node.meta())),
            status,
            versions: node.versions(),
            since,
        }
    }
}

impl Roster {
    pub(super) fn new(now: Instant) -> Self {
        Self { members: BTreeMap::new(), epoch: Epoch::new(now), revision: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        self.members.iter().map(|(ByName(node), known)| Row { node, known, epoch: self.epoch })
    }

    pub(super) fn get(&self, name: &str) -> Option<Row<'_>> {
        let (ByName(node), known) = self.members.get_key_value(name.as_bytes())?;
        Some(Row { node, known, epoch: self.epoch })
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut RosterEntry> {
        self.revision += 1;
        self.members.get_mut(name.as_bytes())
    }

    /// Returns a member's network coordinate and round-trip times.
    ///
    /// They change with every probe and are not part of a [`Member`], so this does not increment `revision`, which would invalidate cached
    /// member lists.
    pub(super) fn measured_mut(&mut self, name: &str) -> Option<&mut Option<Box<MemberCoordinate>>> {
        self.members.get_mut(name.as_bytes()).map(|known| &mut known.measured)
    }

    /// Inserts a member, replacing any member with the same name.
    pub(super) fn put(&mut self, node: SharedNode, known: RosterEntry) {
        self.revision += 1;
        self.members.remove(node.name_bytes()); // `insert` alone would keep the old key, with its old address and tags
        self.members.insert(ByName(node), known);
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<(SharedNode, RosterEntry)> {
        self.revision += 1;
        self.members.remove_entry(name.as_bytes()).map(|(ByName(node), known)| (node, known))
    }
}
