//! The replicated state: a few keys, and a digest of every entry so far.
use std::{any::Any, io, sync::Arc};

use parking_lot::Mutex;
use proconsul_raft::{Entry, Image, Output, StateMachine};
use serde::{Deserialize, Serialize};

use crate::oracle::Oracle;

pub(crate) const KEYS: usize = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Keys {
    pub(crate) index: u64,
    pub(crate) digest: u32,
    /// Number of the last write to each key.
    pub(crate) values: [usize; KEYS],
}

/// Number of the write in a command. It sets the key `number % KEYS` to `number`, and returns the former value.
pub(crate) fn write_of(entry: &Entry) -> Option<usize> {
    (entry.kind == Entry::COMMAND).then(|| usize::from_le_bytes(*entry.data.first_chunk().unwrap()))
}

impl Image for Keys {
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        to.write_all(&serde_json::to_vec(self)?)
    }
}

pub(crate) struct Machine {
    pub(crate) keys: Mutex<Keys>,
    pub(crate) oracle: Arc<Mutex<Oracle>>,
    /// Mutant: snapshots lack a key.
    pub(crate) forgetful: bool,
}

impl StateMachine for Machine {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        let (mut keys, mut oracle) = (self.keys.lock(), self.oracle.lock());
        let apply = |entry: &Entry| {
            oracle.require(entry.index == keys.index + 1, || {
                format!("out of order: {entry:?} after index {}", keys.index)
            });
            let former = write_of(entry).map(|write| std::mem::replace(&mut keys.values[write % KEYS], write));
            keys.index = entry.index;
            keys.digest =
                crc32fast::hash(&[&keys.digest.to_le_bytes()[..], &entry.term.to_le_bytes(), &entry.data].concat());
            oracle.applied(entry, *keys);
            Box::new(former) as Output
        };
        Ok(entries.iter().map(apply).collect())
    }

    fn image(&self) -> Arc<dyn Image> {
        let mut keys = *self.keys.lock();
        if self.forgetful {
            keys.values[0] = 0;
        }
        Arc::new(keys)
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        Ok(Arc::new(serde_json::from_str::<Keys>(&io::read_to_string(from)?)?))
    }

    fn replace(&self, index: u64, image: Arc<dyn Image>) {
        let new = Keys { index, ..*(&*image as &dyn Any).downcast_ref().unwrap() };
        let old = std::mem::replace(&mut *self.keys.lock(), new);
        self.oracle.lock().replaced(old, new);
    }
}
