//! HTTP/2 connections and their calls.
use std::{
    convert::Infallible,
    error::Error as _,
    fmt,
    future::{Future, poll_fn},
    net::SocketAddr,
    panic::UnwindSafe,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use http::{Request, Response};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use proconsul_types::{GrpcRow, Stop};
use slab::Slab;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
};
use tonic::body::Body;

use crate::{
    MethodFilter, Surface,
    cork::{Cork, CorkedIo},
    executor::Calls,
    inspected_io::InspectedIo,
    turn::Turns,
    unfinished::UnfinishedMessages,
};

/// Silence after which a client gets a keepalive ping: Consul's.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Time for the answer to that ping on the server port: Consul's.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the answer on the gRPC ports: the default of Consul's `grpc_keepalive_timeout`.
pub const EXTERNAL_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of a request's headers at most, in bytes, metadata included.
pub const HEADER_LIST_BYTES_MAX: u32 = 1024 * 1024;
/// Calls that a client may open and reset before the server sees them. One more ends the connection with `ENHANCE_YOUR_CALM`.
pub const PENDING_RESETS_MAX: usize = 1024;

/// Shared handle of a connection: serves it, stops it, lists its calls.
pub struct Connection {
    peer: SocketAddr,
    filter: Box<dyn MethodFilter>,
    calls_begun: AtomicU64,
    calls_refused: AtomicU64,
    calls: Mutex<Slab<CallRecord>>,
    stop: watch::Sender<Stop>,
    unfinished: Arc<UnfinishedMessages>,
}

// Version 0.1.0 promised this trait. The filter is only read, and the other fields are counters and lists that guards keep in order
// while a panic unwinds.
impl UnwindSafe for Connection {}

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

/// Reason for the end of a connection that its client did not close.
#[derive(Debug)]
pub enum End {
    /// The server stops.
    Stopped,
    /// The client sent too many pings.
    TooManyPings,
    /// The client violated HTTP/2, or the network failed.
    Http(hyper::Error),
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("the server stops"),
            Self::TooManyPings => f.write_str("got too many pings from the client"),
            Self::Http(error) => match error.source() {
                Some(cause) => write!(f, "{error}: {cause}"),
                None => error.fmt(f),
            },
        }
    }
}

impl std::error::Error for End {}

impl Connection {
    /// Connection of `peer`, which may call the methods that `filter` lets through; `()` lets all through.
    pub fn new(peer: SocketAddr, filter: impl MethodFilter + 'static) -> Arc<Self> {
        Arc::new(Self {
            peer,
            filter: Box::new(filter),
            calls_begun: AtomicU64::new(0),
            calls_refused: AtomicU64::new(0),
            calls: Mutex::default(),
            stop: watch::Sender::new(Stop::No),
            unfinished: Arc::default(),
        })
    }

    /// Asks the connection to end.
    pub fn stop(&self, how: Stop) {
        self.stop.send_replace(how);
    }

    /// Counts the calls so far: all, and those that were refused or failed before their first message.
    pub fn counts(&self) -> (u64, u64) {
        (self.calls_begun.load(Relaxed), self.calls_refused.load(Relaxed))
    }

