//! A dedicated thread for the state machine, so that a costly entry delays no heartbeat, vote or commit.
use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use proconsul_raft::{Entry, Image, Output, StateMachine};
use proconsul_structs::raft::MessageType;
use proconsul_types::metric;

use super::runtime::{SATURATION_PERIOD, record_saturation};

type Job = Box<dyn FnOnce() + Send>;

/// Jobs that wait for the thread. Raft schedules one at a time; further committed entries wait in its log.
const JOBS_MAX: usize = 1;

/// A state machine whose entries are applied on the thread `apply`, which ends when this is dropped.
pub(super) struct OnApplyThread<M> {
    machine: Arc<M>,
    jobs: SyncSender<Job>,
}

impl<M> OnApplyThread<M> {
    pub(super) fn start(machine: Arc<M>) -> io::Result<Self> {
        let (jobs, queue) = sync_channel::<Job>(JOBS_MAX);
        thread::Builder::new().name("apply".into()).spawn(move || run(&queue))?;
        Ok(Self { machine, jobs })
    }
}

/// Runs jobs until their sender is gone, and records the thread's saturation.
fn run(queue: &Receiver<Job>) {
    let (mut period_began, mut busy) = (Instant::now(), Duration::ZERO);
    loop {
        match queue.recv_timeout(SATURATION_PERIOD) {
            Ok(job) => {
                let began = Instant::now();
                job();
                busy += began.elapsed();
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let elapsed = period_began.elapsed();
        if elapsed >= SATURATION_PERIOD {
            record_saturation(&metric::RAFT_THREAD_FSM_SATURATION, busy, elapsed);
            (period_began, busy) = (period_began + elapsed, Duration::ZERO);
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
        for run in entries.split_inclusive(may_be_transaction) {
            let applied = self.machine.apply(run)?.into_iter().zip(&mut awaited);
            outputs.extend(applied.map(|(output, is_awaited)| if *is_awaited { output } else { Box::new(()) }));
        }
        Ok(outputs)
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
