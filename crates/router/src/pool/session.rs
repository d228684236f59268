//! A yamux session with one server, which opens streams for net/rpc calls, and keeps idle streams for reuse.
use std::{
    convert::Infallible,
    fmt,
    future::pending,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_netrpc::{
    client,
    internal::{IdleStreams, RequestParts},
};
use proconsul_types::Secret;
use proconsul_yamux::{
    Config, Connection, ConnectionError, Control, OpenError, PingError, SessionError, Side, Stream, WRITE_TIMEOUT,
    internal::ControlExt as _,
};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    connect::{Session, SessionRequest},
    wrong_port,
};
use crate::{
    Cause, Io,
    liveness::{Liveness, PING_TIMEOUT, Standing, Timing},
};

/// Maximum number of idle streams that a session keeps open for later calls. Consul's servers keep as many, and its client agents keep 32.
///
/// With a `proconsul-rpc` server, a session keeps 16 times this number, because an idle stream costs that server no goroutine. A call on a
/// reused stream needs no stream acknowledgement and does not repeat the token, so a burst of that many calls is sent at once.
pub const IDLE_STREAMS_MAX: usize = 64;

/// With a `proconsul-rpc` server, a session keeps this many times its usual number of idle streams. See [`IDLE_STREAMS_MAX`].
const SERVICE_IDLE_STREAMS_FACTOR: usize = 16;

/// After a stream fails, how long to wait for the connection's own error, which carries any TLS alert.
const END_MAX: Duration = Duration::from_secs(1);

/// How the connection ended, or `None` while it is still open.
type ConnectionResult = Option<Result<(), Arc<ConnectionError>>>;

/// Settings of a session.
#[derive(Clone, Debug)]
pub struct RpcSessionOptions {
    /// Settings of yamux: windows, streams, keepalive.
    pub yamux: Arc<Config>,
    /// Maximum number of idle streams that stay open for later calls. See [`IDLE_STREAMS_MAX`].
    pub idle_streams_max: usize,
    /// How long a server has to respond to a ping (see [`PING_TIMEOUT`]). With `None`, a server is never suspected of being unresponsive,
    /// and only yamux's own keepalive closes the connection.
    pub ping_timeout: Option<Duration>,
}

impl Default for RpcSessionOptions {
    fn default() -> Self {
        Self { yamux: Arc::default(), idle_streams_max: IDLE_STREAMS_MAX, ping_timeout: Some(PING_TIMEOUT) }
    }
}

/// Session with one server: a yamux connection whose streams carry net/rpc.
pub struct RpcSession {
    pub(super) control: Control,
    pub(super) idle: IdleStreams,
    liveness: Arc<Liveness>,
    /// True once `call`, which is used without a router, has failed a call because the server stopped responding.
    pub(super) is_given_up: AtomicBool,
    compact_version: AtomicU8,
    /// True if requests carry the trace's baggage. They do so only if the server is a user's service, and not a Consul server.
    pub(super) passes_baggage: AtomicBool,
    idle_streams_max: usize,
    pub(super) token: Option<Arc<Secret>>,
    /// The server's name, for the error that says that its port is not an RPC port. It is set by [`checking_port`](Self::checking_port).
    checked_server: Option<Arc<str>>,
    end: watch::Receiver<ConnectionResult>,
    /// Dropping this sender, together with the session, makes the connection's task close the connection.
    _held: oneshot::Sender<()>,
}

impl RpcSession {
    /// Starts a session on a connection that was dialled for [`Route::RpcMulti`](proconsul_mux::Route::RpcMulti). Must be used
    /// within a tokio runtime.
    pub fn start(io: impl Io + 'static, options: &RpcSessionOptions) -> Self {
        Self::after_handshake(io, options, Duration::ZERO)
    }

