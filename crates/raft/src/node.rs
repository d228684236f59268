//! A running Raft server: its shared state, and the tasks that run beside openraft, such as the election timer and the log writer.
mod applying; // entries and snapshots on their way into the state machine
mod elections; // election timeouts, pre-votes, and stepping down
mod follower; // requests of other servers
mod heartbeats; // a leader's heartbeats
mod leader; // confirmation of reads, and leadership transfer
mod log_io; // the log's writer and its reads
mod membership; // adding, promoting and removing servers
mod metrics; // handles of metrics
mod peer; // requests to another server
mod pipeline; // requests in flight to a follower
mod proposals; // entries on their way into the log
mod replica; // a follower's log, as its leader knows it
mod rollback; // abandoning a restore or recovery that the cluster did not commit
mod snapshot_transfer; // snapshots between servers
mod snapshots; // taking snapshots, and restores
mod start; // recovery from disk
mod strangers; // leaders that are not known as voters

use std::{
    io,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    runtime::Handle,
    sync::{Mutex as AsyncMutex, Notify, mpsc, oneshot, watch},
    time::Instant,
};

use self::{
    applying::WithheldSnapshot,
    log_io::LogIo,
    metrics::{Metrics, elapsed_ms},
    proposals::Proposal,
};
pub(crate) use self::{
    log_io::Operation,
    peer::Peer,
    pipeline::{Append, Pipeline},
    replica::{Replica, SendResult},
};
pub use self::{proposals::ENTRY_BYTES_MAX, start::StartError};
use crate::{
    Connect, Error, Image, Options, Role, StateMachine, View,
    engine::Engine,
    latch::Latch,
    runtime::InlineJobs,
    state::State,
    storage::{Disk, Snapshots},
    timing::Timing,
    wire::Header,
};

const PANICKED: &str = "a task of Raft has panicked; start the server again, and please report the panic in its log";

const UNFINISHED: &str = "a disk operation did not finish";

/// Parts that the tasks of a server share.
pub(crate) struct Node {
    pub(crate) options: Options,
    pub(crate) timing: Timing,
    pub(crate) view: watch::Sender<View>,
    /// Signals a change of role, leader or configuration, and that this server has begun to serve as the leader or has fallen behind its
    /// leader.
    pub(crate) leader_changes: watch::Sender<()>,
    header: Header,
    disk: Arc<dyn Disk>,
    connect: Arc<dyn Connect>,
    machine: Arc<dyn StateMachine>,
    runtime: Handle,
    /// The queue for blocking jobs that run on Raft's own thread, or `None` if the server does not run on a
    /// [`RaftRuntime`](crate::RaftRuntime).
    inline_jobs: Option<InlineJobs>,
    /// The openraft instance, and the latch that stops its companion tasks. It is `None` before the start, during a rollback, and after
    /// the stop.
    engine: Mutex<Option<(Engine, Latch)>>,
    state: Mutex<State>,
    /// Wakes all tasks that wait for a condition on the server's state.
    changed: Notify,
    /// Wakes the election timer.
    timer: Notify,
    started: Instant,
    /// Time until which this server may answer clients as the leader, in microseconds since `started`, or 0 if it may not. It is atomic
    /// because every client request reads it.
    serves_until: AtomicU64,
    /// Time until which the leader may answer reads without asking a quorum (the leader lease), in microseconds since `started`. It is 0 if
    /// this server does not serve as the leader, or has sent `TimeoutNow` in this term to transfer leadership.
    lease_end: AtomicU64,
    /// The published result of [`State::is_behind_leader`]. It is atomic because every client request reads it.
    pub(crate) is_behind_leader: AtomicBool,
    /// Locked while the state machine changes, so that a snapshot of it matches exactly one index. It holds the received snapshot, if
    /// any, that is not yet known to be committed.
    applying: Arc<AsyncMutex<WithheldSnapshot>>,
    /// A snapshot of the empty state machine, as it is before the first entry.
    empty: Arc<dyn Image>,
    /// Snapshot threshold and interval in effect. They start with the values in `options`.
    pub(crate) snapshot_policy: Mutex<(u64, Duration)>,
    /// Number of entries that the log retains although a snapshot covers them. It starts with the value in `options`.
    pub(crate) trailing_logs: AtomicU64,
    /// Time of the last warning about a leader that this server does not recognize as a member of its cluster.
    stranger_logged: Mutex<Option<Instant>>,
    /// Held from the decision to vote, campaign or follow a new leader until openraft has recorded it.
    ballot: AsyncMutex<()>,
    /// Held while a membership change is committed, and during a leadership transfer or a restore.
    administration: AsyncMutex<()>,
    /// Held while a leader's entries are stored, or its snapshot is installed.
    storing: AsyncMutex<()>,
    /// Held while this server writes a snapshot of its state.
    saving: AsyncMutex<()>,
    /// Cancels the receipt of the current snapshot. A newer transfer sets it, because the sender of the older one may
    /// be gone.
    receiving: Mutex<Latch>,
    proposals: mpsc::Sender<Proposal>,
    log: LogIo,
    snapshots: Snapshots,
    stopped: Latch,
    /// Set once openraft has ended and the log's files are closed.
    ended: Latch,
    metrics: Metrics,
}