    /// Returns true while any call is in progress.
    pub(crate) fn has_calls(&self) -> bool {
        !self.calls.lock().is_empty()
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
    pub async fn serve<IO>(self: Arc<Self>, surface: Arc<Surface>, io: IO, begun: impl Fn() -> bool) -> Result<(), End>
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let _counted = CountedConnection::new(&surface);
        let mut stops = self.stop.subscribe();
        let service = {
            let (connection, surface) = (Arc::clone(&self), Arc::clone(&surface));
            service_fn(move |request| Arc::clone(&connection).answer(Arc::clone(&surface), request))
        };
        let cork = Cork::default();
        let io = InspectedIo::new(CorkedIo::new(io, cork.clone()), cork.clone(), Arc::clone(&self));
        let too_many_pings = io.too_many_pings();
        let (turns, mut calls) = (Turns::new(), Calls::default());
        let serving = http2::Builder::new(calls.executor())
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(surface.keepalive_timeout())
            .max_concurrent_streams(surface.streams_max())
            .max_header_list_size(HEADER_LIST_BYTES_MAX)
            .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
            .serve_connection(TokioIo::new(io), service);
        let mut serving = pin!(serving);
        loop {
            let turn = poll_fn(|cx| {
                let mut first = true;
                turns.poll(cx, |cx| {
                    cork.set(std::mem::take(&mut first));
                    let served = serving.as_mut().poll(cx);
                    if served.is_pending() {
                        calls.poll(cx);
                        // The next round is uncorked and sends what waits. Later HTTP/2 itself waits for a peer that does not read.
                        if cork.is_set() && cork.has_bytes() {
                            cx.waker().wake_by_ref();
                        }
                    }
                    served
                })
            });
            tokio::select! {
                biased;
                served = turn => {
                    return if too_many_pings.load(Relaxed) { Err(End::TooManyPings) } else { served.map_err(End::Http) };
                }
                changed = stops.changed() => {
                    let stop = *stops.borrow_and_update();
                    if changed.is_err() || stop == Stop::Now || (stop == Stop::Drain && !begun()) {
                        return Err(End::Stopped);
                    }
                    serving.as_mut().graceful_shutdown();
                }
            }
        }
    }

    async fn answer(
        self: Arc<Self>,
        surface: Arc<Surface>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, Infallible> {
        self.calls_begun.fetch_add(1, Relaxed);
        let call = match surface.begin(request.map(Body::new), self.peer, &*self.filter, &self.unfinished) {
            Ok(call) => call,
            Err(response) => {
                self.calls_refused.fetch_add(1, Relaxed);
                return Ok(*response);
            }
        };
        let connection = Arc::clone(&self);
        let mut listed = ListedCall::new(self, Arc::clone(&surface), call.row, call.info.received);
        Ok(match surface.answer(call).await {
            Ok(answer) => {
                if answer.streams {
                    listed.streams();
                }
                let mut stops = connection.stop.subscribe();
                let stopped = async move {
                    // An error means that the connection is gone.
                    let _gone = stops.wait_for(|stop| *stop != Stop::No).await;
                };
                answer.into_response(stopped, listed)
            }
            Err(refusal) => {
                connection.calls_refused.fetch_add(1, Relaxed);
                *refusal.0
            }
        })
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("peer", &self.peer).finish_non_exhaustive()
    }
}

/// Counts a connection in the surface's metrics until it is dropped.
struct CountedConnection(Arc<Surface>);

impl CountedConnection {
    fn new(surface: &Arc<Surface>) -> Self {
        surface.counts.connections.increment(1);
        surface.counts.connections_now.increment(1.0);
        Self(Arc::clone(surface))
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.0.counts.connections_now.decrement(1.0);
    }
}

/// Entry in the connection's list of calls. Its drop removes it.
struct ListedCall {
    connection: Arc<Connection>,
    surface: Arc<Surface>,
    key: usize,
    /// The metrics of streams count it.
    is_counted: bool,
}

impl ListedCall {
    fn new(connection: Arc<Connection>, surface: Arc<Surface>, row: &'static GrpcRow, begun: Instant) -> Self {
        let key = connection.calls.lock().insert(CallRecord { row, begun, streams: false });
        let is_counted = row.client_streaming || row.server_streaming;
        if is_counted {
            surface.counts.streams.increment(1);
            surface.counts.streams_now.increment(1.0);
        }
        Self { connection, surface, key, is_counted }
    }

    /// Marks it as a stream whose first answer goes out.
    fn streams(&mut self) {
        if let Some(record) = self.connection.calls.lock().get_mut(self.key) {
            record.streams = true;
        }
    }
}

impl Drop for ListedCall {
    fn drop(&mut self) {
        self.connection.calls.lock().try_remove(self.key);
        if self.is_counted {
            self.surface.counts.streams_now.decrement(1.0);
        }
    }
}
