//! Lanes of threads for costly work.
//!
//! Work begins in the first lane. When it has run for that lane's time, it takes a free place in the next lane and goes on. If there is
//! none, it is interrupted and queues for the next lane. So work of seconds fills only the last lane, and never delays work of
//! milliseconds for longer than the first lane's time.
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

/// Time for which work may run in each lane of the pool.
pub const LANE_TIMES: [Duration; LANES] = [Duration::from_millis(25), Duration::from_millis(400), Duration::MAX];

/// Threads of one lane, at most. The first two lanes have one thread for each core, and the last has half as many.
pub const LANE_WIDTH_MAX: usize = 16;

pub(crate) const LANES: usize = 3;

/// Free places in each lane, handed out in the order of arrival.
pub(crate) struct LanePermits([Arc<Semaphore>; LANES]);

impl Default for LanePermits {
    fn default() -> Self {
        static CORES: LazyLock<usize> =
            LazyLock::new(|| thread::available_parallelism().map_or(1, NonZeroUsize::get).min(LANE_WIDTH_MAX));
        Self([*CORES, *CORES, CORES.div_ceil(2)].map(|width| Arc::new(Semaphore::new(width))))
    }
}

impl LanePermits {
    /// Waits for a place. The semaphores are never closed, so the result is never `None`.
    pub(crate) async fn take(&self, lane: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0[lane]).acquire_owned().await.ok()
    }

    fn try_take(&self, lane: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(self.0.get(lane)?).try_acquire_owned().ok()
    }
}

/// The pool is one for the process, as its cores are.
static POOL: LazyLock<LanePermits> = LazyLock::new(LanePermits::default);

/// Work that runs on a thread of the pool.
struct Job {
    lane: usize,
    place: Option<OwnedSemaphorePermit>,
    is_cancelled: Arc<AtomicBool>,
}

thread_local! {
    static JOB: RefCell<Option<Job>> = const { RefCell::new(None) };
}

/// Tells a job that nobody waits for its result any more.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Frees the place of this thread's job, also after a panic.
struct FreeOnDrop;

impl Drop for FreeOnDrop {
    fn drop(&mut self) {
        JOB.set(None);
    }
}

/// Result of some work, without its type.
pub(crate) type AnyOutput = Box<dyn Any + Send>;

/// Work for the pool, without its type, so that the pool and the runtime's tasks are compiled once for all work.
pub(crate) type AnyWork = Box<dyn FnOnce() -> AnyOutput + Send>;

/// Outcome of a job.
pub(crate) enum Ran<T> {
    /// The result, and the time that it took.
    Done(T, Duration),
    /// The work was interrupted, and needs this lane.
    Needs(usize),
}

/// Returns true if this thread's job may go on after running for `used`. It moves to the next lane if it must and can.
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

/// Runs `work` in a lane, after the work that queued earlier. Dropping the future interrupts the work, if it is interruptible.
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

/// Runs a future in a task, so that it makes progress while the caller is not polled. Dropping the caller cancels it.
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
        // The runtime shuts down, and drops this future.
        Err(Err(_)) => std::future::pending().await,
    }
}
