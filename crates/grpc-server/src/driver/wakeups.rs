//! Wake-ups of a connection's calls, from any thread.
//!
//! Each call has its own waker, which queues the call's stream ID. The connection therefore polls only the calls that
//! were woken, like `FuturesUnordered`.
//!
//! While the connection's task is running, a waker only queues the ID and does not wake the task. Waking a running task
//! would make tokio put it at the back of the run queue, and wake another worker thread for it.
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::AcqRel},
    },
    task::{Wake, Waker},
};

use parking_lot::{Mutex, MutexGuard};

/// Handlers may normally read up to this many request bytes before the connection's task is woken to send window
/// updates. It is much smaller than a window, so the delay never blocks a client.
const UNREPORTED_BYTES_MAX: usize = 16 * 1024;

/// The work that calls and other tasks have queued for one connection's task.
#[derive(Debug, Default)]
pub(crate) struct Wakeups(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The HTTP/2 stream IDs of the calls that were woken and have to be polled, each at most once.
    woken: Vec<u32>,
    /// Streams whose handlers have read request bytes, with the number of bytes.
    read: Vec<(u32, usize)>,
    read_bytes: usize,
    /// The streams whose handlers have started or stopped waiting for a whole message.
    asked: Vec<u32>,
    /// If true, a handler's smallest read of its request wakes the connection's task. This is set while memory is so
    /// short that a stream gets no flow-control window until its handler has begun to read.
    wakes_at_each_read: bool,
    is_interrupted: bool,
    /// The waker of the connection's task. It is `None` while the task is running, and once it has been woken.
    task: Option<Waker>,
}

impl Wakeups {
    /// Makes the connection's task run again although no call was woken, for example to notice a request to stop.
    pub(crate) fn interrupt(&self) {
        let mut state = self.0.lock();
        state.is_interrupted = true;
        wake_task(state);
    }

    /// Reports request bytes that a handler has read or dropped.
    pub(super) fn report_read(&self, stream: u32, bytes: usize) {
        let mut state = self.0.lock();
        state.read.push((stream, bytes));
        state.read_bytes += bytes;
        if state.has_due_reads() {
            wake_task(state);
        }
    }

    /// Tells the connection's task that a handler has started or stopped waiting for the rest of a large request message, so that the task
    /// adjusts the stream's flow-control window.
    pub(super) fn report_asked(&self, stream: u32) {
        let mut state = self.0.lock();
        state.asked.push(stream);
        wake_task(state);
    }

    /// Sets whether the connection's task is woken whenever a handler reads request bytes, however few.
    pub(super) fn wake_at_each_read(&self, wakes: bool) {
        self.0.lock().wakes_at_each_read = wakes;
    }

    /// Records that the connection's task is running. Until [`park`](Self::park), new work is only queued and does not
    /// wake the task.
    pub(super) fn begin_turn(&self) {
        self.0.lock().task = None;
    }

    /// Takes all queued work. The streams of woken calls go to `runnable`, and the streams whose handlers wait for a
    /// message go to `asked`. `release` is called with each stream and the number of request bytes that its handler has
    /// read.
    pub(super) fn take(&self, runnable: &mut VecDeque<u32>, asked: &mut Vec<u32>, mut release: impl FnMut(u32, usize)) {
        let mut state = self.0.lock();
        runnable.extend(state.woken.drain(..));
        asked.append(&mut state.asked);
        state.read.drain(..).for_each(|(stream, bytes)| release(stream, bytes));
        state.read_bytes = 0;
    }

    /// Registers `task` for later wake-ups, before the connection's task returns `Pending`. If more work has arrived in
    /// the meantime, it returns false instead, and the task must keep running.
    pub(super) fn park(&self, task: &Waker) -> bool {
        let mut state = self.0.lock();
        let is_interrupted = std::mem::take(&mut state.is_interrupted);
        let is_idle = !is_interrupted && state.woken.is_empty() && state.asked.is_empty() && !state.has_due_reads();
        if is_idle {
            state.task = Some(task.clone());
        }
        is_idle
    }

