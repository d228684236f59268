//! A runtime for Raft that syncs the log and applies cheap entries on its own thread, as long as that is quick.
//!
//! Handing a job to another thread and taking its result back wakes two threads, which costs more CPU than the sync of a small
//! append. But a job that blocks the runtime also blocks heartbeats and votes, and no sync is known to be quick before it is done.
//!
//! So two threads share one single-threaded runtime. The *driver* runs its tasks. When they are all waiting and a job
//! is queued, the driver leaves the runtime, runs the job, and returns. The other thread is the *standby*. If a job
//! lasts [`TAKEOVER_DELAY`], the standby becomes the driver, and the stalled thread becomes the standby once its job
//! has ended. If jobs have been slow lately, they go to other threads from the start, so a slow disk runs in parallel
//! with replication. Durations are averaged separately for each [`JobKind`].
use std::{
    cell::OnceCell,
    collections::VecDeque,
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::{Notify, oneshot},
    task::{spawn_blocking, yield_now},
};

/// Longest time for which a blocking job, such as a log sync, may hold up the Raft runtime's async tasks before a second thread takes them
/// over. It is a quarter of the shortest interval between Consul's heartbeats.
const TAKEOVER_DELAY: Duration = Duration::from_millis(25);

/// If the average duration of a kind of blocking job exceeds this, such jobs run on other threads instead of Raft's own.
const BRIEF_MAX: Duration = Duration::from_millis(2);

thread_local! {
    /// The job queue of the [`RaftRuntime`] that owns this thread. It is set on both threads of that runtime.
    static CURRENT: OnceCell<InlineJobs> = const { OnceCell::new() };
}

/// A single-threaded tokio runtime for one server. Its tasks end when this is dropped.
///
/// A server that is [started](crate::Raft::start) by a task of this runtime syncs its log, and applies
/// [light](crate::StateMachine::are_light) entries, without a hand-over to another thread. If such a job takes 25 ms, a second thread takes
/// the runtime's tasks over.
pub struct RaftRuntime {
    handle: Handle,
    jobs: InlineJobs,
}

impl RaftRuntime {
    /// Starts two threads with this name. The threads for blocking work are named `NAME-disk`.
    ///
    /// # Errors
    /// A thread or the runtime's poller cannot be created.
    pub fn start(name: &str) -> io::Result<Self> {
        let runtime = Arc::new(Builder::new_current_thread().enable_all().thread_name(format!("{name}-disk")).build()?);
        let started = Self { handle: runtime.handle().clone(), jobs: InlineJobs::default() };
        for (runtime, is_driver) in [(Arc::clone(&runtime), true), (runtime, false)] {
            let jobs = started.jobs.clone();
            thread::Builder::new().name(name.to_owned()).spawn(move || {
                CURRENT.with(|current| drop(current.set(jobs.clone())));
                jobs.0.run_thread(&runtime, is_driver);
            })?;
        }
        Ok(started)
    }

    /// Handle for spawning tasks and registering sockets.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns a function that reports how long this runtime has been busy since it started, polling async tasks or running blocking work
    /// such as log syncs on the same thread.
    pub fn busy_time(&self) -> impl Fn() -> Duration + Send + use<> {
        let (metrics, jobs) = (self.handle.metrics(), self.jobs.clone());
        move || metrics.worker_total_busy_duration(0) + jobs.0.state.lock().time_in_jobs
    }
}

impl Drop for RaftRuntime {
    fn drop(&mut self) {
        let shared = &self.jobs.0;
        let abandoned = {
            let mut state = shared.state.lock();
            state.is_closed = true;
            std::mem::take(&mut state.queue)
        };
        drop(abandoned);
        shared.queued.notify_one();
        shared.standby.notify_all();
    }
}

impl fmt::Debug for RaftRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftRuntime").finish_non_exhaustive()
    }
}

/// A job for another thread, or the delivery of a job's result.
type Action = Box<dyn FnOnce() + Send>;

/// A blocking job, which returns a closure that delivers its result. That closure is called inside the runtime, where waking a task needs
/// no system call.
type Job = Box<dyn FnOnce() -> Action + Send>;

/// The job queue of a [`RaftRuntime`].
#[derive(Clone, Default)]
pub(crate) struct InlineJobs(Arc<JobQueue>);

impl InlineJobs {
    /// Returns the queue of the runtime that the calling thread belongs to, if that is a [`RaftRuntime`].
    pub(crate) fn current() -> Option<Self> {
        CURRENT.with(|current| current.get().cloned())
    }
}

/// Kinds of jobs. Quick entries must not hide a slow disk, so each kind has its own average duration.
#[derive(Clone, Copy)]
pub(crate) enum JobKind {
    Append,
    Apply,
}