    fn after_handshake(io: impl Io + 'static, options: &RpcSessionOptions, handshake: Duration) -> Self {
        let (control, _, mut driver) = Connection::new(io, Side::Client, Arc::clone(&options.yamux));
        let (ended, end) = watch::channel(None);
        let (held, abandoned) = oneshot::channel::<()>();
        let liveness = Arc::<Liveness>::default();
        let (closes, watched) = (control.clone(), Arc::clone(&liveness));
        let idle_ping = idle_ping(&options.yamux);
        let timing = options.ping_timeout.map(|ping_timeout| Timing { idle_ping, ping_timeout, ..Timing::DEFAULT });
        proconsul_budget::standby::spawn(async move {
            // Poll the yamux connection (`driver`) first, so that input that has already arrived is read before the server is judged to be
            // unresponsive.
            let end = tokio::select! {
                biased;
                end = &mut driver => end,
                _ = abandoned => tokio::join!(&mut driver, closes.abandon()).0,
                never = watch_silence(&watched, &closes, timing, handshake) => match never {},
            };
            watched.closed();
            // Every receiver may have been dropped.
            let _ = ended.send(Some(end.map_err(Arc::new)));
        });
        Self {
            control,
            idle: IdleStreams::default(),
            liveness,
            is_given_up: AtomicBool::new(false),
            compact_version: AtomicU8::new(0),
            passes_baggage: AtomicBool::new(false),
            idle_streams_max: options.idle_streams_max,
            token: None,
            checked_server: None,
            end,
            _held: held,
        }
    }

    /// Puts a token into the header of every request. Consul's methods do not read it: they have their token in the argument.
    #[must_use]
    pub fn with_token(self, token: Option<Arc<Secret>>) -> Self {
        // The idle streams were opened with the previous token, so they must not be reused.
        self.idle.clear();
        Self { token, ..self }
    }

    /// Makes calls fail as soon as the peer's response shows that this is not an RPC port, but for example an HTTP port. The error names
    /// the likely mistakes.
    ///
    /// Calls are sent without waiting for that response, so a server that is slow or paused is not affected.
    pub(super) fn checking_port(self, server: &Arc<str>) -> Self {
        self.control.provoke_http_server();
        Self { checked_server: Some(Arc::clone(server)), ..self }
    }

    /// Awaits `dial`, and starts a session on its connection as [`start`](Self::start) does.
    ///
    /// The dial's duration is the first estimate of the round-trip time, from which the ping timeout is derived.
    ///
    /// # Errors
    /// The dial's error.
    pub async fn dial<IO, E>(dial: impl Future<Output = Result<IO, E>>, options: &RpcSessionOptions) -> Result<Self, E>
    where
        IO: Io + 'static,
    {
        let began = Instant::now();
        let io = dial.await?;
        Ok(Self::after_handshake(io, options, began.elapsed()))
    }

    pub(crate) fn liveness(&self) -> &Arc<Liveness> {
        &self.liveness
    }

    /// Returns true if the server has sent `GoAway`, and the connection is still open.
    pub(super) fn is_draining(&self) -> bool {
        !self.control.takes_streams() && self.end.borrow().is_none()
    }

    /// Returns true if the connection accepts new streams, even if its server has stopped responding.
    pub(super) fn is_open(&self) -> bool {
        self.control.takes_streams()
    }

    pub(super) fn new_stream(&self) -> Stream {
        self.control.unopened_stream(false)
    }

    /// Returns the version of the compact encoding, this library's alternative to plain msgpack, that the server accepted in its reply to
    /// the session's first ping. Returns `None` if it accepted none.
    pub(crate) fn compact_version(&self) -> Option<proconsul_compact::Version> {
        proconsul_compact::Version::from_number(self.compact_version.load(Relaxed))
    }

    pub(super) fn idle_streams_max(&self) -> usize {
        self.idle_streams_max.saturating_mul(self.compact_version().map_or(1, |_| SERVICE_IDLE_STREAMS_FACTOR))
    }

    /// Pings the server until it replies, which shows that it reads the connection and speaks yamux. The exchange also negotiates the
    /// compact encoding.
    pub(super) async fn greet(&self) -> Result<(), Cause> {
        // Count the ping as a call in flight, so that the liveness monitor also measures the round-trip time of a slow link.
        let in_flight = self.liveness().begin();
        self.control.offer_extension(proconsul_compact::Version::LATEST.number());
        loop {
            match self.control.ping().await {
                Ok(_) => break,
                Err(PingError::Timeout(_)) => {}
                Err(PingError::Over) => {
                    return Err(self.cause_of(io::Error::from(io::ErrorKind::ConnectionAborted).into()).await);
                }
            }
        }
        self.compact_version.store(self.control.accepted_extension(), Relaxed);
        in_flight.finish();
        Ok(())
    }

