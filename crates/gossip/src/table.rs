//! Members of a pool, by name and in the order in which they are probed.
use std::{hash::BuildHasher, time::Instant};

use fastrand::Rng;
use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::{
    moment::{Epoch, Moment},
    node::State,
    shared_node::SharedNode,
};

/// A member, as the local member sees it. There is one record for each member of the pool, so data that few members have is stored
/// elsewhere.
#[derive(Debug)]
pub(crate) struct MemberRecord {
    pub(crate) node: SharedNode,
    /// Time of the last change of `state`.
    pub(crate) since: Moment,
    pub(crate) incarnation: u32,
    pub(crate) state: State,
}

/// Members in a random order.
#[derive(Debug)]
pub(crate) struct Table {
    members: Vec<MemberRecord>,
    by_name: HashTable<u32>,
    hasher: RandomState,
    pub(crate) epoch: Epoch,
}

impl Table {
    pub(crate) fn new(now: Instant) -> Self {
        Self { members: Vec::new(), by_name: HashTable::new(), hasher: RandomState::default(), epoch: Epoch::new(now) }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, MemberRecord> {
        self.members.iter()
    }

    pub(crate) fn at(&self, place: usize) -> Option<&MemberRecord> {
        self.members.get(place)
    }

    fn place(&self, name: &str) -> Option<usize> {
        let hash = self.hasher.hash_one(name.as_bytes());
        let is_it = |place: &u32| self.members[*place as usize].node.name_bytes() == name.as_bytes();
        self.by_name.find(hash, is_it).map(|place| *place as usize)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&MemberRecord> {
        self.place(name).map(|place| &self.members[place])
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut MemberRecord> {
        self.place(name).map(|place| &mut self.members[place])
    }

    /// Adds a member unless its name is known. It gets a random position, so that the members of a pool do not all
    /// probe it at the same time, at the end of their rounds.
    pub(crate) fn insert(&mut self, member: MemberRecord, random: &mut Rng) {
        if !self.push(member) {
            return;
        }
        let last = self.members.len() - 1;
        let place = random.usize(..=last);
        if place != last {
            self.swap(place, last);
        }
    }

    /// Adds a member at the end, unless its name is known. Returns whether it did.
    pub(crate) fn push(&mut self, member: MemberRecord) -> bool {
        let (name, place) = (member.node.name_bytes(), self.members.len());
        let hash = self.hasher.hash_one(name);
        if self.by_name.find(hash, |place| self.members[*place as usize].node.name_bytes() == name).is_some() {
            return false;
        }
        if place == self.members.capacity() {
            // Doubling would leave up to half of the memory unused.
            self.members.reserve_exact((place / 8).max(4));
        }
        self.members.push(member);
        let Self { members, by_name, hasher, .. } = self;
        by_name.insert_unique(hash, place as u32, |place| hasher.hash_one(members[*place as usize].node.name_bytes()));
        true
    }

    /// Reserves capacity for `more` further members.
    pub(crate) fn reserve(&mut self, more: usize) {
        let Self { members, by_name, hasher, .. } = self;
        members.reserve_exact(more);
        by_name.reserve(more, |place| hasher.hash_one(members[*place as usize].node.name_bytes()));
    }

    fn index(&mut self, place: usize) {
        let Self { members, by_name, hasher, .. } = self;
        let hash = |place: usize| hasher.hash_one(members[place].node.name_bytes());
        by_name.insert_unique(hash(place), place as u32, |place| hash(*place as usize));
    }

    fn index_all(&mut self) {
        self.by_name = HashTable::with_capacity(self.members.len());
        for place in 0..self.members.len() {
            self.index(place);
        }
    }

    fn swap(&mut self, one: usize, other: usize) {
        let Self { members, by_name, hasher, .. } = self;
        let [hash, other_hash] = [one, other].map(|place| hasher.hash_one(members[place].node.name_bytes()));
        // The index finds an entry by its hash and its position. Give the first entry a placeholder position during the
        // swap, so that the two entries are never equal, even if their hashes collide.
        if let Some(place) = by_name.find_mut(hash, |place| *place as usize == one) {
            *place = u32::MAX;
        }
        if let Some(place) = by_name.find_mut(other_hash, |place| *place as usize == other) {
            *place = one as u32;
        }
        if let Some(place) = by_name.find_mut(hash, |place| *place == u32::MAX) {
            *place = other as u32;
        }
        members.swap(one, other);
    }

    /// Drops members that `keep` rejects, and shuffles the others.
    pub(crate) fn shuffle(&mut self, keep: impl FnMut(&MemberRecord) -> bool, random: &mut Rng) {
        self.members.retain(keep);
        self.members.shrink_to(self.members.len() + self.members.len() / 8);
        random.shuffle(&mut self.members);
        self.index_all();
    }

    /// Picks up to `count` distinct members that `fits` accepts.
    pub(crate) fn pick(&self, count: usize, random: &mut Rng, fits: impl Fn(&MemberRecord) -> bool) -> Vec<SharedNode> {
        let mut picked: Vec<SharedNode> = Vec::with_capacity(count);
        // As in memberlist's `kRandomNodes`, a limited number of random draws almost always finds enough members in a
        // small pool, and avoids a scan of a large one.
        for _ in 0..3 * self.len() {
            if picked.len() >= count {
                break;
            }
            let member = &self.members[random.usize(..self.len())];
            if fits(member) && !picked.iter().any(|node| node.is_clone_of(&member.node)) {
                picked.push(member.node.clone());
            }
        }
        picked
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::node::Versions;

    fn member(name: &str, table: &Table) -> MemberRecord {
        let node = SharedNode::new(name, IpAddr::from([127, 0, 0, 1]), 1, &[], Versions::default());
        MemberRecord { node, incarnation: 0, state: State::Alive, since: table.epoch.moment(Instant::now()) }
    }

    #[test]
    fn members_are_found_by_name_wherever_they_stand() {
        let mut random = Rng::with_seed(1);
        let mut table = Table::new(Instant::now());
        let names: Vec<String> = (0..500).map(|number| format!("node-{number}")).collect();
        for name in &names {
            let member = member(name, &table);
            table.insert(member, &mut random);
        }
        let all_found = |table: &Table, names: &[String]| {
            names.iter().all(|name| table.get(name).is_some_and(|member| member.node.name() == *name))
        };
        assert!(all_found(&table, &names));
        assert!(table.get("node-500").is_none());
        assert_ne!(table.at(0).map(|member| member.node.name()), Some("node-0"), "the order is random");
        table.shuffle(|member| !member.node.name().ends_with('7'), &mut random);
        let (gone, left): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| name.ends_with('7'));
        assert!(all_found(&table, &left));
        assert!(gone.iter().all(|name| table.get(name).is_none()));
        assert_eq!(table.pick(3, &mut random, |member| member.node.name().starts_with("node-1")).len(), 3);
        assert_eq!(table.pick(3, &mut random, |member| member.node.name() == "node-1").len(), 1);
    }
}
