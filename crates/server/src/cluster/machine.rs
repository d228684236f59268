//! Adapts the state store to Raft's state machine interface.
use std::{
    any::Any,
    io,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Instant,
};

use parking_lot::Mutex;
use proconsul_msgpack::internal::decoding_stored;
use proconsul_raft::{self as raft, Image, Output, StateMachine};
use proconsul_router::ErrorChain;
use proconsul_state::{
    Entry, Outcome, Snapshot, Store,
    snapshot::{Restore, SaveError, write_snapshot},
};
use proconsul_structs::raft::{IGNORE_UNKNOWN_TYPE_FLAG, MessageType};

use super::{chunks::Chunks, store_check::Checkpoints};
use crate::side_effects::SideEffects;

/// Bytes of one read from a snapshot.
const READ_BYTES: usize = 256 << 10;

/// The store, with the chunks that are on their way into it. The output of a whole command is an [`AppliedCommand`].
pub(crate) struct StoreMachine {
    store: Arc<Store>,
    chunks: Mutex<Chunks>,
    pub(super) checkpoints: Checkpoints,
}

/// The outcome of a command, and the time in which its batch was applied.
pub(super) struct AppliedCommand {
    pub(super) outcome: Outcome,
    pub(super) side_effects: SideEffects,
    pub(super) time: Range<Instant>,
}

/// Tables of one moment. They are encoded in Consul's snapshot format.
pub(super) struct StoreImage(pub(super) Snapshot);

impl StoreMachine {
    pub(crate) fn new(store: Arc<Store>) -> Self {
        Self { store, chunks: Mutex::default(), checkpoints: Checkpoints::default() }
    }

    /// Decodes the command that an entry holds or completes; `None`: there is none.
    fn decode(&self, entry: &raft::Entry) -> Result<Option<Entry>, String> {
        // A committed entry is past refusing, so the limits for requests do not apply to it.
        let decode =
            |bytes: &[u8]| decoding_stored(|| Entry::decode(bytes)).map_err(|error| ErrorChain(&error).to_string());
        // Consul's log verifier keeps its sums in the extensions of its checkpoints.
        let verifier = u8::from(MessageType::LogVerifierCheckpoint) | IGNORE_UNKNOWN_TYPE_FLAG;
        if entry.kind != raft::Entry::COMMAND {
            Ok(None)
        } else if entry.extensions.is_empty()
            || matches!(entry.data[..], [kind, _] if kind == verifier && is_verifiers(entry))
        {
            decode(&entry.data).map(Some)
        } else {
            self.chunks.lock().add(entry)?.as_deref().map(decode).transpose()
        }
    }

    fn apply_all(&self, entries: &[raft::Entry], outputs: &mut Vec<Output>) -> Result<(), String> {
        let began = Instant::now();
        let stop = |entry: &raft::Entry, cause| {
            format!("the log entry at index {} is not applied: {cause}. Run a version that can apply it", entry.index)
        };
        let decoded = entries.iter().map(|entry| self.decode(entry).map_err(|cause| stop(entry, cause)));
        let commands = decoded.collect::<Result<Vec<_>, _>>()?;
        // Entries without a command move the store's index, too.
        let indexed = entries
            .iter()
            .zip(&commands)
            .map(|(at, command)| (at.index, command.as_ref().unwrap_or(&Entry::Checkpoint)));
        let applied = catch_unwind(AssertUnwindSafe(|| self.store.apply_all(indexed))).map_err(|_| {
            format!("applying the log after index {} has panicked; please report this", self.store.snapshot().index)
        })?;
        let time = began..Instant::now();
        outputs.extend(applied.into_iter().zip(&commands).map(|(applied, command)| match command {
            Some(command) => {
                let side_effects = SideEffects::of(command, applied.changes);
                Box::new(AppliedCommand { outcome: applied.outcome, side_effects, time: time.clone() }) as Output
            }
            None => Box::new(()),
        }));
        Ok(())
    }
}

/// True if the extensions begin with the mark of raft-wal's verifier.
fn is_verifiers(entry: &raft::Entry) -> bool {
    entry.extensions.starts_with(&0xafd1_f9d6_0392_a503_u64.to_le_bytes())
}

impl StateMachine for StoreMachine {
    fn apply(&self, entries: &[raft::Entry]) -> Result<Vec<Output>, String> {
        let is_barrier = |entry: &raft::Entry| entry.kind == raft::Entry::BARRIER;
        let mut outputs = Vec::with_capacity(entries.len());
        for run in entries.split_inclusive(is_barrier) {
            self.apply_all(run, &mut outputs)?;
            if run.last().is_some_and(is_barrier) {
                self.checkpoints.keep(self.store.snapshot());
            }
        }
        Ok(outputs)
    }

    fn image(&self) -> Arc<dyn Image> {
        let mut snapshot = Snapshot::clone(&self.store.snapshot());
        snapshot.tables.restore_chunking(self.chunks.lock().clone().into());
        snapshot.tables.round_up_own_indexes();
        Arc::new(StoreImage(snapshot))
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, ErrorChain(&error).to_string());
        let (mut restore, mut piece) = (Restore::new(), vec![0; READ_BYTES]);
        let began = Instant::now();
        let snapshot = loop {
            match from.read(&mut piece)? {
                0 => break restore.finish().map_err(invalid)?,
                read => restore.feed(&piece[..read]).map_err(invalid)?,
            }
        };
        metrics::gauge!(proconsul_types::internal::metric::RAFT_FSM_LAST_RESTORE_DURATION.name)
            .set(began.elapsed().as_secs_f64() * 1000.0);
        Ok(Arc::new(StoreImage(snapshot)))
    }

    fn replace(&self, index: u64, image: Arc<dyn Image>) {
        #[expect(clippy::expect_used, reason = "every image that this Raft has is made here, or by the log's restore")]
        let StoreImage(snapshot) = (&*image as &dyn Any).downcast_ref().expect("an image of the store");
        let mut tables = snapshot.tables.clone();
        *self.chunks.lock() = tables.saved_chunking().into();
        tables.restore_chunking(Chunks::default().into());
        self.store.replace(Snapshot { index, tables });
    }
}

