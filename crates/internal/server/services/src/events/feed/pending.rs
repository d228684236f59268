//! Subjects with changes that are not published yet.
use std::{
    collections::{BTreeMap, HashMap},
    mem,
    sync::Arc,
};

use foldhash::fast::RandomState;
use proconsul_state::{Applied, RecordTable, Snapshot, Watch, WatchIndex, WatchKey, WatchSet};
use slab::Slab;

use crate::events::Subject;

/// Tables that decide on the permissions of a token.
const RIGHTS: [RecordTable; 3] = [RecordTable::AclTokens, RecordTable::AclPolicies, RecordTable::AclRoles];

/// Waiter for a change of permissions. The others have numbers of subjects.
const RIGHTS_WAITER: usize = usize::MAX;

/// Subjects to compare, and the two states to compare them in.
///
/// Memory is bounded by the number of subjects, however many entries are applied before the next comparison.
pub(super) struct Pending {
    /// State that all subscribers have who read everything. Subjects that are not marked are the same in `newest`.
    published: Arc<Snapshot>,
    newest: Arc<Snapshot>,
    /// Subjects that an entry since `published` concerns, with the index of the last such entry.
    marked: BTreeMap<usize, u64>,
    rights: bool,
    replaced: bool,
    /// True while subjects are compared. `published` then stays, since the subjects may get other watches.
    comparing: bool,
    subjects: Slab<Watched>,
    numbers: HashMap<Subject, usize, RandomState>,
    watches: WatchIndex<usize>,
}

/// Subject with the keys of its watches.
struct Watched {
    subject: Subject,
    keys: Vec<WatchKey>,
}

/// Changes to publish.
pub(super) struct Work {
    pub(super) published: Arc<Snapshot>,
    pub(super) newest: Arc<Snapshot>,
    /// Subjects that may differ, with the index of the last entry that concerns each.
    pub(super) subjects: Vec<(Subject, u64)>,
    /// True if the permissions of some token may differ.
    pub(super) rights: bool,
    /// True if the store was replaced. No subscriber has the state `published` then.
    pub(super) replaced: bool,
}

impl Pending {
    pub(super) fn new(newest: Arc<Snapshot>) -> Self {
        let mut watches = WatchIndex::new();
        for table in RIGHTS {
            watches.insert(&Watch::Records(table), RIGHTS_WAITER);
        }
        Self {
            published: Arc::clone(&newest),
            newest,
            marked: BTreeMap::new(),
            rights: false,
            replaced: false,
            comparing: false,
            subjects: Slab::new(),
            numbers: HashMap::default(),
            watches,
        }
    }

    /// Adds entries, of which `newest` shows the last. True if there is something to publish.
    pub(super) fn add(&mut self, applied: &[Applied], newest: Arc<Snapshot>) -> bool {
        let mut found = Vec::new();
        if !self.subjects.is_empty() {
            applied.iter().for_each(|applied| self.watches.affected(&applied.changes, &mut found));
        }
        for waiter in found {
            match waiter {
                RIGHTS_WAITER => self.rights = true,
                subject => _ = self.marked.insert(subject, newest.index),
            }
        }
        self.newest = newest;
        self.settle();
        !self.is_settled()
    }

    /// Starts over with another store.
    pub(super) fn replace(&mut self, newest: Arc<Snapshot>) {
        self.marked.clear();
        self.rights = false;
        self.replaced = true;
        self.published = Arc::clone(&newest);
        self.newest = newest;
    }

    /// Takes the work. Subjects may be watched, and compared in what is returned, until [`finish`](Self::finish).
    pub(super) fn take(&mut self) -> Work {
        self.comparing = true;
        let marked = mem::take(&mut self.marked).into_iter();
        let subjects = marked.filter_map(|(number, index)| Some((self.subjects.get(number)?.subject.clone(), index)));
        Work {
            subjects: subjects.collect(),
            published: mem::replace(&mut self.published, Arc::clone(&self.newest)),
            newest: Arc::clone(&self.newest),
            rights: mem::take(&mut self.rights),
            replaced: mem::take(&mut self.replaced),
        }
    }

