//! The thread pool for costly work. It is a multilevel feedback queue, whose three levels are called *lanes*.
//!
//! Each lane has a limited number of permits, called *places*, and a time limit. A job normally starts in the first lane. When it reaches
//! that lane's time limit, it takes a free place in the next lane and continues. If no place is free, a job that is safe to restart is
//! interrupted and queues for the next lane. So such jobs, even if they take seconds, occupy a place that short jobs need for no longer
//! than the first lane's time limit. Any other job keeps running in its lane.
use std::{
    any::Any,
    cell::RefCell,
    num::NonZeroUsize,
    panic::resume_unwind,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::{AbortHandle, JoinError, JoinHandle, spawn_blocking},
};

use crate::meter::{Interruptible, Limit, Metered, metered};

/// The time limit of each lane (priority level) of the thread pool. A job that reaches its lane's limit has to move to the next lane.
pub const LANE_TIMES: [Duration; LANES] = [Duration::from_millis(25), Duration::from_millis(400), Duration::MAX];

/// Limit on the threads of one lane (priority level) of the pool. Up to this limit, the first two lanes have one thread for each core. The
/// last lane has half as many.
pub const LANE_WIDTH_MAX: usize = 16;

pub(crate) const LANES: usize = 3;

/// One fair semaphore for each of the thread pool's three priority levels (lanes). It limits how many jobs run at that level at once.
pub(crate) struct LanePermits([Arc<Semaphore>; LANES]);

impl Default for LanePermits {
    fn default() -> Self {
        static CORES: LazyLock<usize> =
            LazyLock::new(|| thread::available_parallelism().map_or(1, NonZeroUsize::get).min(LANE_WIDTH_MAX));
        Self([*CORES, *CORES, CORES.div_ceil(2)].map(|width| Arc::new(Semaphore::new(width))))
    }
}

impl LanePermits {
    /// Waits for a permit to run in `lane`. The semaphores are never closed, so the result is never `None`.
    pub(crate) async fn take(&self, lane: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0[lane]).acquire_owned().await.ok()
    }

    fn try_take(&self, lane: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(self.0.get(lane)?).try_acquire_owned().ok()
    }
}

/// The concurrency limits of the thread pool for CPU-heavy calls. The whole process shares one pool, because all its servers compete for
/// the same cores.
static POOL: LazyLock<LanePermits> = LazyLock::new(LanePermits::default);

/// The scheduling state of a CPU-heavy call that is running on a blocking thread: its priority level, its permit, and its cancellation
/// flag.
struct Job {
    lane: usize,
    place: Option<OwnedSemaphorePermit>,
    is_cancelled: Arc<AtomicBool>,
}

thread_local! {
    static JOB: RefCell<Option<Job>> = const { RefCell::new(None) };
}

/// Sets a job's cancellation flag when the future that waits for the job's result is dropped.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// A guard that clears the thread-local `JOB`, and so releases the job's permit to run on the thread pool, even if the job panics.
struct FreeOnDrop;

impl Drop for FreeOnDrop {
    fn drop(&mut self) {
        JOB.set(None);
    }
}

/// The type-erased result of a job.
pub(crate) type AnyOutput = Box<dyn Any + Send>;

/// A type-erased job. Erasing the type means that the pool and its tokio tasks are compiled once, and not once for each kind of job.
pub(crate) type AnyWork = Box<dyn FnOnce() -> AnyOutput + Send>;

/// Outcome of a job.
pub(crate) enum Ran<T> {
    /// The job has finished. These are its result and its running time.
    Done(T, Duration),
    /// The job was interrupted, and has to be restarted in the thread pool's lane (priority level) with this index.
    Needs(usize),
}

/// Returns true if the job on this thread of the thread pool may continue after it has run for `used`.
///
/// A job that has exceeded the time limit of its priority level (lane) moves down to the next level if a permit is free there. The result
/// is false if no permit is free, or if the job has been cancelled.
pub(crate) fn may_continue(used: Duration) -> bool {
    JOB.with_borrow_mut(|job| {
        let Some(job) = job else { return true };
        while used >= LANE_TIMES[job.lane] {
            let Some(place) = POOL.try_take(job.lane + 1) else { return false };
            (job.lane, job.place) = (job.lane + 1, Some(place));
        }
        !job.is_cancelled.load(Relaxed)
    })
}

/// Runs `work` on a blocking thread, once the concurrency limit of the priority level `lane` allows it. Jobs start in order of arrival.
/// Dropping the future aborts the work, if it is interruptible.
///
/// # Panics
/// The work has panicked.
pub(crate) async fn run(lane: usize, interruptible: Interruptible, work: AnyWork) -> Ran<AnyOutput> {
    let cancel = CancelOnDrop(Arc::default());
    let job = Job { lane, place: POOL.take(lane).await, is_cancelled: Arc::clone(&cancel.0) };
    let running = spawn_blocking(move || {
        JOB.set(Some(job));
        let (_free, began) = (FreeOnDrop, Instant::now());
        match metered(Limit::Lane, interruptible, work) {
            Metered::InTime(value) | Metered::Late(value) => Ran::Done(value, began.elapsed()),
            Metered::Interrupted => {
                Ran::Needs(JOB.with_borrow(|job| job.as_ref().map_or(lane, |job| job.lane) + 1).min(LANES - 1))
            }
        }
    });
    joined(running).await
}

/// Runs `future` in a separate task, so that it makes progress even while the returned future is not polled. Dropping the returned future
/// aborts the task.
pub(crate) async fn in_own_task<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    struct AbortOnDrop(AbortHandle);

    impl Drop for AbortOnDrop {
        fn drop(&mut self) {
            self.0.abort();
        }
    }

    let task = tokio::spawn(future);
    let _abort = AbortOnDrop(task.abort_handle());
    joined(task).await
}

/// Returns the output of a task, or continues its panic.
async fn joined<T>(task: JoinHandle<T>) -> T {
    match task.await.map_err(JoinError::try_into_panic) {
        Ok(output) => output,
        Err(Ok(panic)) => resume_unwind(panic),
        // The task was cancelled because the runtime is shutting down. The runtime will drop this future too.
        Err(Err(_)) => std::future::pending().await,
    }
}