impl Image for StoreImage {
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        write_snapshot(&self.0, to).map_err(|error| match error {
            SaveError::Io(error) => error,
            other => io::Error::other(other),
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proconsul_state::WatchSet;
    use proconsul_structs::{
        catalog::RegisterRequest,
        kvs::{DirEntry, KvOp, KvsRequest},
        service::NodeService,
    };

    use super::*;
    use crate::cluster::chunks::{CHUNK_BYTES, split};

    fn set(bytes: usize) -> Bytes {
        let dir_ent = DirEntry { key: "k".into(), value: Some(vec![7; bytes].into()), ..DirEntry::default() };
        Entry::Kvs(Box::new(KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() })).encode().unwrap().into()
    }

    fn entries(contents: impl IntoIterator<Item = (Bytes, Bytes)>) -> Vec<raft::Entry> {
        let entry =
            |(index, (data, extensions))| raft::Entry { index, term: 2, data, extensions, ..Default::default() };
        (1..).zip(contents).map(entry).collect()
    }

    fn stored(machine: &StoreMachine) -> Option<(usize, u64)> {
        let snapshot = machine.store.snapshot();
        let entry = snapshot.kv_get(&"k".into(), &mut WatchSet::off()).unwrap().entry?;
        Some((entry.value.as_ref()?.len(), entry.raft_index.modify_index))
    }

    #[test]
    fn a_snapshot_between_the_chunks_of_a_command_loses_none() {
        let chunks = entries(split(&set(2 * CHUNK_BYTES), 9));
        let (first, second) = (StoreMachine::new(Arc::default()), StoreMachine::new(Arc::default()));
        first.apply(&chunks[..2]).unwrap();
        assert_eq!(stored(&first), None);
        let mut bytes = Vec::new();
        first.image().write(&mut bytes).unwrap();
        second.replace(2, second.read(&mut &bytes[..]).unwrap());
        assert!(second.apply(&chunks[2..]).unwrap()[0].is::<AppliedCommand>());
        assert_eq!(stored(&second), Some((2 * CHUNK_BYTES, 3)));
    }

    #[test]
    fn a_snapshot_has_no_index_that_consuls_lacks() {
        let (machine, mut bytes) = (StoreMachine::new(Arc::default()), Vec::new());
        // The second write changes no count, so the index of usage stays behind that of the keys.
        machine.apply(&entries([set(1), set(2)].map(|data| (data, Bytes::new())))).unwrap();
        machine.image().write(&mut bytes).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("proconsul."));
    }

    #[test]
    fn a_committed_value_that_is_too_deep_for_a_request_is_applied_and_saved() {
        let mut service = NodeService { id: "web".into(), service: "web".into(), ..NodeService::default() };
        service.proxy.config = Some([("deep".into(), proconsul_msgpack::Value::from("here"))].into());
        let request = RegisterRequest { node: "n".into(), service: Some(service), ..RegisterRequest::default() };
        let mut data = Entry::Register(Box::new(request)).encode().unwrap();
        let (at, lists) = (data.windows(5).position(|bytes| bytes == b"\xa4here").unwrap(), [0x91; 5000]);
        data.splice(at..at, lists);
        assert!(Entry::decode(&data).is_err());
        let (machine, mut first, mut second) = (StoreMachine::new(Arc::default()), Vec::new(), Vec::new());
        machine.apply(&entries([(data.into(), Bytes::new())])).unwrap();
        machine.image().write(&mut first).unwrap();
        machine.read(&mut &first[..]).unwrap().write(&mut second).unwrap();
        assert!(first == second && first.windows(lists.len()).any(|bytes| bytes == lists));
    }

    #[test]
    fn chunks_of_two_terms_make_no_command() {
        let (mut chunks, machine) = (entries(split(&set(CHUNK_BYTES), 9)), StoreMachine::new(Arc::default()));
        chunks[1].term = 3;
        assert!(!machine.apply(&chunks).unwrap()[1].is::<AppliedCommand>());
        assert_eq!(stored(&machine), None);
    }

    #[test]
    fn an_entry_that_cannot_be_applied_is_named_and_nothing_after_it_is_applied() {
        let index = MessageType::Index;
        for (kind, name) in [(100, "unknown type 100"), (index.into(), index.name())] {
            let machine = StoreMachine::new(Arc::default());
            let log = entries([Bytes::from(vec![kind, 0xc0]), set(1)].map(|data| (data, Bytes::new())));
            let error = machine.apply(&log).unwrap_err();
            assert!(error.contains("at index 1") && error.contains(name), "{error}");
            assert_eq!(machine.store.snapshot().index, 0);
        }
    }

    #[test]
    fn a_checkpoint_of_consuls_log_verifier_is_no_chunk() {
        let sums = [&[0x03, 0xa5, 0x92, 0x03, 0xd6, 0xf9, 0xd1, 0xaf][..], &[1; 16]].concat();
        let machine = StoreMachine::new(Arc::default());
        machine.apply(&entries([(Bytes::from_static(&[41 | 128, 0xc0]), sums.into())])).unwrap();
        assert_eq!(machine.store.snapshot().index, 1);
    }
}
