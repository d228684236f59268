//! The net/rpc server. One task serves each connection, and a stream or a call needs no task, channel or buffer of its own.
//!
//! Each poll of a connection's task is called a *turn*. In one turn, the task reads the available bytes, responds to every call whose
//! response is ready, and writes those responses together. A call that has to wait is stored as a small record that identifies its stream.
//! A server from [`Server::builder`] additionally runs each handler in a task. See `docs/rpc/netrpc.md`.
mod asked_hops; // calls whose responses carry their spans
mod buffers; // per-thread read and write buffers
mod builder; // handlers by name, and their layers
mod call_tasks; // runs each call of a built server in a task
mod calls; // pending calls of one connection
pub(crate) mod connection; // shared handle of a connection: wake, answer, stop, describe
pub(crate) mod describe; // description of a connection: its streams and pending calls
pub(crate) mod duplex; // a call that keeps its stream after its response
mod extensions; // values that are attached to a request
mod go_away; // sends a session's `GoAway`, and waits until the peer has seen it
pub(crate) mod hooks; // the bound on memory, and observers of refusals and resets
mod large_answers; // limits large answers, so that small calls are not delayed
mod late_encoding; // encodes a long reply on the pool
pub(crate) mod lingering_close; // lingering close: the peer can read all that was written to it
mod lookahead; // reads ahead before starting requests, to find their cancellations
pub(crate) mod memory; // the bound on the request bytes of a whole server
pub(crate) mod output; // output that the socket has not accepted yet
mod processor; // decodes, dispatches and answers calls, with or without yamux
mod request; // a call as handlers and layers see it
pub(crate) mod reset; // reports of streams reset for the memory that they hold
mod serving; // a connection of a built server, with its graceful stop
pub(crate) mod session; // many streams over yamux: type byte 4
mod single; // one stream: type byte 0
mod spans; // tracing spans of a call
mod stream; // state of one stream
mod timer; // the only timer of a connection
mod waiting; // the bound on the bytes of a built server's waiting calls

use std::{
    fmt,
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

pub use builder::{BoxError, Handlers, MethodHandler, ServerBuilder};
pub use call_tasks::CallTasks;
pub use connection::Connection;
use proconsul_types::MethodRow;
pub use proconsul_types::Stop;
pub use request::Request;
use reset::ResetObserver;
pub use serving::Serving;
pub use session::{BACKLOG_BYTES_STOP_SERVING, HELD_BYTES_MAX, SessionServer};
pub use single::{CONCURRENT_CALLS_MAX, SingleServer};
use tokio::task::coop;
use tower_service::Service;
pub use waiting::WAITING_BYTES_MAX;

use self::memory::OpenAccount;
use crate::{Answer, Call, Fault, MethodTable, Registry, methods::Mode};

/// Returns the time of tokio's clock, which tests can move.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Runs `poll` exempt from tokio's cooperative budget.
///
/// A handler that ran in the connection's task may have exhausted that budget, which would make the socket or the timer return `Pending`.
/// The connection limits its work per poll by other means.
#[inline]
fn unbudgeted<T>(cx: &mut Context<'_>, poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
    pin!(coop::unconstrained(poll_fn(poll))).poll(cx)
}

/// A net/rpc server: service, method registry and limits, shared by all its connections. Start at [`Server::builder`].
#[derive(Clone)]
pub struct Server<S = CallTasks> {
    service: S,
    is_always_ready: bool,
    registry: Arc<Registry>,
    limits: Arc<Limits>,
    resets: ResetObserver,
    refusals: Option<RefusalObserver>,
    memory: Option<OpenAccount>,
}

type RefusalObserver = Arc<dyn Fn(Option<u16>, &[u8]) + Send + Sync>;

/// Bounds and timeouts of a connection. See `docs/configuration.md`.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Longest time from a request's first byte to its last. Idle streams never time out. Consul has no such limit.
    pub request_read_timeout: Duration,
    /// Longest time for which the peer may read nothing while output is waiting.
    ///
    /// If the socket accepts nothing for this long, the connection is closed. If a single stream is not read for this long while its
    /// session buffers too many unread responses, that stream is reset. A yamux session with a keepalive is not closed before the keepalive
    /// would have timed out, unless this value is below its default.
    pub write_timeout: Duration,
    /// The yamux settings: the number of streams, the windows and the keepalive.
    ///
    /// The server raises `backlog_bytes_max` to make room for its responses, unless you have set it below yamux's default. With the raised
    /// limit, a server from [`Server::builder`] or from `proconsul-rpc` never discards a finished reply for lack of room.
    pub yamux: Arc<proconsul_yamux::Config>,
}

