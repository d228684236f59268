//! Defines [`Client`], which makes RPC calls to Consul's servers.
//!
//! It encodes each request, adds the ACL token, applies concurrency limits and timeouts, and passes it to the router, which picks a server.
use std::{
    borrow::Cow,
    fmt,
    sync::{Arc, Once},
    time::Duration,
};

use bytes::Bytes;
use proconsul_router::{Destination, Outgoing, Persistence, SendError, internal::waits_for_news};
use proconsul_structs::{HasQueryMeta, HasQueryOptions, Method, RpcInfo, Token, is_repeatable};
use proconsul_types::MethodRow;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, timeout};

use crate::{
    CallError, CallOptions, Cause, ConnectError, Dialler, Options, Transport, Watch, WatchOptions,
    cluster::{DiscoveredServers, HERE},
    gate::Gates,
    lifetime::lifetime,
    operations::persistence_of,
    servers::Servers,
};

/// An RPC client for the Consul servers of one datacenter.
///
/// Clones share one connection, which is re-established when it is lost.
///
/// The client retries a failed call if that is safe and may help, on another server if there is one. It does so for up
/// to [`Options::hold`] after the first failure. It does not retry a write that may have been applied. Dropping the
/// future of a call cancels it: its stream is reset, and the server abandons the call at once.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    way: Way,
    gates: Gates,
    options: Arc<Options>,
    /// Ensures that the warning about a key with a leading slash is logged only once.
    slash_warning: Once,
}

/// How the client chooses a server.
enum Way {
    /// The client has a fixed list of servers, and uses one of them at a time.
    Given(Servers),
    /// The client uses all servers that a [`Cluster`](crate::Cluster) has discovered.
    Found(DiscoveredServers),
}