/// Runs a blocking job. It is queued in `inline`, for the Raft runtime's own thread, if recent jobs of this `kind` have been brief on
/// average. Otherwise, or if `inline` is `None`, it is passed to `elsewhere`, which must run it.
///
/// The receiver fails if the job panics or is dropped.
pub(crate) fn dispatch<T: Send + 'static>(
    inline: Option<&InlineJobs>,
    kind: JobKind,
    job: impl FnOnce() -> T + Send + 'static,
    elsewhere: impl FnOnce(Action),
) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    let Some(InlineJobs(shared)) = inline else {
        elsewhere(Box::new(move || drop(done.send(job()))));
        return result;
    };
    let timing = Arc::clone(shared);
    let timed: Job = Box::new(move || {
        let began = Instant::now();
        let output = job();
        timing.average(kind).record(began.elapsed());
        Box::new(move || drop(done.send(output)))
    });
    if shared.average(kind).is_brief() {
        shared.enqueue(timed);
    } else {
        elsewhere(Box::new(move || timed()()));
    }
    result
}

/// Moving average of the durations of jobs, in microseconds.
#[derive(Default)]
struct AverageDuration(AtomicU64);

impl AverageDuration {
    /// Adds one blocking job's duration to the moving average, with a weight of one eighth. The duration is capped, so that it takes three
    /// long jobs in a row to raise the average from zero above [`BRIEF_MAX`].
    fn record(&self, duration: Duration) {
        let micros = duration.min(BRIEF_MAX * 4).as_micros() as u64;
        self.0.store((self.0.load(Relaxed) * 7 + micros) / 8, Relaxed);
    }

    fn is_brief(&self) -> bool {
        Duration::from_micros(self.0.load(Relaxed)) <= BRIEF_MAX
    }
}

#[derive(Default)]
struct JobQueue {
    state: Mutex<QueueState>,
    /// Wakes the thread that polls the async tasks when blocking work, such as a log sync, is queued for it.
    queued: Notify,
    /// Wakes the runtime's spare thread when blocking work begins after an idle period. The spare thread times that work, and takes over
    /// polling the async tasks if it lasts too long.
    standby: Condvar,
    average_append: AverageDuration,
    average_apply: AverageDuration,
}

#[derive(Default)]
struct QueueState {
    /// The jobs that wait to run. The queue is bounded by its senders: a server has one job of each kind at a time.
    queue: VecDeque<Job>,
    /// Time at which the thread that polls the async tasks last interrupted that to run blocking work, such as a log sync.
    began: Option<Instant>,
    activity: DriverActivity,
    /// True while the standby thread, which watches for stalled jobs, waits without a deadline because no job has begun for
    /// [`TAKEOVER_DELAY`].
    standby_sleeps: bool,
    time_in_jobs: Duration,
    is_closed: bool,
}

/// What the driver, the thread that runs the runtime's tasks, is doing. At most one of the runtime's two threads runs a blocking job.
#[derive(Clone, Copy, Default, PartialEq)]
enum DriverActivity {
    #[default]
    NoJob,
    /// The thread that normally polls the async tasks is running blocking work, such as a log sync, so no thread polls them.
    DriverInJob,
    /// Blocking work has held up one of the runtime's two threads for too long, and the other thread polls the async tasks in its place. No
    /// spare thread is left until that work ends.
    TakenOver,
}

impl JobQueue {
    fn average(&self, kind: JobKind) -> &AverageDuration {
        match kind {
            JobKind::Append => &self.average_append,
            JobKind::Apply => &self.average_apply,
        }
    }

    fn enqueue(&self, job: Job) {
        let mut state = self.state.lock();
        if !state.is_closed {
            state.queue.push_back(job);
            self.queued.notify_one();
        }
    }

    /// The main loop of each of the runtime's two threads. One thread (`is_driver`) polls the async tasks and runs blocking jobs between
    /// them. The other waits, and swaps roles with it if a blocking job takes too long.
    fn run_thread(&self, runtime: &Runtime, mut is_driver: bool) {
        let mut delivery = None;
        while is_driver || self.stand_by() {
            let Some(job) = runtime.block_on(self.next_job(delivery.take())) else { return };
            let _runtime = runtime.enter();
            delivery = catch_unwind(AssertUnwindSafe(job)).ok();
            let mut state = self.state.lock();
            is_driver = std::mem::take(&mut state.activity) == DriverActivity::DriverInJob;
            if is_driver {
                let time_in_job = state.began.map(|began| began.elapsed()).unwrap_or_default();
                state.time_in_jobs += time_in_job;
            } else if let Some(deliver) = delivery.take() {
                drop(state);
                deliver();
            }
        }
    }

