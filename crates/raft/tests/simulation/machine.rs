//! The replicated state: a few keys, and a digest of every entry so far.
use std::{
    any::Any,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_raft::{Entry, Image, Output, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::{Mutant, coverage::count, oracle::Oracle, recovery::Backup};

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

/// Keys whose snapshot ends in this many spaces.
struct Padded(Keys, usize);

impl Image for Padded {
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        self.0.write(to).and_then(|()| to.write_all(&vec![b' '; self.1]))
    }
}

/// How far a state machine's content can be trusted.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// The server starts. Its snapshot may be of a restore or recovery that the cluster does not take.
    Starting,
    /// It has started with such a snapshot, and nobody has read it.
    Unconfirmed,
    /// All that it shows from now on must be committed.
    Confirmed,
}

pub(crate) struct Machine {
    pub(crate) keys: Mutex<Keys>,
    phase: Mutex<Phase>,
    /// A client has read the state.
    pub(crate) was_read: AtomicBool,
    /// Time that the next batch of entries takes.
    pub(crate) next_delay: Mutex<Option<Duration>>,
    pub(crate) snapshot_padding: usize,
    oracle: Arc<Mutex<Oracle>>,
    mutant: Option<Mutant>,
}

impl Machine {
    pub(crate) fn new(oracle: Arc<Mutex<Oracle>>, mutant: Option<Mutant>) -> Self {
        Self {
            keys: Mutex::default(),
            phase: Mutex::new(Phase::Starting),
            was_read: false.into(),
            next_delay: Mutex::default(),
            snapshot_padding: 0,
            oracle,
            mutant,
        }
    }

    pub(crate) fn started(&self) {
        *self.phase.lock() = Phase::Unconfirmed;
    }
}

impl StateMachine for Machine {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        let (mut keys, mut oracle, mut phase) = (self.keys.lock(), self.oracle.lock(), self.phase.lock());
        // A recovery applies the whole log, committed or not.
        let is_checked = !(*phase == Phase::Starting && oracle.is_recovering);
        if is_checked {
            oracle.shown(*keys);
        }
        if *phase == Phase::Unconfirmed {
            *phase = Phase::Confirmed;
        }
        let apply = |entry: &Entry| {
            oracle.require(entry.index == keys.index + 1, || {
                format!("out of order: {entry:?} after index {}", keys.index)
            });
            let write = write_of(entry).filter(|_| self.mutant != Some(Mutant::OwnLimit) || entry.data.len() < 300);
            let former = write.map(|write| std::mem::replace(&mut keys.values[write % KEYS], write));
            keys.index = entry.index;
            keys.digest =
                crc32fast::hash(&[&keys.digest.to_le_bytes()[..], &entry.term.to_le_bytes(), &entry.data].concat());
            if is_checked {
                oracle.applied(entry, *keys);
            }
            Box::new(former) as Output
        };
        Ok(entries.iter().map(apply).collect())
    }

    /// Applies entries as a thread of its own would: beside the server's tasks, and at times for longer than an election takes.
    fn schedule(&self, job: Box<dyn FnOnce() + Send>) {
        let Some(delay) = self.next_delay.lock().take() else { return job() };
        count("entries applied slowly");
        tokio::spawn(async move {
            sleep(delay).await;
            job();
        });
    }

    fn image(&self) -> Arc<dyn Image> {
        let mut keys = *self.keys.lock();
        if self.mutant == Some(Mutant::IncompleteSnapshot) {
            keys.values[0] = 0;
        }
        Arc::new(Padded(keys, self.snapshot_padding))
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        Ok(Arc::new(serde_json::from_str::<Keys>(&io::read_to_string(from)?)?))
    }

    fn replace(&self, index: u64, image: Arc<dyn Image>) {
        let image = &*image as &dyn Any;
        let keys = image.downcast_ref().or(image.downcast_ref().map(|backup: &Backup| &backup.keys));
        let keys = keys.or(image.downcast_ref().map(|Padded(keys, _)| keys)).unwrap();
        let (new, mut oracle, mut phase) = (Keys { index, ..*keys }, self.oracle.lock(), self.phase.lock());
        let old = std::mem::replace(&mut *self.keys.lock(), new);
        let was_read = self.was_read.load(Relaxed);
        if *phase == Phase::Starting {
            count("snapshot loaded");
        } else if index == 0 && !was_read {
            count("state emptied by a rollback");
        } else {
            count("snapshot installed over a state");
            let is_forward = new.index >= old.index || *phase == Phase::Unconfirmed && !was_read;
            oracle.require(is_forward, || format!("state went back from {} to {}", old.index, new.index));
            oracle.shown(new);
            *phase = Phase::Confirmed;
        }
    }
}