impl Client {
    /// Connects to the first reachable server in `servers`. Each is `host:port`, with Consul's server port (8300 by
    /// default).
    ///
    /// # Errors
    /// No server could be reached. The [`ConnectError`] has the error of every server that was tried.
    pub async fn connect<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        transport: Transport,
    ) -> Result<Self, Arc<ConnectError>> {
        let client = Self::lazy(servers, transport, Options::default());
        if let Way::Given(servers) = &client.0.way {
            servers.connect().await?;
        }
        Ok(client)
    }

    /// Creates a client that connects at its first call. Its calls must be made within a tokio runtime.
    pub fn lazy<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        dialler: impl Dialler,
        options: Options,
    ) -> Self {
        let names: Vec<_> = servers.into_iter().map(Into::into).collect();
        let options = Arc::new(options);
        let servers = Servers::new(&names, dialler, &options);
        Self(Arc::new(Inner {
            way: Way::Given(servers),
            gates: Gates::new(&options),
            options,
            slash_warning: Once::new(),
        }))
    }

    /// Creates the client inside a `Cluster`, which sends its calls to the servers that the cluster has discovered.
    pub(crate) fn of(cluster: DiscoveredServers, options: Options) -> Self {
        Self(Arc::new(Inner {
            way: Way::Found(cluster),
            gates: Gates::new(&options),
            options: Arc::new(options),
            slash_warning: Once::new(),
        }))
    }

    /// Calls the RPC method `M` with `request`, and returns the decoded reply.
    ///
    /// # Errors
    /// The call has failed, after any retries that were safe. [`CallError::advice`] tells whether another attempt may
    /// help.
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
        let body =
            if request.token().is_some_and(Token::is_set) { Cow::from(&body) } else { self.with_own_token(&body) };
        let reply = self.send(M::ROW, &body, options).await?;
        proconsul_msgpack::from_bytes(&reply).map_err(|error| here(Cause::Decode(Arc::new(error))))
    }

    /// Makes a call whose reply is useful only within `limit`. A server that has not replied by then is treated as
    /// unreachable, even if its connection looks healthy. The next call then goes to another server, or to the same
    /// server on a new connection.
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

    /// Calls a method with an already encoded body, and returns the reply without decoding it. Each is one msgpack
    /// value.
    ///
    /// If the body's `Token` is empty, it gets the client's token. To relay a caller's request, decode it, and use [`call`](Self::call).
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_raw(
        &self,
        row: &'static MethodRow,
        body: &[u8],
        options: CallOptions,
    ) -> Result<Bytes, CallError> {
        self.send(row, &self.with_own_token(body), options).await
    }

    /// Adds the client's token to an encoded request whose token is empty.
    fn with_own_token<'b>(&self, body: &'b [u8]) -> Cow<'b, [u8]> {
        self.0.options.token.as_ref().map_or(Cow::Borrowed(body), |token| token.add_to(body))
    }

    async fn send(&self, row: &'static MethodRow, body: &[u8], options: CallOptions) -> Result<Bytes, CallError> {
        let limit = match options.timeout {
            None => lifetime(row, body, &self.0.options),
            Some(limit) => Some(limit).filter(|limit| !limit.is_zero()),
        };
        let unsent = |cause| CallError { attempts: 0, has_reached_handler: false, ..self.failed(row, cause) };
        let began = Instant::now();
        let gate = self.0.gates.of(body);
        let longest = limit.unwrap_or(Duration::MAX);
        let _place = timeout(longest, gate.enter()).await.unwrap_or(Err(Cause::TimedOut(longest))).map_err(unsent)?;
        let call = Outgoing {
            method: row.name,
            body,
            repeatable: !options.once && is_repeatable(row.name, body),
            waits: waits_for_news(row, body),
            timeout: limit.map(|limit| limit.saturating_sub(began.elapsed())),
            caller: None,
        };
        let (router, once) = match &self.0.way {
            Way::Given(servers) => (servers.router(), Persistence::Once),
            Way::Found(cluster) => (&cluster.router, Persistence::EachServerOnce),
        };
        let persistence = if options.once { once } else { persistence_of(row) };
        // For a blocking query, the router applies the timeout to each attempt separately. A timeout that the caller
        // has set covers all attempts together, so it is enforced here.
        let overall = if call.waits && options.timeout.is_some() { call.timeout } else { None };
        let send = || router.send(Destination::Datacenter(HERE), call, persistence.into());
        let timed_out = |_| self.failed(row, Cause::TimedOut(longest));
        let result = match overall {
            None => send().await,
            Some(left) => timeout(left, send()).await.map_err(timed_out)?,
        };
        result.map_err(|error| self.0.call_error(row, error, longest))
    }

    /// Repeats a blocking query (a long poll), and yields every reply that differs from the previous reply: see [`Watch`].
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

    /// Returns the server that the next call will try first. For a [`Cluster`](crate::Cluster), it returns the
    /// cluster's name.
    pub fn server(&self) -> Arc<str> {
        self.0.peer()
    }

    /// Returns the options that the client was created with.
    pub fn options(&self) -> &Options {
        &self.0.options
    }

    /// Closes the connection of this client and all of its clones. Calls in flight fail, and later calls are rejected.
    pub async fn close(&self) {
        self.0.gates.close();
        match &self.0.way {
            Way::Given(servers) => servers.close().await,
            Way::Found(cluster) => cluster.router.pool().close().await,
        }
    }

    /// Logs a warning if a key or key prefix of the key/value store begins with a slash. It does so only once for each client.
    pub(crate) fn check_key(&self, key: &[u8]) {
        if key.starts_with(b"/") {
            self.0.slash_warning.call_once(|| {
                tracing::warn!(
                    key = ?String::from_utf8_lossy(key),
                    "a key begins with a slash, so Consul's other clients cannot read, delete or lock it: remove the slash"
                );
            });
        }
    }

    /// Returns the error for a failure that the router has not reported, such as a reply that cannot be decoded.
    pub(crate) fn failed(&self, row: &'static MethodRow, cause: Cause) -> CallError {
        let has_reached_handler = !cause.is_unsent();
        CallError { method: row.name, peer: self.0.peer(), attempts: 1, cause, has_reached_handler }
    }
}

impl Inner {
    fn call_error(&self, row: &'static MethodRow, error: SendError, limit: Duration) -> CallError {
        let has_reached_handler = error.may_have_run();
        let peer = match (error.server, &self.way) {
            (None, _) => self.peer(),
            (Some(server), Way::Given(_)) => Arc::clone(&server.name),
            (Some(server), Way::Found(_)) => server.address.to_string().into(),
        };
        let cause = match (error.cause, &self.way) {
            (Cause::NoRoute(_), _) => Cause::Unreachable(Arc::new(ConnectError { tried: Vec::new() })),
            (Cause::Dial(last), Way::Given(servers)) => Cause::Unreachable(servers.unreachable(Some(last))),
            (Cause::TimedOut(_), _) => Cause::TimedOut(limit),
            (cause, _) => cause,
        };
        CallError { method: row.name, peer, attempts: error.attempts, cause, has_reached_handler }
    }

    /// Returns the text that identifies the remote side in an error: the server that is tried first, or the name of a discovered cluster.
    fn peer(&self) -> Arc<str> {
        match &self.way {
            Way::Given(servers) => servers.preferred(),
            Way::Found(cluster) => Arc::clone(&cluster.name),
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("server", &self.server()).finish_non_exhaustive()
    }
}