/// Default of [`Limits::request_read_timeout`].
pub const REQUEST_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// On a server from [`Server::new`], the response bytes that a connection may buffer in addition to [`BACKLOG_BYTES_STOP_SERVING`] while
/// they wait for flow-control credit.
///
/// If a response would exceed the sum of both limits, its stream is reset.
pub const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Default of [`Limits::write_timeout`]. It equals yamux's default write timeout.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Limit on the unsent responses that one connection to Consul's RPC port may buffer, so that a flood of reads cannot exhaust the server's
/// memory.
const CONSUL_BACKLOG_BYTES: usize = BACKLOG_BYTES_STOP_SERVING + ANSWER_BYTES_MAX;

impl Default for Limits {
    fn default() -> Self {
        Self { request_read_timeout: REQUEST_READ_TIMEOUT, write_timeout: WRITE_TIMEOUT, yamux: Arc::default() }
            .with_backlog(CONSUL_BACKLOG_BYTES)
    }
}

impl Limits {
    /// Raises yamux's limit on buffered response bytes, unless the user has set it below the default. At the default, yamux would reset
    /// streams where the server only needs to delay their calls.
    ///
    /// For Consul's methods, the new limit is [`CONSUL_BACKLOG_BYTES`]. For any other server it is `usize::MAX`, so that the reply of a
    /// handler that has run is never discarded. Memory stays limited because unsent replies delay the connection's new calls, so only
    /// handlers that are already running can add replies.
    fn with_room_for_responses(self, methods: &MethodTable) -> Self {
        self.with_backlog(if methods.mode == Mode::Consul { CONSUL_BACKLOG_BYTES } else { usize::MAX })
    }

    /// Raises yamux's limit on buffered output to `bytes`, unless the user has set that limit below its default.
    fn with_backlog(mut self, bytes: usize) -> Self {
        if (proconsul_yamux::BACKLOG_BYTES_MAX..bytes).contains(&self.yamux.backlog_bytes_max) {
            Arc::make_mut(&mut self.yamux).backlog_bytes_max = bytes;
        }
        self
    }
}

impl<S> Server<S> {
    /// Creates a server whose calls go to `service`, which leads to the handlers of `registry`, perhaps through layers.
    ///
    /// This is the low-level API: calls run in their connection's task, and borrow its read buffer. So the service's
    /// future must be `Unpin`, and a call cannot wait for the service. If `poll_ready` is pending, the call is refused
    /// with `rpc: server is overloaded`. A panic ends the connection, unless `proconsul_layers::CatchPanicLayer` is in
    /// front of the handlers. [`Server::builder`] has none of these restrictions.
    pub fn new(service: S, registry: Arc<Registry>, limits: Limits) -> Self {
        Self {
            service,
            is_always_ready: false,
            limits: Arc::new(limits.with_room_for_responses(registry.methods())),
            registry,
            resets: ResetObserver::default(),
            refusals: None,
            memory: None,
        }
    }

