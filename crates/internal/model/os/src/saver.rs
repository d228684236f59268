//! Writes state that is already in effect, in the background, and retries until the disk accepts it.
use std::{
    fmt, io,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex, MutexGuard};
use proconsul_types::internal::metric;
use tokio::{sync::Notify, time::timeout};

#[cfg(test)]
mod tests;

/// Pause after a failed write.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time for which a request waits for its change to be saved.
pub const SAVE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Longest time for which dropping a [`Saver`] waits for unsaved state.
pub const LAST_ATTEMPT_WAIT_MAX: Duration = Duration::from_secs(2);
/// Time without a write after which the thread exits.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

type Write = Box<dyn FnMut() -> io::Result<()> + Send>;

/// Keeps one file, or one set of files, up to date.
///
/// Writes run one at a time on a dedicated thread, so a hung disk occupies no thread of a runtime. A newer write replaces a write that
/// is waiting or has failed, so nothing queues up. If state is unsaved when the saver is dropped, the drop blocks for one more attempt,
/// up to [`LAST_ATTEMPT_WAIT_MAX`].
///
/// ```
/// use proconsul_os::{SAVE_WAIT_MAX, Saver};
///
/// let directory = tempfile::tempdir()?;
/// let path = directory.path().join("settings");
/// let saver = Saver::new("settings");
/// saver.save(move || std::fs::write(&path, "new")).wait_blocking(SAVE_WAIT_MAX)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Saver(Arc<Shared>);

/// A write that was handed to a [`Saver`]. Dropping it does not cancel the write.
pub struct Saving {
    shared: Arc<Shared>,
    version: u64,
}

/// Reason why state is not on the disk yet. The [`Saver`] keeps trying.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSaved {
    /// The write failed with this error.
    #[error("{0}")]
    Failed(String),
    /// The write has not finished within this time.
    #[error("the disk has not responded within {0:?}")]
    Slow(Duration),
}

struct Shared {
    label: &'static str,
    state: Mutex<State>,
    /// Wakes the writing thread, and the threads that wait for an outcome.
    changed: Condvar,
    /// Wakes the tasks that wait for an outcome.
    attempted: Notify,
}

/// Each request has a version, and `saved <= attempted <= requested`.
#[derive(Default)]
struct State {
    next_write: Option<Write>,
    requested: u64,
    attempted: u64,
    saved: u64,
    last_error: String,
    writing_since: Option<Instant>,
    has_thread: bool,
    is_dropped: bool,
}

impl Saver {
    /// `label` identifies the file in the log and in the metric `data_dir.write_failed`. The thread starts with the first write.
    pub fn new(label: &'static str) -> Self {
        Self(Arc::new(Shared { label, state: Mutex::default(), changed: Condvar::new(), attempted: Notify::new() }))
    }

    /// Runs `write` until it succeeds or is replaced. It must also save whatever earlier writes were meant to save.
    pub fn save(&self, write: impl FnMut() -> io::Result<()> + Send + 'static) -> Saving {
        let mut state = self.0.state.lock();
        state.next_write = Some(Box::new(write));
        self.request(&mut state)
    }

    /// Returns true if the latest write has succeeded, or there was none.
    pub fn is_saved(&self) -> bool {
        let state = self.0.state.lock();
        state.saved == state.requested
    }

    fn request(&self, state: &mut State) -> Saving {
        state.requested += 1;
        if !state.has_thread {
            let shared = Arc::clone(&self.0);
            match thread::Builder::new().name("saver".into()).spawn(move || shared.run()) {
                Ok(_) => state.has_thread = true,
                Err(error) => self.0.record(state, state.requested, Err(error)),
            }
        }
        self.0.changed.notify_all();
        Saving { shared: Arc::clone(&self.0), version: state.requested }
    }
}