    /// Ends what [`take`](Self::take) began.
    pub(super) fn finish(&mut self) {
        self.comparing = false;
        self.settle();
    }

    /// Sets the watches of a subject, as collected from `at`, the snapshot that was taken last. True if they differ from its old watches.
    pub(super) fn watch(&mut self, subject: &Subject, found: &WatchSet, at: &Arc<Snapshot>) -> bool {
        let number = match self.numbers.get(subject) {
            Some(number) => *number,
            None => {
                let number = self.subjects.insert(Watched { subject: subject.clone(), keys: Vec::new() });
                self.numbers.insert(subject.clone(), number);
                number
            }
        };
        let keys = found.watches().iter().map(|watch| self.watches.key(watch));
        let known = &mut self.subjects[number].keys;
        if keys.clone().eq(known.iter().copied()) {
            return false;
        }
        let keys: Vec<_> = keys.collect();
        for key in mem::replace(known, keys.clone()) {
            self.watches.remove_key(key, number);
        }
        for key in keys {
            self.watches.insert_key(key, number);
        }
        // Entries since then were not looked up under the new watches.
        if !Arc::ptr_eq(at, &self.newest) {
            self.marked.insert(number, self.newest.index);
        }
        true
    }

    /// Removes a subject without subscribers.
    pub(super) fn forget(&mut self, subject: &Subject) {
        let Some(number) = self.numbers.remove(subject) else { return };
        for key in self.subjects.remove(number).keys {
            self.watches.remove_key(key, number);
        }
        self.marked.remove(&number);
        self.settle();
    }

    fn is_settled(&self) -> bool {
        self.marked.is_empty() && !self.rights && !self.replaced
    }

    /// Moves on to the newest state if no subject differs in it, so that the older one is freed.
    fn settle(&mut self) {
        if !self.comparing && self.is_settled() {
            self.published = Arc::clone(&self.newest);
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_state::Store;
    use proconsul_structs::kvs::{DirEntry, KvOp, KvsRequest};

    use super::*;
    use crate::events::{Topic, watches};

    struct World {
        store: Store,
        pending: Pending,
    }

    impl World {
        fn new() -> Self {
            let store = Store::new();
            Self { pending: Pending::new(store.snapshot()), store }
        }

        fn set(&mut self, index: u64, key: &str) -> bool {
            let dir_ent = DirEntry { key: key.into(), ..DirEntry::default() };
            let request = KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() };
            let applied = self.store.apply(index, &proconsul_state::Entry::Kvs(Box::new(request)));
            self.pending.add(&[applied], self.store.snapshot())
        }

        fn watch(&mut self, subject: &Subject, at: &Arc<Snapshot>) {
            let mut found = WatchSet::new();
            watches(at, subject, &mut found);
            self.pending.watch(subject, &found, at);
        }
    }

    fn keys(prefix: &str) -> Subject {
        Subject::named(Topic::Keys, b"", prefix.as_bytes()).expect("it has named subjects")
    }

    #[test]
    fn an_entry_that_is_applied_while_a_subject_is_read_concerns_it() {
        let mut world = World::new();
        let before = world.pending.take();
        world.set(11, "a");
        world.watch(&keys("a"), &before.newest);
        world.pending.finish();
        let work = world.pending.take();
        assert_eq!(work.subjects, [(keys("a"), 11)]);
        assert!(Arc::ptr_eq(&work.published, &before.newest), "the entry is behind the state to compare with");
        assert_eq!(work.newest.index, 11);
    }

    #[test]
    fn a_state_is_kept_only_while_a_subject_differs_from_it() {
        let mut world = World::new();
        let before = world.pending.take();
        world.watch(&keys("a"), &before.newest);
        world.pending.finish();
        assert!(!world.set(11, "elsewhere") && world.set(12, "a") && world.set(13, "elsewhere"));
        let work = world.pending.take();
        assert_eq!((work.published.index, work.newest.index), (11, 13));
        assert_eq!(work.subjects, [(keys("a"), 12)]);
        world.pending.finish();
        world.set(14, "a");
        world.pending.forget(&keys("a"));
        assert!(!world.set(15, "a") && world.pending.take().subjects.is_empty());
    }
}