    /// Returns a request in the form that this session's server understands.
    #[inline]
    pub(super) fn parts<'a>(&self, request: &SessionRequest<'a>) -> Result<RequestParts<'a>, Cause> {
        let passes_baggage = self.passes_baggage.load(Relaxed);
        Ok(RequestParts { passes_baggage, ..request.parts(self.compact_version())? })
    }

    /// Returns the cause of a call's failure.
    pub(super) async fn explain(&self, error: client::CallError) -> Cause {
        let cause = self.cause_of(error).await;
        match &self.checked_server {
            Some(server) if !self.control.has_pong() => wrong_port::explain(server, cause),
            _ => cause,
        }
    }

    /// Returns the cause of a stream's failure. If the whole connection has failed, that is usually the connection's error, which says more
    /// than the stream's error.
    async fn cause_of(&self, error: client::CallError) -> Cause {
        let cause = Cause::from(error);
        let has_ended = match &cause {
            Cause::Lost(_) | Cause::Open(OpenError::Over) => true,
            Cause::Stream(error) => error.kind() == io::ErrorKind::ConnectionAborted,
            _ => false,
        };
        if !has_ended {
            return cause;
        }
        let mut end = self.end.clone();
        // Wait for the connection's task to report how the connection ended. That task may be gone if the runtime has shut down.
        let Ok(Ok(ended)) = timeout(END_MAX, end.wait_for(Option::is_some)).await else { return cause };
        match &*ended {
            Some(Err(below)) if !cause.is_unsent() || is_misconfigured(below) => Cause::Connection(Arc::clone(below)),
            _ if cause.is_unsent() => cause,
            _ => Cause::ClosedByPeer,
        }
    }

    /// Returns true if new calls need another session, because this session has ended, or its server is shutting down or unresponsive.
    /// Calls in flight may still get their replies.
    pub fn is_over(&self) -> bool {
        self.is_frozen() || !self.control.takes_streams()
    }

    /// Returns true if the server has sent a go-away, as it does when it stops gracefully.
    pub(crate) fn is_going_away(&self) -> bool {
        self.control.is_remote_gone()
    }

    /// Returns true if the session counts as dead because its server has stopped responding.
    pub fn is_frozen(&self) -> bool {
        let liveness = self.liveness();
        self.is_given_up.load(Relaxed)
            || liveness.needs_successor()
            || matches!(liveness.standing(), Standing::Silent(_))
    }

    /// Closes the session, and waits until it is closed. Calls in progress fail.
    pub async fn close(&self) {
        self.control.abandon().await;
    }
}

/// Returns true if the server speaks another protocol, or has sent a TLS alert.
///
/// A retry would fail in the same way, so this error is more useful to the caller than an error that says that the call was not sent.
fn is_misconfigured(error: &ConnectionError) -> bool {
    match error {
        ConnectionError::Io(error) => error.kind() == io::ErrorKind::InvalidData,
        _ => matches!(error, ConnectionError::Session(SessionError::Frame(_))),
    }
}

/// Returns how long an idle connection may receive nothing before the router sends a liveness ping, in addition to yamux's periodic
/// keepalive pings. By then the server has missed one of those.
///
/// yamux sends no new request on a connection whose keepalive ping has gone unanswered, because a peer with the default [`WRITE_TIMEOUT`]
/// may have closed the connection. The router's ping is sent halfway through that timeout, so that the router already avoids the server by
/// then. Returns `None` if there is no keepalive, or if the configured write timeout is not longer than the default, because yamux then
/// closes the connection instead.
fn idle_ping(yamux: &Config) -> Option<Duration> {
    let interval = yamux.keepalive_interval.filter(|_| yamux.write_timeout > WRITE_TIMEOUT)?;
    Some(interval.saturating_add(WRITE_TIMEOUT / 2))
}

/// Monitors whether a session's server responds, and never returns. Closing a dead connection is left to yamux's own keepalive.
async fn watch_silence(
    liveness: &Liveness,
    control: &Control,
    timing: Option<Timing>,
    handshake: Duration,
) -> Infallible {
    if let Some(timing) = timing {
        liveness.watch(timing, handshake, || control.last_input(), || async { control.ping().await.is_ok() }).await;
    }
    pending().await
}

impl Session for RpcSession {
    fn send<'a>(&'a self, request: SessionRequest<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        Box::pin(self.exchange(request))
    }

    fn as_rpc_session(&self) -> Option<&RpcSession> {
        Some(self)
    }

    fn is_over(&self) -> bool {
        self.is_over()
    }

    fn is_frozen(&self) -> bool {
        self.is_frozen()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.close())
    }
}

impl fmt::Debug for RpcSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcSession").field("is_over", &self.is_over()).finish_non_exhaustive()
    }
}