impl Drop for Saver {
    fn drop(&mut self) {
        if !self.is_saved() {
            let last_attempt = self.request(&mut self.0.state.lock());
            if let Err(error) = last_attempt.wait_blocking(LAST_ATTEMPT_WAIT_MAX) {
                tracing::error!(file = self.0.label, %error, "stopping with changes that are not saved in data_dir");
            }
        }
        self.0.state.lock().is_dropped = true;
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn run(&self) {
        let mut state = self.state.lock();
        while !state.is_dropped && state.saved < state.requested {
            let version = state.requested;
            let mut write = state.next_write.take();
            state.writing_since = Some(Instant::now());
            let result = MutexGuard::unlocked(&mut state, || write.as_mut().map_or(Ok(()), |write| write()));
            state.writing_since = None;
            let pause = if result.is_ok() { IDLE_TIME_MAX } else { RETRY_INTERVAL };
            if result.is_err() && state.next_write.is_none() {
                state.next_write = write;
            }
            self.record(&mut state, version, result);
            self.changed.wait_while_for(&mut state, |state| state.requested == version && !state.is_dropped, pause);
        }
        state.has_thread = false;
    }

    /// Publishes the result of an attempt. Only the first failure in a row is logged.
    fn record(&self, state: &mut State, version: u64, result: io::Result<()>) {
        let was_failing = state.saved < state.attempted;
        state.attempted = version;
        match result {
            Ok(()) => {
                state.saved = version;
                if was_failing {
                    tracing::info!(file = self.label, "data_dir is writable again, and the changes are saved");
                }
            }
            Err(error) => {
                state.last_error = error.to_string();
                self.count_failure();
                if !was_failing {
                    tracing::warn!(file = self.label, %error, "failed to write to data_dir; retrying until the disk recovers");
                }
            }
        }
        self.changed.notify_all();
        self.attempted.notify_waiters();
    }

    fn count_failure(&self) {
        metrics::counter!(metric::DATA_DIR_WRITE_FAILED.name, "file" => self.label).increment(1);
    }
}

impl Saving {
    /// Waits for the first attempt. `limit` counts from the start of the write in flight, so a disk that is known to hang fails at once.
    ///
    /// # Errors
    /// See [`NotSaved`].
    pub async fn wait(&self, limit: Duration) -> Result<(), NotSaved> {
        let attempt = async {
            loop {
                let attempted = self.shared.attempted.notified();
                if self.shared.state.lock().attempted >= self.version {
                    return;
                }
                attempted.await;
            }
        };
        let _timed_out = timeout(self.remaining(limit), attempt).await;
        self.outcome(limit)
    }

    /// Does the same as [`wait`](Self::wait), but blocks the thread.
    ///
    /// # Errors
    /// See [`NotSaved`].
    pub fn wait_blocking(&self, limit: Duration) -> Result<(), NotSaved> {
        let remaining = self.remaining(limit);
        let is_pending = |state: &mut State| state.attempted < self.version;
        self.shared.changed.wait_while_for(&mut self.shared.state.lock(), is_pending, remaining);
        self.outcome(limit)
    }

    fn remaining(&self, limit: Duration) -> Duration {
        self.shared.state.lock().writing_since.map_or(limit, |since| limit.saturating_sub(since.elapsed()))
    }

    fn outcome(&self, limit: Duration) -> Result<(), NotSaved> {
        let state = self.shared.state.lock();
        if state.saved >= self.version {
            Ok(())
        } else if state.attempted >= self.version {
            Err(NotSaved::Failed(state.last_error.clone()))
        } else {
            self.shared.count_failure();
            Err(NotSaved::Slow(limit))
        }
    }
}

impl NotSaved {
    /// Returns the error text for a caller whose change has taken effect.
    pub fn in_effect_text(&self) -> String {
        format!(
            "the change is in effect, but not saved in data_dir: {self}. It is saved when the disk recovers, \
             and lost if the agent restarts before then"
        )
    }
}

impl fmt::Debug for Saver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Saver").field(&self.0.label).finish()
    }
}

impl fmt::Debug for Saving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Saving").field(&self.shared.label).field(&self.version).finish()
    }
}