    /// Releases the spare capacity that earlier bursts have left in the queues.
    pub(super) fn shrink(&self) {
        let mut state = self.0.lock();
        state.woken.shrink_to_fit();
        state.read.shrink_to_fit();
        state.asked.shrink_to_fit();
    }
}

impl State {
    fn has_due_reads(&self) -> bool {
        self.read_bytes >= UNREPORTED_BYTES_MAX || self.wakes_at_each_read && !self.read.is_empty()
    }
}

fn wake_task(mut state: MutexGuard<'_, State>) {
    let task = state.task.take();
    drop(state);
    if let Some(task) = task {
        task.wake();
    }
}

/// Waker of one call.
pub(super) struct CallWaker {
    stream: u32,
    is_queued: AtomicBool,
    wakeups: Arc<Wakeups>,
}

impl CallWaker {
    pub(super) fn new(stream: u32, wakeups: &Arc<Wakeups>) -> Arc<Self> {
        Arc::new(Self { stream, is_queued: AtomicBool::new(false), wakeups: Arc::clone(wakeups) })
    }

    /// Marks the call as queued. Returns false if it is queued already.
    pub(super) fn mark_queued(&self) -> bool {
        !self.is_queued.swap(true, AcqRel)
    }

    /// Marks the call as no longer queued. Call this before polling the call, so that a wake-up during the poll queues
    /// it again.
    pub(super) fn mark_dequeued(&self) {
        self.is_queued.swap(false, AcqRel);
    }
}

impl Wake for CallWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.mark_queued() {
            let mut state = self.wakeups.0.lock();
            state.woken.push(self.stream);
            wake_task(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::poll_fn,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
        task::Poll,
        time::Duration,
    };

    use tokio::{task::yield_now, time::timeout};

    use super::*;

    #[derive(Default)]
    struct Counts(AtomicUsize);

    impl Wake for Counts {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    #[test]
    fn a_wake_up_within_a_turn_causes_another_round_and_wakes_no_task() {
        let (wakeups, counts) = (Arc::new(Wakeups::default()), Arc::new(Counts::default()));
        let (task, call) = (Waker::from(Arc::clone(&counts)), CallWaker::new(7, &wakeups));
        assert!(wakeups.park(&task));
        wakeups.begin_turn();
        call.wake_by_ref();
        call.wake_by_ref();
        assert!(!wakeups.park(&task));
        let mut runnable = VecDeque::new();
        wakeups.take(&mut runnable, &mut Vec::new(), |_, _| {});
        assert_eq!((runnable, counts.0.load(SeqCst)), (VecDeque::from([7]), 0));
        call.mark_dequeued();
        assert!(wakeups.park(&task));
        call.wake_by_ref();
        assert_eq!(counts.0.load(SeqCst), 1, "a wake-up between turns wakes the task");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_up_from_another_thread_is_lost() {
        let (wakeups, due) = (Arc::new(Wakeups::default()), Arc::new(AtomicUsize::new(0)));
        let call = CallWaker::new(1, &wakeups);
        let waking = tokio::spawn({
            let (due, call) = (Arc::clone(&due), Arc::clone(&call));
            async move {
                for _ in 0..10_000 {
                    due.fetch_add(1, SeqCst);
                    call.wake_by_ref();
                    yield_now().await;
                }
            }
        });
        let all = poll_fn(|cx| {
            wakeups.begin_turn();
            loop {
                let mut runnable = VecDeque::new();
                wakeups.take(&mut runnable, &mut Vec::new(), |_, _| {});
                if !runnable.is_empty() {
                    call.mark_dequeued();
                    if due.load(SeqCst) == 10_000 {
                        return Poll::Ready(());
                    }
                }
                if wakeups.park(cx.waker()) {
                    return Poll::Pending;
                }
            }
        });
        timeout(Duration::from_secs(60), all).await.expect("every wake-up comes through");
        waking.await.expect("no panic");
    }
}
