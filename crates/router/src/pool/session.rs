//! Session with one server: its streams are opened, kept and used again.
use std::{fmt, io, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_netrpc::client::{self, Client};
use proconsul_types::Secret;
use proconsul_yamux::{Config, Connection, ConnectionError, Control, OpenError, Side};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    call_stream::CallStream,
    calls::Calls,
    connect::{Call, Session},
    silence::PING_TIMEOUT,
};
use crate::{Cause, Io};

/// Number of idle streams that are kept open for the next calls. Consul's servers keep as many, its clients 32.
pub const IDLE_STREAMS_MAX: usize = 64;

/// After a stream fails, how long to wait for the connection's own error, which carries any TLS alert.
const END_MAX: Duration = Duration::from_secs(1);

/// Result of a connection that has ended; `None`: it has not.
type End = Option<Result<(), Arc<ConnectionError>>>;

/// Settings of a session.
#[derive(Clone, Debug)]
pub struct RpcSessionOptions {
    /// Settings of yamux: windows, streams, keepalive.
    pub yamux: Arc<Config>,
    /// See [`IDLE_STREAMS_MAX`].
    pub idle_streams_max: usize,
    /// See [`PING_TIMEOUT`]. It has to exceed the round-trip time. `None`: a server is not given up for its silence, and only
    /// yamux's own keepalive ends the connection.
    pub ping_timeout: Option<Duration>,
}

impl Default for RpcSessionOptions {
    fn default() -> Self {
        Self { yamux: Arc::default(), idle_streams_max: IDLE_STREAMS_MAX, ping_timeout: Some(PING_TIMEOUT) }
    }
}

impl RpcSessionOptions {
    /// Returns these settings for a connection that took so long to make: where round trips are slow, so are answers to pings.
    #[must_use]
    pub fn dialled_in(mut self, time: Duration) -> Self {
        self.ping_timeout = self.ping_timeout.map(|limit| limit.max(time * 2));
        self
    }
}

/// Session with one server: a yamux connection whose streams carry net/rpc.
pub struct RpcSession {
    control: Control,
    calls: Arc<Calls>,
    idle_streams_max: usize,
    token: Option<Arc<Secret>>,
    end: watch::Receiver<End>,
    /// The connection's task closes it when this is gone.
    _held: oneshot::Sender<()>,
}

impl RpcSession {
    /// Starts a session on a connection that was dialled for [`Route::RpcMulti`](proconsul_mux::Route::RpcMulti). Must be used
    /// within a tokio runtime.
    pub fn start(io: impl Io + 'static, options: &RpcSessionOptions) -> Self {
        let (control, _, driver) = Connection::new(io, Side::Client, Arc::clone(&options.yamux));
        let (ended, end) = watch::channel(None);
        let (held, abandoned) = oneshot::channel::<()>();
        let calls = Arc::new(Calls::default());
        let (closes, watched, ping_timeout) = (control.clone(), Arc::clone(&calls), options.ping_timeout);
        tokio::spawn(async move {
            let mut driver = pin!(driver);
            // The driver comes first: what has arrived is read before the server is judged.
            let end = tokio::select! {
                biased;
                end = &mut driver => end,
                _ = abandoned => tokio::join!(driver, closes.close()).0,
                never = watched.watch(&closes, ping_timeout) => match never {},
            };
            // Every receiver may have been dropped.
            let _ = ended.send(Some(end.map_err(Arc::new)));
        });
        Self { control, calls, idle_streams_max: options.idle_streams_max, token: None, end, _held: held }
    }

    /// Puts a token into the header of every request. Consul's methods do not read it: they have their token in the argument.
    #[must_use]
    pub fn with_token(self, token: Option<Arc<Secret>>) -> Self {
        Self { token, ..self }
    }

    /// Starts a session on the connection that `dial` makes, as [`start`](Self::start) does. The time that it takes tells how long the
    /// answer to a ping may take.
    ///
    /// # Errors
    /// The dial's error.
    pub async fn dial<IO, E>(dial: impl Future<Output = Result<IO, E>>, options: &RpcSessionOptions) -> Result<Self, E>
    where
        IO: Io + 'static,
    {
        let began = Instant::now();
        let io = dial.await?;
        Ok(Self::start(io, &options.clone().dialled_in(began.elapsed())))
    }

    /// Makes a call. Dropping the future resets its stream, which tells the server at once.
    ///
    /// # Errors
    /// [`Cause`].
    pub async fn call(&self, call: Call<'_>) -> Result<Bytes, Cause> {
        // The future is created where it is awaited. A variable would take its size a second time.
        if !call.repeatable {
            return self.answer(call).await;
        }
        tokio::select! {
            biased;
            answer = self.answer(call) => answer,
            silence = self.calls.given_up() => Err(Cause::Frozen(silence)),
        }
    }

    async fn answer(&self, call: Call<'_>) -> Result<Bytes, Cause> {
        let mut progress = self.calls.begin();
        let client = match &mut progress.stream {
            Some(client) => client,
            none => {
                let stream = CallStream::new(self.control.open().await.map_err(Cause::Open)?);
                none.insert(Client::new(stream).reading_with(CallStream::poll_read_all).with_token(self.token.clone()))
            }
        };
        match client.pass_on(call.method, call.body, call.timeout, call.caller).await {
            Ok(reply) => {
                progress.keep(self.idle_streams_max);
                Ok(reply)
            }
            Err(error @ client::CallError::Answered(_)) => {
                progress.finish();
                Err(error.into())
            }
            Err(error) => {
                drop(progress);
                Err(Box::pin(self.cause_of(error)).await)
            }
        }
    }

    /// Returns the cause of a stream's failure: the connection's error where it has one.
    async fn cause_of(&self, error: client::CallError) -> Cause {
        let of_the_connection = match &error {
            // The server had gone away before the call was written.
            client::CallError::Io(error) if error.kind() == io::ErrorKind::NotConnected => {
                return Cause::Open(OpenError::RemoteGoAway);
            }
            client::CallError::Lost(_) => true,
            client::CallError::Io(error) => error.kind() == io::ErrorKind::ConnectionAborted,
            _ => false,
        };
        if of_the_connection {
            let mut end = self.end.clone();
            // Its task tells how it ended, or is gone with the runtime.
            if let Ok(Ok(ended)) = timeout(END_MAX, end.wait_for(Option::is_some)).await {
                match &*ended {
                    Some(Err(below)) => return Cause::Connection(Arc::clone(below)),
                    _ => return Cause::ClosedByPeer,
                }
            }
        }
        error.into()
    }

    /// See [`Session::is_over`].
    pub fn is_over(&self) -> bool {
        self.is_frozen() || !self.control.takes_streams()
    }

    /// Returns whether the server was given up for its silence.
    pub fn is_frozen(&self) -> bool {
        self.calls.is_given_up()
    }

    /// Closes the session, and waits until it is closed. Calls in progress fail.
    pub async fn close(&self) {
        self.control.close().await;
    }
}

/// Makes one call on a separate connection, without yamux, as the route for callers without a certificate has none.
///
/// # Errors
/// [`Cause`].
pub async fn call_alone(io: impl Io, call: Call<'_>) -> Result<Bytes, Cause> {
    Ok(Client::new(io).pass_on(call.method, call.body, call.timeout, call.caller).await?)
}

impl Session for RpcSession {
    fn call<'a>(&'a self, call: Call<'a>) -> BoxFuture<'a, Result<Bytes, Cause>> {
        Box::pin(self.call(call))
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
