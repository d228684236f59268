//! A thread that keeps connections running while a user's code computes or blocks on one of tokio's workers.
//!
//! tokio leaves a connection waiting for such code in two ways, although other workers are idle:
//!
//! 1. **Nobody polls the sockets.** One idle worker waits for sockets and timers, and the others sleep. If that worker receives a single
//!    request, it runs the handler itself and wakes nobody.
//! 2. **The connection's task is in the busy worker's LIFO slot.** A task that another task wakes or spawns goes there, and no other worker
//!    can steal it. A handler wakes a connection whenever it reads an upload, sends an item, drops a stream or makes a call.
//!
//! Waking a second worker each time would cost more than a short call does. So the fast path only adds an entry, called a *note*, to a
//! list, which a watchdog thread checks within [`TICK`]. That thread is called the *standby thread*. For the first case it spawns an empty
//! task, unless all workers are idle by then. The worker that wakes up for the empty task goes on to poll the sockets. For the second case
//! it moves the connection to a substitute task, as [`spawn`] describes.
//!
//! When no more notes arrive, the thread sleeps without a timer. Consul's handlers never block, so an agent does not [`start`] the thread.
mod batch; // the calls that a connection starts together share a few tasks
mod movable; // a future that a substitute task can take over
mod schedule; // when the thread checks its notes
mod turn; // a lone call's task polls its connection

use std::{
    io,
    mem::take,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{
            AtomicBool,
            Ordering::{Relaxed, SeqCst},
            fence,
        },
    },
    thread,
    time::Instant,
};

use tokio::{runtime::Handle, task::JoinHandle};

pub use self::{
    batch::spawn_call,
    schedule::TICK,
    turn::{HeldTurn, offer_turn},
};
use self::{
    movable::Movable,
    schedule::{CheckResult, Schedule},
};

/// Set once the watchdog thread has been started. The function is called each time a connection's task is stuck behind a blocked tokio
/// worker, and a new task takes over polling that connection.
static ON_TAKEOVER: OnceLock<fn()> = OnceLock::new();

/// The list that the watchdog thread checks next: tokio workers that a handler may be blocking, and connection tasks that may be stuck
/// behind them. Each task and each [`PollFlag`] has at most one entry.
static NOTES: Mutex<Notes> = Mutex::new(Notes { list: Vec::new(), is_thread_asleep: false });
static HAS_NOTES: Condvar = Condvar::new();

struct Notes {
    list: Vec<Note>,
    is_thread_asleep: bool,
}

enum Note {
    /// A worker of this runtime has polled a handler, which may block that worker while no other worker polls the sockets.
    Polled(PollFlag, Handle),
    /// A connection's task was woken, and may be stuck behind a busy worker.
    Woken(Arc<Movable>),
}

/// Starts the process's watchdog thread, which keeps connections running while a handler blocks a tokio worker. It does nothing if the
/// thread runs already, or the current runtime has no second worker.
///
/// # Errors
/// The operating system could not create the thread. Until a later call succeeds, [`spawn`] behaves like `tokio::spawn`.
pub fn start(on_takeover: fn()) -> io::Result<()> {
    // The lock keeps two callers from starting two threads.
    let _notes = lock(&NOTES);
    if ON_TAKEOVER.get().is_none() && runtime_with_second_worker().is_some() {
        thread::Builder::new().name("rpc-standby".into()).spawn(run)?;
        ON_TAKEOVER.get_or_init(|| on_takeover);
    }
    Ok(())
}

/// Spawns the task of a connection. If the task is woken and its worker does not run it in time, a substitute task on another worker
/// polls the future until the original task runs again.
///
/// This is plain `tokio::spawn` if the watchdog thread that detects such tasks has not been [started](start), or if the runtime has no
/// second worker.
///
/// # Panics
/// There is no current runtime.
pub fn spawn(connection: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    match watched_runtime() {
        Some(runtime) => Movable::spawn(Box::pin(connection), runtime),
        None => tokio::spawn(connection),
    }
}

/// Returns true if the standby (watchdog) thread monitors the connections that are [spawned](spawn) on the current runtime.
pub fn is_watching() -> bool {
    watched_runtime().is_some()
}