impl Node {
    /// Locks the state, and updates its clock. Use [`update`](Self::update) for changes that other tasks must notice.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.now = Instant::now();
        state
    }

    /// Changes the state, publishes what follows from it (role, leader, servers, and the end of the leader lease), and wakes the tasks that
    /// wait for a condition.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let result = change(&mut state);
        let serves_until = match state.confirmed_at().filter(|_| state.is_serving()) {
            Some(_) if state.is_alone() => u64::MAX,
            Some(_) => state.tenure.as_ref().and_then(|tenure| tenure.lease_end).map_or(0, |end| self.micros(end)),
            None if state.is_read_only() => u64::MAX,
            None => 0,
        };
        let has_lease = state.tenure.as_ref().is_none_or(|tenure| !tenure.has_sent_timeout_now);
        self.lease_end.store(if has_lease { serves_until } else { 0 }, SeqCst);
        let former_end = self.serves_until.swap(serves_until, SeqCst);
        let begins_serving = serves_until > former_end && former_end <= self.micros(state.now);
        let is_behind = state.is_behind_leader();
        let falls_behind = !self.is_behind_leader.swap(is_behind, SeqCst) && is_behind;
        let view_changed = std::mem::take(&mut state.view_changed);
        if view_changed {
            self.publish(state.view());
            self.timer.notify_one();
        }
        drop(state);
        if view_changed || begins_serving || falls_behind {
            self.leader_changes.send_replace(());
        }
        self.changed.notify_waiters();
        result
    }

    fn publish(&self, view: View) {
        self.view.send_if_modified(|old| {
            if (old.role, &old.leader) != (view.role, &view.leader) {
                let leader = view.leader.as_ref().map_or("none", |leader| &leader.address);
                tracing::info!(role = view.role.as_str(), term = view.term, leader, "leadership changed");
                self.metrics.elections_won.increment(u64::from(view.role == Role::Leader));
            }
            std::mem::replace(old, view) != *old
        });
    }

    fn micros(&self, at: Instant) -> u64 {
        u64::try_from(at.duration_since(self.started).as_micros()).unwrap_or(u64::MAX)
    }

    /// Returns the first multiple of `period` since the start that comes after `time`. Heartbeats and probes of all followers are due
    /// at such times, so that they share one wake-up of the leader.
    pub(crate) fn next_tick(&self, time: Instant, period: Duration) -> Instant {
        let into_period = time.duration_since(self.started).as_nanos().checked_rem(period.as_nanos());
        time + (period - Duration::from_nanos(into_period.unwrap_or_default() as u64))
    }

    pub(crate) fn serves(&self) -> bool {
        self.is_before(&self.serves_until)
    }

    pub(crate) fn leads(&self) -> bool {
        self.is_before(&self.lease_end)
    }

    fn is_before(&self, end: &AtomicU64) -> bool {
        match end.load(SeqCst) {
            0 => false,
            u64::MAX => true,
            end => self.micros(Instant::now()) < end,
        }
    }

    pub(crate) fn lease_left(&self) -> Duration {
        Duration::from_micros(self.serves_until.load(SeqCst).saturating_sub(self.micros(Instant::now())))
    }

    /// Waits until the state satisfies `condition`, or the server stops.
    pub(crate) async fn wait_for(&self, mut condition: impl FnMut(&mut State) -> bool) -> Result<(), Error> {
        loop {
            let changed = pin!(self.changed.notified());
            match &mut *self.state() {
                state if state.stopped => return Err(Error::Shutdown),
                state => {
                    if condition(state) {
                        return Ok(());
                    }
                }
            }
            changed.await;
        }
    }

    pub(crate) fn engine(&self) -> Result<Engine, Error> {
        self.engine.lock().as_ref().map(|(engine, _)| engine.clone()).ok_or(Error::Shutdown)
    }

    /// Runs a task until the server stops. A panic in it stops the server, which would otherwise look alive without the task.
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let (node, mut task) = (Arc::clone(self), Box::pin(task) as BoxFuture<'static, ()>);
        if let Some(wrapper) = &self.options.task_wrapper {
            task = wrapper.wrap(task);
        }
        self.runtime.spawn(async move {
            if let Some(Err(_)) = node.stopped.until(AssertUnwindSafe(task).catch_unwind()).await {
                node.stop(Some(PANICKED.to_owned()));
            }
        });
    }

    /// Runs `work` to completion on the server's runtime, even if the caller drops the returned future.
    pub(crate) fn detach<T, F>(self: &Arc<Self>, work: F) -> impl Future<Output = Result<T, Error>> + use<T, F>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let cut_short = if self.stopped.is_set() { Error::Shutdown } else { Error::LeadershipLost };
        let (done, result) = oneshot::channel();
        self.spawn(async move { drop(done.send(work.await)) });
        async move { result.await.unwrap_or(Err(cut_short)) }
    }

    /// Stops the server because of an error after which its data can no longer be trusted.
    fn fail(&self, error: io::Error) -> io::Error {
        self.stop(Some(error.to_string()));
        error
    }

    fn stop(&self, failure: Option<String>) {
        self.update(|state| {
            if !state.stopped {
                if let Some(reason) = &failure {
                    tracing::error!(reason, "Raft stops");
                }
                (state.stopped, state.failure, state.tenure) = (true, failure.map(Arc::from), None);
                (state.catch_up_to, state.view_changed) = (None, true);
            }
        });
        self.stopped.set();
    }

    pub(crate) async fn shutdown(&self) {
        self.stop(None);
        self.ended.wait().await;
    }
}

/// Runs a blocking job on one of the disk's threads.
async fn offload<T: Send + 'static>(disk: &dyn Disk, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    disk.offload(Box::new(move || drop(done.send(job()))));
    result.await.map_err(|_| io::Error::other(UNFINISHED))
}
