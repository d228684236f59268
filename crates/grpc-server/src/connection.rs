//! The handle through which one HTTP/2 connection is served, asked to stop, and inspected for its calls in progress.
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

/// How long a connection on Consul's server RPC port waits for the reply to a keepalive ping. This is Consul's value.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection on Consul's external gRPC ports waits for the reply to a keepalive ping. This is the default
/// of Consul's `grpc_keepalive_timeout`.
pub const EXTERNAL_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// A shared handle through which one connection is served, stopped and inspected.
pub struct Connection {
    pub(crate) peer: SocketAddr,
    pub(crate) filter: Box<dyn MethodFilter>,
    calls_begun: AtomicU64,
    calls_refused: AtomicU64,
    calls: Mutex<Slab<CallRecord>>,
    /// The requested [`Stop`], as its discriminant. Relaxed ordering suffices: the writer locks the task's [`Wakeups`]
    /// after the store, and the task takes the same lock before it goes to sleep.
    stop: AtomicU8,
    /// Set by [`ConnectionExt::close_if_unused`]. Relaxed ordering suffices, because the writer then takes the lock of the connection
    /// task's [`Wakeups`], which that task also takes before it sleeps.
    closes_if_unused: AtomicBool,
    is_used: AtomicBool,
    /// Tasks that serve the connection; normally one.
    tasks: Mutex<Vec<Weak<Wakeups>>>,
    pub(crate) unfinished: Arc<UnfinishedMessages>,
}

struct CallRecord {
    row: &'static GrpcRow,
    begun: Instant,
    /// True once a streaming response has begun.
    streams: bool,
}

/// Call in progress.
#[derive(Clone, Copy, Debug)]
pub struct CallDescription {
    /// The entry of the called method in the method table.
    pub row: &'static GrpcRow,
    /// The time since the call arrived.
    pub age: Duration,
    /// True if the call has a streaming response, and the head of that response has been sent.
    pub streams: bool,
}

impl Connection {
    /// Creates the handle for a connection from `peer`. `filter` decides which methods the client may call; pass `()`
    /// to allow all of them.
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

    /// Asks the connection to close, either gracefully or at once.
    pub fn stop(&self, how: Stop) {
        self.stop.store(how as u8, Relaxed);
        self.interrupt();
    }

    fn interrupt(&self) {
        self.tasks.lock().iter().filter_map(Weak::upgrade).for_each(|task| task.interrupt());
    }

    /// Returns the total number of calls so far, and how many of them were rejected or failed before their first
    /// response message.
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

    /// Serves calls until the client disconnects or the connection is asked to stop.
    ///
    /// `begun` must return true once the client has sent the HTTP/2 preface. Until then the connection cannot have
    /// calls, so a graceful stop closes it at once.
    ///
    /// # Errors
    /// The connection was not closed in an orderly way. [`ConnectionError`] gives the reason.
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

    /// Registers the task that serves this connection, so that it is woken when the connection is asked to close.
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

    /// Returns true if the connection must close to make room for a new one: it was asked to close if unused, and the
    /// client has never opened a stream.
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

    /// Records that a call in progress has begun its streaming response. `key` is the result of `list_call`.
    pub(crate) fn mark_streaming(&self, key: usize) {
        if let Some(record) = self.calls.lock().get_mut(key) {
            record.streams = true;
        }
    }

    pub(crate) fn unlist_call(&self, key: usize) {
        self.calls.lock().try_remove(key);
    }
}

/// The methods of a [`Connection`] with which a full listener evicts unused connections to admit new ones.
pub trait ConnectionExt {
    /// Returns true once the client has opened a stream.
    fn is_used(&self) -> bool;

    /// Asks the connection's task to send a final `GOAWAY` and to close. The task ignores this if the client has ever opened a stream by
    /// the time that it checks.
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
