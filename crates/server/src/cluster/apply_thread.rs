//! A thread of its own for the state machine, so that a costly entry delays no heartbeat, vote or commit. Raft applies
//! the frequent, cheap entries itself.
use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_raft::{Entry, Image, Output, StateMachine};
use proconsul_structs::raft::MessageType;
use proconsul_types::metric;

use super::runtime::{SATURATION_PERIOD, record_saturation};

type Job = Box<dyn FnOnce() + Send>;

/// Jobs that wait for the thread. Raft schedules one at a time; further committed entries wait in its log.
const JOBS_MAX: usize = 1;

/// Bytes of the largest batch of entries that Raft applies itself.
const BRIEF_BYTES_MAX: usize = 128 << 10;

/// Types of the entries that Raft applies itself. A transaction or a config entry of a few bytes can read the whole state store.
const BRIEF_TYPES: [MessageType; 6] = [
    MessageType::Register,
    MessageType::Deregister,
    MessageType::Kvs,
    MessageType::Session,
    MessageType::CoordinateBatchUpdate,
    MessageType::ConnectCaLeaf,
];

/// A state machine whose costly entries are applied on the thread `apply`, which ends when this is dropped.
pub(super) struct OnApplyThread<M> {
    machine: Arc<M>,
    jobs: SyncSender<Job>,
    /// Time spent applying entries, on any thread, since the saturation was last recorded.
    busy: Arc<Mutex<Duration>>,
}

impl<M> OnApplyThread<M> {
    pub(super) fn start(machine: Arc<M>) -> io::Result<Self> {
        let (jobs, queue) = sync_channel::<Job>(JOBS_MAX);
        let busy = Arc::<Mutex<Duration>>::default();
        let reported = Arc::clone(&busy);
        thread::Builder::new().name("apply".into()).spawn(move || run(&queue, &reported))?;
        Ok(Self { machine, jobs, busy })
    }
}

/// Runs jobs until their sender is gone, and records the state machine's saturation.
fn run(queue: &Receiver<Job>, busy: &Mutex<Duration>) {
    let mut period_began = Instant::now();
    loop {
        match queue.recv_timeout(SATURATION_PERIOD) {
            Ok(job) => job(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let elapsed = period_began.elapsed();
        if elapsed >= SATURATION_PERIOD {
            record_saturation(&metric::RAFT_THREAD_FSM_SATURATION, std::mem::take(&mut busy.lock()), elapsed);
            period_began += elapsed;
        }
    }
}

impl<M: StateMachine> StateMachine for OnApplyThread<M> {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        self.machine.apply(entries)
    }

    /// A transaction's results can be as large as the state store, so each is freed before the next transaction is applied.
    fn apply_awaited(&self, entries: &[Entry], awaited: &[bool]) -> Result<Vec<Output>, String> {
        let may_be_transaction =
            |entry: &Entry| entry.data.first() == Some(&MessageType::Txn.into()) || !entry.extensions.is_empty();
        let (mut outputs, mut awaited) = (Vec::with_capacity(entries.len()), awaited.iter());
        let began = Instant::now();
        for run in entries.split_inclusive(may_be_transaction) {
            let applied = self.machine.apply(run)?.into_iter().zip(&mut awaited);
            outputs.extend(applied.map(|(output, is_awaited)| if *is_awaited { output } else { Box::new(()) }));
        }
        *self.busy.lock() += began.elapsed();
        Ok(outputs)
    }

    fn is_brief(&self, entries: &[Entry]) -> bool {
        let has_brief_type = |entry: &Entry| BRIEF_TYPES.iter().any(|kind| entry.data.first() == Some(&(*kind).into()));
        entries.iter().all(|entry| entry.kind != Entry::COMMAND || entry.extensions.is_empty() && has_brief_type(entry))
            && entries.iter().map(Entry::size).sum::<usize>() <= BRIEF_BYTES_MAX
    }

    fn schedule(&self, job: Job) {
        // If the thread has panicked the job is dropped, and Raft stops the server for that.
        let _ended = self.jobs.send(job);
    }

    fn image(&self) -> Arc<dyn Image> {
        self.machine.image()
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        self.machine.read(from)
    }

    fn replace(&self, index: u64, image: Arc<dyn Image>) {
        self.machine.replace(index, image);
    }
}

#[cfg(test)]
mod tests {
    use proconsul_state::Outcome;
    use proconsul_structs::txn::TxnRequest;

    use super::*;
    use crate::cluster::machine::StoreMachine;

    fn machine() -> OnApplyThread<StoreMachine> {
        OnApplyThread::start(Arc::new(StoreMachine::new(Arc::default()))).unwrap()
    }

    #[test]
    fn jobs_run_on_the_apply_thread() {
        let (done, name) = sync_channel(1);
        machine().schedule(Box::new(move || done.send(thread::current().name().map(str::to_owned)).unwrap()));
        assert_eq!(name.recv().unwrap().as_deref(), Some("apply"));
    }

    #[test]
    fn transactions_chunks_and_large_batches_are_not_brief() {
        let entry = |kind: MessageType, bytes| Entry { data: vec![u8::from(kind); bytes].into(), ..Entry::default() };
        let (key, machine) = (entry(MessageType::Kvs, 100), machine());
        assert!(machine.is_brief(&[key.clone(), entry(MessageType::Register, 1000)]));
        let chunk = Entry { extensions: "1 of 2".into(), ..key.clone() };
        for costly in [entry(MessageType::Txn, 10), chunk, entry(MessageType::Kvs, BRIEF_BYTES_MAX)] {
            assert!(!machine.is_brief(&[key.clone(), costly]));
        }
    }

    #[test]
    fn only_the_results_that_a_proposer_awaits_are_kept() {
        let data = proconsul_state::Entry::Txn(Box::<TxnRequest>::default()).encode().unwrap();
        let entries: Vec<_> =
            (1..=3).map(|index| Entry { index, data: data.clone().into(), ..Entry::default() }).collect();
        let outputs = machine().apply_awaited(&entries, &[false, true, false]).unwrap();
        assert_eq!(outputs.iter().map(|output| output.is::<Outcome>()).collect::<Vec<_>>(), [false, true, false]);
    }
}