/// A flag that tells the standby (watchdog) thread that a worker is polling a handler, which might block that worker. Clones share one
/// flag.
#[derive(Clone, Debug, Default)]
pub struct PollFlag(Arc<AtomicBool>);

impl PollFlag {
    /// Call this before polling a handler. If a tokio worker is still busy about 10 ms ([`TICK`]) later, a watchdog thread wakes an idle
    /// worker to poll the sockets. This usually costs one atomic load.
    #[inline]
    pub fn raise(&self) {
        if !self.0.load(Relaxed) {
            self.leave_note();
        }
    }

    #[cold]
    fn leave_note(&self) {
        // Only the watchdog thread resets this `AtomicBool`. If it does not watch this runtime, the value stays true, and later calls of
        // `raise` return after one load.
        if let (false, Some(runtime)) = (self.0.swap(true, Relaxed), watched_runtime()) {
            leave(Note::Polled(self.clone(), runtime));
        }
    }
}

fn watched_runtime() -> Option<Handle> {
    ON_TAKEOVER.get().and_then(|_| runtime_with_second_worker())
}

fn runtime_with_second_worker() -> Option<Handle> {
    Handle::try_current().ok().filter(|runtime| runtime.metrics().num_workers() > 1)
}

fn leave(note: Note) {
    let mut notes = lock(&NOTES);
    notes.list.push(note);
    let was_asleep = take(&mut notes.is_thread_asleep);
    drop(notes);
    if was_asleep {
        HAS_NOTES.notify_one();
    }
}

fn run() {
    let (mut notes, mut runtimes) = (Vec::new(), Vec::new());
    loop {
        let idle_since = Instant::now();
        wait_for_notes();
        let schedule = Schedule::after(idle_since.elapsed());
        let mut next = Some(TICK);
        while let Some(pause) = next {
            thread::sleep(pause);
            notes.append(&mut lock(&NOTES).list);
            next = schedule.pause(check(&mut notes, &mut runtimes));
        }
    }
}

/// Checks each record (note) of a possibly stuck worker or task, and removes the notes that need no further check.
///
/// For each runtime that has a note and a busy worker, it spawns an empty task to wake an idle worker.
///
/// `runtimes` is an empty vector that is passed in only to reuse its allocation.
fn check(notes: &mut Vec<Note>, runtimes: &mut Vec<Handle>) -> CheckResult {
    if notes.is_empty() {
        return CheckResult::NoNotes;
    }
    notes.retain(|note| {
        let (runtime, stays) = note.check();
        if runtimes.iter().all(|known| known.id() != runtime.id()) {
            runtimes.push(runtime.clone());
        }
        stays
    });
    // Order the reset of each `PollFlag` above before the reads of the workers' states below. A handler that starts after those reads then
    // finds its flag false, and registers itself for the next check.
    fence(SeqCst);
    for runtime in runtimes.drain(..).filter(has_busy_worker) {
        runtime.spawn(async {});
    }
    if notes.is_empty() { CheckResult::Settled } else { CheckResult::WaitingTask }
}

/// Returns true if any worker is running. If all workers are parked, one of them is waiting for socket events, so none has to be woken.
fn has_busy_worker(runtime: &Handle) -> bool {
    let metrics = runtime.metrics();
    // tokio increments this counter when a worker parks and when it unparks, so an even count means that the worker is running.
    (0..metrics.num_workers()).any(|worker| metrics.worker_park_unpark_count(worker).is_multiple_of(2))
}

fn wait_for_notes() {
    let mut notes = lock(&NOTES);
    while notes.list.is_empty() {
        notes.is_thread_asleep = true;
        notes = HAS_NOTES.wait(notes).unwrap_or_else(PoisonError::into_inner);
    }
}

impl Note {
    /// Checks a connection task that may be stuck, or resets the flag of a worker that has polled a handler.
    ///
    /// Returns the runtime, in which the caller may have to wake an idle worker, and whether to check again.
    fn check(&self) -> (&Handle, bool) {
        match self {
            Self::Polled(flag, runtime) => {
                flag.0.store(false, Relaxed);
                (runtime, false)
            }
            Self::Woken(task) => (&task.runtime, task.check()),
        }
    }
}

/// Locks `mutex`, and ignores poisoning. No user code runs under this module's locks, so a user's panic cannot leave their data
/// inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