    /// Returns a server with the same methods and limits whose calls go to `service`. Use it to give one connection a separate service.
    pub fn with_service<T>(&self, service: T) -> Server<T> {
        let Self { registry, limits, resets, refusals, memory, .. } = self;
        Server {
            service,
            is_always_ready: self.is_always_ready,
            registry: Arc::clone(registry),
            limits: Arc::clone(limits),
            resets: resets.clone(),
            refusals: refusals.clone(),
            memory: memory.clone(),
        }
    }

    /// Declares that the service reserves nothing in `poll_ready`, which saves a clone of the service for each call.
    /// Do not use it with a layer such as tower's `ConcurrencyLimit`, whose permits idle connections would keep.
    #[must_use]
    pub fn always_ready(self) -> Self {
        Self { is_always_ready: true, ..self }
    }

    /// Passes a call to the service, or rejects the call as overloaded if the service is not ready.
    #[inline]
    fn begin<F>(&mut self, call: Call<'_>, cx: &mut Context<'_>) -> Result<F, Fault>
    where
        S: RpcService<F>,
    {
        let ready = if self.is_always_ready {
            self.service.poll_ready(cx)
        } else {
            unbudgeted(cx, |cx| self.service.poll_ready(cx))
        };
        let begun = match ready {
            Poll::Ready(ready) => ready.map(|()| self.service.call(call)),
            Poll::Pending => Err(Fault::answer("rpc: server is overloaded")),
        };
        if !self.is_always_ready {
            // After `poll_ready`, the service may hold a permit or be queued for one. By tower's convention a clone has neither, so
            // replacing the service with a clone keeps an idle connection from holding capacity.
            let unpolled = self.service.clone();
            self.service = unpolled;
        }
        begun
    }

    /// Replaces the limits with the result of `change`, for example to give one connection different limits.
    #[must_use]
    pub fn with_limits(self, change: impl FnOnce(&Limits) -> Limits) -> Self {
        Self { limits: Arc::new(change(&self.limits).with_room_for_responses(self.methods())), ..self }
    }

    /// Returns the methods that the listener offers.
    pub fn methods(&self) -> &MethodTable {
        self.registry.methods()
    }

    /// Returns the descriptions of the RPC methods for which this server has a handler.
    pub fn served(&self) -> impl Iterator<Item = &'static MethodRow> {
        self.registry.served()
    }
}

impl<S> fmt::Debug for Server<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("registry", &self.registry).field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// A service that answers calls: handlers, perhaps behind layers. `F` is its future, the same for every call.
pub trait RpcService<F>:
    for<'b> Service<Call<'b>, Response = Answer, Error = Fault, Future = F> + Clone + Send + 'static
{
}

impl<T, F> RpcService<F> for T where
    T: for<'b> Service<Call<'b>, Response = Answer, Error = Fault, Future = F> + Clone + Send + 'static
{
}

/// The reason why a connection ended abnormally. A normal end is that the peer closes the connection, or that a [`Stop::Drain`] completes.
#[derive(Debug, thiserror::Error)]
pub enum End {
    /// The server was told to close the connection immediately, with [`Stop::Now`].
    #[error("the server stops")]
    Stopped,
    /// The peer sent bytes that are not a request, so the server could not even send an error response.
    #[error("the peer sent data that is not a request")]
    Malformed,
    /// A request was answered with an error after which its stream ends: its method does not exist, or its body cannot be
    /// decoded.
    #[error("a request was refused: no such method here, or a body that cannot be decoded")]
    Refused,
    /// A request took too long from its first byte to its last.
    #[error("a request was still incomplete {limit:?} after its first byte")]
    SlowRequest {
        /// The timeout for reading a request, which has expired.
        limit: Duration,
    },
    /// The peer read nothing of the written bytes for too long.
    #[error("the peer read nothing for {limit:?}")]
    SlowReader {
        /// The write timeout, which has expired.
        limit: Duration,
    },
    /// The peer violated the yamux protocol, or stopped answering keepalives.
    #[error("yamux: {0}")]
    Session(#[from] proconsul_yamux::SessionError),
    /// The connection failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
