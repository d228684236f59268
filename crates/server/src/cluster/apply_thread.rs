//! A dedicated thread for the state machine, so that a costly entry delays no heartbeat, vote or commit.
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use proconsul_raft::{Entry, Image, Output, StateMachine};
use proconsul_structs::raft::MessageType;
use proconsul_types::internal::metric;

use super::runtime::{SATURATION_PERIOD, record_saturation};

type Job = Box<dyn FnOnce() + Send>;

/// Jobs that wait for the thread. Raft schedules one at a time; further committed entries wait in its log.
const JOBS_MAX: usize = 1;

/// Types of the commands that agents and their clients write all day, and that usually change a few rows.
const LIGHT_TYPES: [MessageType; 5] = [
    MessageType::Register,
    MessageType::Deregister,
    MessageType::Kvs,
    MessageType::Session,
    MessageType::CoordinateBatchUpdate,
];

/// Most entries that are light together.
const LIGHT_ENTRIES_MAX: usize = 4;

/// Size of the largest light entry.
const LIGHT_ENTRY_BYTES_MAX: usize = 16 << 10;

/// A state machine whose entries are applied on the thread `apply`, unless they are light. The thread ends when this is dropped.
pub(super) struct OnApplyThread<M> {
    machine: Arc<M>,
    jobs: SyncSender<Job>,
    /// Time for which entries were applied in the current period, on any thread.
    busy_micros: Arc<AtomicU64>,
}

impl<M> OnApplyThread<M> {
    pub(super) fn start(machine: Arc<M>) -> io::Result<Self> {
        let (jobs, queue) = sync_channel::<Job>(JOBS_MAX);
        let started = Self { machine, jobs, busy_micros: Arc::default() };
        let busy_micros = Arc::clone(&started.busy_micros);
        thread::Builder::new().name("apply".into()).spawn(move || run(&queue, &busy_micros))?;
        Ok(started)
    }
}

/// Runs jobs until their sender is gone, and records the state machine's saturation.
fn run(queue: &Receiver<Job>, busy_micros: &AtomicU64) {
    let mut period_began = Instant::now();
    loop {
        match queue.recv_timeout(SATURATION_PERIOD) {
            Ok(job) => job(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let elapsed = period_began.elapsed();
        if elapsed >= SATURATION_PERIOD {
            let busy = Duration::from_micros(busy_micros.swap(0, Relaxed));
            record_saturation(&metric::RAFT_THREAD_FSM_SATURATION, busy, elapsed);
            period_began += elapsed;
        }
    }
}

fn is_light(entry: &Entry) -> bool {
    entry.kind == Entry::COMMAND
        && entry.extensions.is_empty()
        && entry.data.len() <= LIGHT_ENTRY_BYTES_MAX
        && LIGHT_TYPES.iter().any(|&light| entry.data.first() == Some(&light.into()))
}

impl<M: StateMachine> StateMachine for OnApplyThread<M> {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        self.machine.apply(entries)
    }

    /// A transaction's results can be as large as the state store, so each is freed before the next transaction is applied.
    fn apply_awaited(&self, entries: &[Entry], awaited: &[bool]) -> Result<Vec<Output>, String> {
        let may_be_transaction =
            |entry: &Entry| entry.data.first() == Some(&MessageType::Txn.into()) || !entry.extensions.is_empty();
        let began = Instant::now();
        let mut outputs = Vec::with_capacity(entries.len());
        let mut awaited = awaited.iter();
        for run in entries.split_inclusive(may_be_transaction) {
            let applied = self.machine.apply(run)?.into_iter().zip(&mut awaited);
            outputs.extend(applied.map(|(output, is_awaited)| if *is_awaited { output } else { Box::new(()) }));
        }
        self.busy_micros.fetch_add(began.elapsed().as_micros() as u64, Relaxed);
        Ok(outputs)
    }

    fn are_light(&self, entries: &[Entry]) -> bool {
        entries.len() <= LIGHT_ENTRIES_MAX && entries.iter().all(is_light)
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
    use proconsul_structs::txn::TxnRequest;

    use super::*;
    use crate::cluster::machine::{AppliedCommand, StoreMachine};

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
    fn only_a_few_small_commands_of_everyday_types_are_light() {
        let command = |kind: MessageType, bytes| Entry { data: vec![kind.into(); bytes].into(), ..Entry::default() };
        let write = command(MessageType::Kvs, 100);
        for (entries, expected) in [
            (vec![write.clone(), command(MessageType::Register, LIGHT_ENTRY_BYTES_MAX)], true),
            (vec![write.clone(), command(MessageType::Txn, 100)], false),
            (vec![command(MessageType::Kvs, LIGHT_ENTRY_BYTES_MAX + 1)], false),
            (vec![Entry { extensions: "the last chunk".into(), ..write.clone() }], false),
            (vec![Entry { kind: Entry::BARRIER, ..write.clone() }], false),
            (vec![write; LIGHT_ENTRIES_MAX + 1], false),
        ] {
            assert_eq!(machine().are_light(&entries), expected, "{entries:?}");
        }
    }

    #[test]
    fn only_the_results_that_a_proposer_awaits_are_kept() {
        let data = proconsul_state::Entry::Txn(Box::<TxnRequest>::default()).encode().unwrap();
        let entries: Vec<_> =
            (1..=3).map(|index| Entry { index, data: data.clone().into(), ..Entry::default() }).collect();
        let outputs = machine().apply_awaited(&entries, &[false, true, false]).unwrap();
        assert_eq!(
            outputs.iter().map(|output| output.is::<AppliedCommand>()).collect::<Vec<_>>(),
            [false, true, false]
        );
    }
}
