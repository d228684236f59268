//! The client.
use std::{borrow::Cow, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_mux::Route;
use proconsul_router::{Call, call_alone};
use proconsul_structs::{HasQueryMeta, HasQueryOptions, Method};
use proconsul_types::{Listener, MethodRow, Operation};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    CallError, CallOptions, Cause, ConnectError, Dialler, Next, Options, Retries, Transport, Watch, WatchOptions,
    cluster::{Failed, Found},
    gate::Gates,
    lifetime, retried_as,
    servers::Servers,
};

/// A client of one datacenter's servers. Clones are the same client: one connection, which is made again when it is lost.
///
/// A call that cannot have changed anything is made again where that may help, on another server if there is one, for up to
/// [`Options::hold`] after its first failure. A call that may have been applied is not. Dropping the future of a call cancels
/// it: its stream is reset, and the server forgets it at once.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    way: Way,
    gates: Gates,
    options: Arc<Options>,
}

/// Way to the servers.
enum Way {
    /// One of the servers that the client was given.
    Given(Servers),
    /// Any server of a cluster.
    Found(Found),
}

/// Progress of a call: the server of the last attempt, and the number of attempts.
struct Attempts {
    peer: Arc<str>,
    made: u32,
}

impl Client {
    /// Connects to the first of these servers (`host:port`, Consul's server port, 8300) that can be reached.
    ///
    /// # Errors
    /// [`ConnectError`], with every server that was tried.
    pub async fn connect<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        transport: Transport,
    ) -> Result<Self, Arc<ConnectError>> {
        let client = Self::lazy(servers, transport, Options::default());
        if let Way::Given(servers) = &client.0.way {
            servers.connection().await?;
        }
        Ok(client)
    }

    /// A client that connects at its first call. Must be used within a tokio runtime.
    pub fn lazy<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        dialler: impl Dialler,
        options: Options,
    ) -> Self {
        let names = servers.into_iter().map(|server| Arc::from(server.into())).collect();
        let options = Arc::new(options);
        let servers = Servers::new(names, Arc::new(dialler), Arc::clone(&options));
        Self(Arc::new(Inner { way: Way::Given(servers), gates: Gates::new(&options), options }))
    }

    /// The client of a cluster.
    pub(crate) fn of(cluster: Found, options: Options) -> Self {
        Self(Arc::new(Inner { way: Way::Found(cluster), gates: Gates::new(&options), options: Arc::new(options) }))
    }

    /// Calls a method.
    ///
    /// # Errors
    /// [`CallError`]. Its [`advice`](CallError::advice) says what to do; the client has followed it already as far as it can.
    pub async fn call<M: Method>(&self, request: &M::Request) -> Result<M::Reply, CallError>
    where
        M::Request: Serialize,
        M::Reply: DeserializeOwned,
    {
        self.call_with::<M>(request, CallOptions::default()).await
    }

    /// As [`call`](Self::call), with explicit options.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_with<M: Method>(&self, request: &M::Request, options: CallOptions) -> Result<M::Reply, CallError>
    where
        M::Request: Serialize,
        M::Reply: DeserializeOwned,
    {
        let here = |cause| self.failed(M::ROW, cause);
        let body = proconsul_msgpack::to_vec(request).map_err(|error| here(Cause::Encode(Arc::new(error))))?;
        let reply = self.call_raw(M::ROW, &body, options).await?;
        proconsul_msgpack::from_bytes(&reply).map_err(|error| here(Cause::Decode(Arc::new(error))))
    }

    /// Makes a call whose answer is of use within `limit` only. A server that has not answered by then counts as unreachable,
    /// whatever the state of its connection: the next call goes to another one, or to the same one on a new connection.
    pub(crate) async fn call_within<M: Method>(
        &self,
        request: &M::Request,
        limit: Duration,
    ) -> Result<M::Reply, CallError>
    where
        M::Request: Serialize,
        M::Reply: DeserializeOwned,
    {
        let answer = self.call_with::<M>(request, CallOptions::within(limit)).await;
        if let (Err(CallError { cause: Cause::TimedOut(_), peer, .. }), Way::Given(servers)) = (&answer, &self.0.way) {
            servers.go_elsewhere(peer);
        }
        answer
    }

    /// Calls a method with a body that is encoded already, and returns the reply as it came: one msgpack value each.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_raw(
        &self,
        row: &'static MethodRow,
        body: &[u8],
        options: CallOptions,
    ) -> Result<Bytes, CallError> {
        let limit = match options.timeout {
            None => lifetime(row, body, &self.0.options),
            Some(limit) => Some(limit).filter(|limit| !limit.is_zero()),
        };
        let body = &*self.0.options.token.as_ref().map_or(Cow::Borrowed(body), |token| token.add_to(body));
        let servers = match &self.0.way {
            Way::Given(servers) => servers,
            Way::Found(cluster) => return self.call_cluster(cluster, row, body, limit, options).await,
        };
        let mut attempts = Attempts { peer: servers.preferred(), made: 0 };
        let talk = self.attempts(servers, row, body, options, &mut attempts);
        let ended = match limit {
            None => talk.await,
            Some(limit) => timeout(limit, talk).await.unwrap_or(Err(Cause::TimedOut(limit))),
        };
        ended.map_err(|cause| CallError { method: row.name, peer: attempts.peer, attempts: attempts.made, cause })
    }

    async fn call_cluster(
        &self,
        cluster: &Found,
        row: &'static MethodRow,
        body: &[u8],
        limit: Option<Duration>,
        options: CallOptions,
    ) -> Result<Bytes, CallError> {
        let refused = |cause| CallError { method: row.name, peer: Arc::clone(cluster.name()), attempts: 0, cause };
        let gate = self.0.gates.of(body);
        let _place = gate.enter().await.map_err(refused)?;
        let answer = cluster.call(row, body, limit, options).await;
        answer.map_err(|Failed { cause, peer, attempts }| CallError { method: row.name, peer, attempts, cause })
    }

    /// Repeats a blocking query, and yields every reply that differs from the previous reply: see [`Watch`].
    pub fn watch<M: Method>(&self, request: M::Request) -> Watch<M::Reply>
    where
        M::Request: Serialize + HasQueryOptions + Send + Sync + 'static,
        M::Reply: DeserializeOwned + Serialize + HasQueryMeta + Send + 'static,
    {
        self.watch_with::<M>(request, WatchOptions::default())
    }

    /// As [`watch`](Self::watch), with explicit options.
    pub fn watch_with<M: Method>(&self, request: M::Request, options: WatchOptions) -> Watch<M::Reply>
    where
        M::Request: Serialize + HasQueryOptions + Send + Sync + 'static,
        M::Reply: DeserializeOwned + Serialize + HasQueryMeta + Send + 'static,
    {
        Watch::new::<M>(self.clone(), request, options)
    }

    /// The server that the next call goes to, if it can be reached.
    pub fn server(&self) -> Arc<str> {
        self.0.peer()
    }

    /// Options that the client was made with.
    pub fn options(&self) -> &Options {
        &self.0.options
    }

    /// Ends this client and all its clones: the connection is closed, calls in flight fail, later ones are refused.
    pub async fn close(&self) {
        self.0.gates.close();
        match &self.0.way {
            Way::Given(servers) => servers.close().await,
            Way::Found(cluster) => cluster.close().await,
        }
    }

    /// Error of a call whose request cannot be encoded, or whose reply cannot be decoded.
    pub(crate) fn failed(&self, row: &'static MethodRow, cause: Cause) -> CallError {
        CallError { method: row.name, peer: self.0.peer(), attempts: 1, cause }
    }

    async fn attempts(
        &self,
        servers: &Servers,
        row: &'static MethodRow,
        body: &[u8],
        options: CallOptions,
        attempts: &mut Attempts,
    ) -> Result<Bytes, Cause> {
        let gate = self.0.gates.of(body);
        let _place = gate.enter().await?;
        let told = options.timeout.filter(|limit| !limit.is_zero());
        let mut retries = Retries::new(&self.0.options, servers.count());
        let began = Instant::now();
        loop {
            attempts.made += 1;
            let left = told.map(|limit| limit.saturating_sub(began.elapsed()));
            let cause = match attempt(servers, row, body, left, attempts).await {
                Ok(reply) => return Ok(reply),
                Err(cause) => cause,
            };
            if options.once || gate.is_closed() || cause.is_datacenter_down() {
                return Err(cause);
            }
            if matches!(cause, Cause::CutOff) && !self.0.options.hold.is_zero() {
                // The next connection goes to a server that has a leader, so the call gets a new hold time.
                retries = Retries::new(&self.0.options, servers.count());
                continue;
            }
            let Next::Again { after, elsewhere } =
                retries.failed(cause.advice(retried_as(row)), began.elapsed(), (self.0.options.random)())
            else {
                return Err(cause);
            };
            tracing::debug!(method = row.name, peer = %attempts.peer, %cause, ?after, "retrying the call");
            if elsewhere {
                servers.go_elsewhere(&attempts.peer);
            }
            sleep(after).await;
        }
    }
}

impl Inner {
    /// The server that the next call goes to, or the name of the cluster, as errors have it.
    fn peer(&self) -> Arc<str> {
        match &self.way {
            Way::Given(servers) => servers.preferred(),
            Way::Found(cluster) => Arc::clone(cluster.name()),
        }
    }
}

async fn attempt(
    servers: &Servers,
    row: &'static MethodRow,
    body: &[u8],
    timeout: Option<Duration>,
    attempts: &mut Attempts,
) -> Result<Bytes, Cause> {
    attempts.peer = servers.preferred();
    let repeatable = retried_as(row) == Operation::Read;
    let call = Call { method: row.name, body, timeout, repeatable, caller: None };
    if row.listener == Listener::Insecure {
        let io = servers.alone(Route::RpcInsecure).await?;
        return call_alone(io, call).await;
    }
    let connection = servers.connection().await?;
    attempts.peer = Arc::clone(&connection.server);
    let answer = connection.call(call).await;
    if let Err(cause) = &answer
        && cause.ends_the_session()
    {
        servers.forget(&connection);
    }
    answer
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("server", &self.server()).finish_non_exhaustive()
    }
}
