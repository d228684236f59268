//! The shared handle of a connection.
use std::{
    fmt,
    future::poll_fn,
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_types::{GrpcRow, Stop};
use slab::Slab;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    ConnectionError, MethodFilter, Surface,
    driver::{Driver, Wakeups},
    unfinished::UnfinishedMessages,
};

/// Time for the answer to a keepalive ping on the server port: Consul's.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the answer on the gRPC ports: the default of Consul's `grpc_keepalive_timeout`.
pub const EXTERNAL_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Shared handle of a connection: serves it, stops it, lists its calls.
pub struct Connection {
    pub(crate) peer: SocketAddr,
    pub(crate) filter: Box<dyn MethodFilter>,
    calls_begun: AtomicU64,
    calls_refused: AtomicU64,
    calls: Mutex<Slab<CallRecord>>,
    /// A [`Stop`] as its number. The lock of a task's [`Wakeups`] orders a change before the task's next round.
    stop: AtomicU8,
    /// See [`ConnectionExt::close_if_unused`]. It is ordered as `stop` is.
    closes_if_unused: AtomicBool,
    is_used: AtomicBool,
    /// Tasks that serve the connection; normally one.
    tasks: Mutex<Vec<Weak<Wakeups>>>,
    pub(crate) unfinished: Arc<UnfinishedMessages>,
}

struct CallRecord {
    row: &'static GrpcRow,
    begun: Instant,
    /// The first answer of a stream of messages has gone out.
    streams: bool,
}

/// Call in progress.
#[derive(Clone, Copy, Debug)]
pub struct CallDescription {
    /// Called method.
    pub row: &'static GrpcRow,
    /// Time since its arrival.
    pub age: Duration,
    /// True for a stream of messages whose first answer has gone out.
    pub streams: bool,
}

impl Connection {
    /// Connection of `peer`, which may call the methods that `filter` lets through; `()` lets all through.
    pub fn new(peer: SocketAddr, filter: impl MethodFilter + 'static) -> Arc<Self> {
        Arc::new(Self {
            peer,
            filter: Box::new(filter),
            calls_begun: AtomicU64::new(0),
            calls_refused: AtomicU64::new(0),
            calls: Mutex::default(),
            stop: AtomicU8::new(Stop::No as u8),
            closes_if_unused: AtomicBool::new(false),
            is_used: AtomicBool::new(false),
            tasks: Mutex::default(),
            unfinished: Arc::default(),
        })
    }

    /// Asks the connection to end.
    pub fn stop(&self, how: Stop) {
        self.stop.store(how as u8, Relaxed);
        self.interrupt();
    }

    fn interrupt(&self) {
        self.tasks.lock().iter().filter_map(Weak::upgrade).for_each(|task| task.interrupt());
    }

    /// Counts the calls so far: all, and those that were refused or failed before their first message.
    pub fn counts(&self) -> (u64, u64) {
        (self.calls_begun.load(Relaxed), self.calls_refused.load(Relaxed))
    }

    /// Lists the calls in progress.
    pub fn calls(&self) -> Vec<CallDescription> {
        let now = Instant::now();
        let calls = self.calls.lock();
        let describe = |(_, call): (usize, &CallRecord)| CallDescription {
            row: call.row,
            age: now.saturating_duration_since(call.begun),
            streams: call.streams,
        };
        calls.iter().map(describe).collect()
    }

    /// Serves calls until the client disconnects or the connection is asked to stop. `begun` returns true once the client has sent its
    /// preface: a connection without one has no calls, and a stop need not wait for it.
    ///
    /// # Errors
    /// The connection ended for another reason than its client's wish.
    pub fn run<IO, B>(
        self: Arc<Self>,
        surface: Arc<Surface>,
        mut io: IO,
        begun: B,
    ) -> impl Future<Output = Result<(), ConnectionError>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
        B: Fn() -> bool,
    {
        // An `async fn` would keep a second copy of its arguments for the life of the connection.
        let mut driver = Driver::new(self, surface);
        poll_fn(move |cx| driver.poll(&mut io, &begun, cx))
    }

    /// Makes [`stop`](Self::stop) wake a task.
    pub(crate) fn notify_of_stops(&self, task: &Arc<Wakeups>) {
        let mut tasks = self.tasks.lock();
        tasks.retain(|task| task.strong_count() > 0);
        tasks.push(Arc::downgrade(task));
    }

    pub(crate) fn requested_stop(&self) -> Stop {
        let number = self.stop.load(Relaxed);
        [Stop::No, Stop::Drain].into_iter().find(|stop| *stop as u8 == number).unwrap_or(Stop::Now)
    }

    pub(crate) fn mark_used(&self) {
        self.is_used.store(true, Relaxed);
    }

    /// Returns true if the connection is unused, and has to close.
    pub(crate) fn gives_way(&self) -> bool {
        self.closes_if_unused.load(Relaxed) && !self.is_used()
    }

    pub(crate) fn count_call(&self) {
        self.calls_begun.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_refusal(&self) {
        self.calls_refused.fetch_add(1, Relaxed);
    }

    /// Adds a call to the list of calls in progress, and returns its key.
    pub(crate) fn list_call(&self, row: &'static GrpcRow, begun: Instant, streams: bool) -> usize {
        self.calls.lock().insert(CallRecord { row, begun, streams })
    }

    /// Marks a listed call as a stream whose first answer goes out.
    pub(crate) fn mark_streaming(&self, key: usize) {
        if let Some(record) = self.calls.lock().get_mut(key) {
            record.streams = true;
        }
    }

    pub(crate) fn unlist_call(&self, key: usize) {
        self.calls.lock().try_remove(key);
    }
}

/// The methods of a [`Connection`] for the admission of new connections.
pub trait ConnectionExt {
    /// Returns true once the client has opened a stream.
    fn is_used(&self) -> bool;

    /// Asks the connection to send a final `GOAWAY` and to close, unless it [is used](Self::is_used) by then.
    fn close_if_unused(&self);
}

impl ConnectionExt for Connection {
    fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    fn close_if_unused(&self) {
        self.closes_if_unused.store(true, Relaxed);
        self.interrupt();
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("peer", &self.peer).finish_non_exhaustive()
    }
}