    /// Delivers the result of the previous blocking job, and waits for the next job. Returns `None` if the runtime is closed.
    ///
    /// tokio polls this future only after the tasks that are ready. So the tasks that send a leader's entries to its followers run before
    /// the job that syncs those entries blocks the thread.
    async fn next_job(&self, delivery: Option<Action>) -> Option<Job> {
        if let Some(deliver) = delivery {
            deliver();
            // Let the tasks that were waiting for the delivered result run before the next queued job blocks this thread.
            if !self.state.lock().queue.is_empty() {
                yield_now().await;
            }
        }
        loop {
            {
                let mut state = self.state.lock();
                if state.is_closed {
                    return None;
                }
                while let Some(job) = state.queue.pop_front() {
                    if state.activity == DriverActivity::TakenOver {
                        spawn_blocking(move || job()());
                        continue;
                    }
                    (state.activity, state.began) = (DriverActivity::DriverInJob, Some(Instant::now()));
                    if std::mem::take(&mut state.standby_sleeps) {
                        self.standby.notify_one();
                    }
                    return Some(job);
                }
            }
            self.queued.notified().await;
        }
    }

    /// Blocks the runtime's spare thread until the thread that polls the async tasks has been stuck in blocking work, such as a log sync,
    /// for [`TAKEOVER_DELAY`]. The caller must then poll the tasks itself. Returns false if the runtime is closed.
    fn stand_by(&self) -> bool {
        let mut state = self.state.lock();
        while !state.is_closed {
            match state.began.map(|began| began + TAKEOVER_DELAY).filter(|deadline| Instant::now() < *deadline) {
                Some(deadline) => {
                    self.standby.wait_until(&mut state, deadline);
                }
                None if state.activity == DriverActivity::DriverInJob => {
                    state.activity = DriverActivity::TakenOver;
                    return true;
                }
                None => {
                    state.standby_sleeps = true;
                    self.standby.wait(&mut state);
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;

    /// Runs a test as a task of a new runtime.
    fn on_runtime<F: Future<Output = ()> + Send>(test: impl FnOnce(InlineJobs) -> F + Send + 'static) {
        let (runtime, (done, ended)) = (RaftRuntime::start("lane").unwrap(), sync_channel(1));
        runtime.handle().spawn(async move {
            test(InlineJobs::current().unwrap()).await;
            done.send(()).unwrap();
        });
        ended.recv_timeout(Duration::from_secs(60)).unwrap();
    }

    fn run<T: Send + 'static>(jobs: &InlineJobs, job: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
        dispatch(Some(jobs), JobKind::Append, job, on_other_thread)
    }

    fn on_other_thread(job: Action) {
        thread::Builder::new().name("other".into()).spawn(job).unwrap();
    }

    fn thread_name() -> String {
        thread::current().name().unwrap().to_owned()
    }

    #[test]
    fn a_job_runs_on_the_thread_of_the_task_that_queued_it() {
        on_runtime(|jobs| async move {
            let own = thread::current().id();
            assert_eq!(run(&jobs, || thread::current().id()).await, Ok(own));
        });
    }

    #[test]
    fn tasks_and_jobs_go_on_while_a_job_is_stalled() {
        on_runtime(|jobs| async move {
            // Each thread stalls once, so the first must have become the standby.
            for _ in 0..2 {
                let (release, released) = sync_channel(1);
                let stalled = run(&jobs, move || released.recv().map(|()| thread_name()));
                assert_eq!(run(&jobs, thread_name).await.unwrap(), "lane-disk");
                release.send(()).unwrap();
                assert_eq!(stalled.await.unwrap().unwrap(), "lane");
            }
        });
    }

    #[test]
    fn slow_jobs_go_to_other_threads_until_they_are_brief_again() {
        on_runtime(|jobs| async move {
            (0..3).for_each(|_| jobs.0.average_append.record(TAKEOVER_DELAY));
            let other_kind = dispatch(Some(&jobs), JobKind::Apply, thread_name, on_other_thread);
            assert_eq!(other_kind.await.unwrap(), "lane");
            assert_eq!(run(&jobs, thread_name).await.unwrap(), "other");
            while run(&jobs, thread_name).await.unwrap() != "lane" {}
        });
    }

    #[test]
    fn a_job_that_panics_fails_alone() {
        on_runtime(|jobs| async move {
            assert!(run::<()>(&jobs, || panic!("a bug in a job")).await.is_err());
            assert_eq!(run(&jobs, || 7).await, Ok(7));
        });
    }

    #[test]
    fn tasks_end_with_the_runtime() {
        let (runtime, (alive, ended)) = (RaftRuntime::start("lane").unwrap(), sync_channel::<()>(1));
        runtime.handle().spawn(async move {
            let _alive = alive;
            std::future::pending::<()>().await;
        });
        drop(runtime);
        assert_eq!(ended.recv_timeout(Duration::from_secs(60)), Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
    }
}
