//! A gRPC channel to a cluster, which uses one server and fails over to another. It learns of the other servers through
//! `WatchServers`.
//!
//! The behaviour follows `consul-server-connection-manager`, which Consul's data planes use.
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response};
use proconsul_proto_public::{
    pbdataplane::{
        DataplaneFeatures, GetSupportedDataplaneFeaturesRequest, dataplane_service_client::DataplaneServiceClient,
    },
    pbserverdiscovery::{WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient},
};
use proconsul_router::internal::{GrpcChannelExt, Overload};
use proconsul_structs::Token;
use tokio::{
    net::lookup_host,
    sync::watch::{Receiver, Sender, channel},
    time::{Instant, sleep, timeout},
};
use tonic::{Extensions, Status, body::Body, metadata::MetadataMap};
use tower_service::Service;

use super::{AnswerBody, GrpcChannel, GrpcOptions, GrpcPort, TOKEN_KEY, pick::ServerRotation};
use crate::{Backoff, task::Task};

/// The default backoff between the failure of one server and the attempt on the next.
pub const WATCH_BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), most: Duration::from_secs(60) };
/// By default, the reconnection backoff is reset to its initial delay after a connection to a server has lasted this long.
pub const WATCH_RESET: Duration = Duration::from_secs(120);
/// The default interval at which the connected server is probed with a call, if no `WatchServers` stream is open whose end would reveal a
/// failure.
pub const CHECK_EVERY: Duration = Duration::from_secs(60);
/// The maximum number of servers that a `ServerWatch` keeps as failover candidates. Any further servers are ignored.
const SERVERS_MAX: usize = 256;
/// The longest time for which a call waits while no server is connected, unless its deadline is sooner.
pub const NOBODY_WAIT_MAX: Duration = Duration::from_secs(10);

/// The settings of a [`ServerWatch`].
#[derive(Clone, Debug)]
pub struct ServerWatchOptions {
    /// Whether the servers' gRPC ports are reached in plaintext or with TLS.
    pub port: GrpcPort,
    /// The ACL token that is added to every call that does not carry a token already.
    pub token: Option<Token>,
    /// The features that a server must support. A server that lacks any of them is skipped.
    pub needs: Vec<DataplaneFeatures>,
    /// Whether to use the list of servers from `WatchServers`. Turn this off behind a load balancer, where only the
    /// balancer's address can be reached.
    pub follow: bool,
    /// How often the connected server is probed if its `WatchServers` stream is not used. The default is [`CHECK_EVERY`].
    pub check_every: Duration,
    /// The backoff between the failure of one server and the attempt on the next. The default is [`WATCH_BACKOFF`].
    pub backoff: Backoff,
    /// How long a connection must last for the backoff to be reset to its initial delay. The default is [`WATCH_RESET`].
    pub reset: Duration,
    /// Settings of the channel to each server.
    pub channel: GrpcOptions,
}

impl Default for ServerWatchOptions {
    fn default() -> Self {
        Self {
            port: GrpcPort::Plain,
            token: None,
            needs: Vec::new(),
            follow: true,
            check_every: CHECK_EVERY,
            backoff: WATCH_BACKOFF,
            reset: WATCH_RESET,
            channel: GrpcOptions::default(),
        }
    }
}

/// The server to which a [`ServerWatch`] is currently connected.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Current {
    /// The server's address, as `host:port`.
    pub server: Arc<str>,
    /// The features that the server reports as supported by its dataplane gRPC API.
    pub features: Vec<DataplaneFeatures>,
}

/// Keeps a connection to one of the servers of a cluster, on their gRPC ports.
///
/// The watch connects to one of the given addresses, and then replaces those addresses with that server's list of
/// servers (`WatchServers`). When the server fails, the watch moves to a server of the list that it has never tried, or
/// else to the least recently tried one. When all have been tried, it resolves the given addresses again. The watch
/// stops when it and all of its channels have been dropped.
///
/// A server counts as failed if it cannot be connected to, or if its `WatchServers` stream ends for any reason. It also
/// counts as failed if any call or stream on the watch's channels ends with `RESOURCE_EXHAUSTED`, which is how a server
/// sheds load. Other errors are left to the caller.
#[derive(Clone)]
pub struct ServerWatch {
    channel: WatchedChannel,
    lists: Receiver<Arc<[String]>>,
}

/// A channel for generated gRPC clients. It sends calls to whichever Consul server its [`ServerWatch`] is connected to, and so follows that
/// watch's failover between servers.
///
/// Each attempt of a call goes to the server that is current at that time, and stays there. Open streams continue on
/// their server after the watch has moved to another one.
#[derive(Clone)]
pub struct WatchedChannel {
    current: Receiver<Option<Current>>,
    token: Option<HeaderValue>,
    calls: GrpcChannel,
    _task: Arc<Task>,
}

impl ServerWatch {
    /// Starts a background task that connects to one of the Consul servers at `addresses`, and fails over to another when it fails.
    ///
    /// Each address is `host:port`, and a host name may resolve to several servers. This must be called within a tokio runtime.
    ///
    /// # Errors
    /// The token cannot be sent as metadata.
    pub fn start<S: Into<String>>(
        addresses: impl IntoIterator<Item = S>,
        options: ServerWatchOptions,
    ) -> Result<Self, Status> {
        let token = options.token.as_ref().map(|token| HeaderValue::from_bytes(token.reveal().as_bytes())).transpose();
        let mut token = token.map_err(|_| Status::invalid_argument("the token cannot be sent as metadata"))?;
        if let Some(token) = &mut token {
            token.set_sensitive(true);
        }
        let (tell, current) = channel(None);
        let names = addresses.into_iter().map(Into::into).collect();
        let (tell_calls, in_use) = channel(None);
        let (tell_list, lists) = channel(Arc::default());
        // The background task's probes and its `WatchServers` stream are not retried, because their failure should trigger a failover.
        let own = GrpcChannel::new("", options.port.clone(), GrpcOptions { retries: false, ..options.channel });
        let calls = own.gated(&options.channel, in_use, NOBODY_WAIT_MAX);
        let servers = ServerRotation::default();
        let runner =
            Runner { names, options, token: token.clone(), channel: own, tell, tell_calls, tell_list, servers };
        let task = Arc::new(Task(tokio::spawn(runner.run())));
        Ok(Self { channel: WatchedChannel { current, token, calls, _task: task }, lists })
    }

    /// Waits until a server is connected, and returns it.
    pub async fn current(&self) -> Current {
        let mut current = self.channel.current.clone();
        loop {
            if let Some(current) = current.borrow_and_update().clone() {
                return current;
            }
            if current.changed().await.is_err() {
                // The task outlives this handle unless its runtime has shut down, and then no server will ever be
                // connected.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns a receiver that is notified whenever the current server changes. Its value is `None` while no server is
    /// connected.
    pub fn changes(&self) -> Receiver<Option<Current>> {
        self.channel.current.clone()
    }

    /// Returns a channel to the current server, whichever that is at the time of each call.
    pub fn channel(&self) -> WatchedChannel {
        self.channel.clone()
    }

    /// Returns a receiver of the cluster's server addresses, which have no ports. It is notified of every new list, and
    /// is empty until the first one arrives.
    pub fn lists(&self) -> Receiver<Arc<[String]>> {
        self.lists.clone()
    }
}

/// The state of a `ServerWatch`'s background task, which connects to one server at a time, and fails over to the next.
struct Runner {
    names: Vec<String>,
    options: ServerWatchOptions,
    token: Option<HeaderValue>,
    /// The gRPC channel to the server that is being probed or is in use. The user's calls share its connection.
    channel: GrpcChannel,
    tell: Sender<Option<Current>>,
    tell_calls: Sender<Option<Overload>>,
    tell_list: Sender<Arc<[String]>>,
    servers: ServerRotation,
}

impl Runner {
    async fn run(mut self) {
        let mut failures: u32 = 0;
        loop {
            let began = Instant::now();
            let status = self.use_next().await;
            failures = if began.elapsed() >= self.options.reset { 1 } else { failures.saturating_add(1) };
            let pause = self.options.backoff.pause(failures, (self.options.channel.random)());
            tracing::info!(error = status.message(), ?pause, "no server is connected to; the next is tried");
            sleep(pause).await;
        }
    }

    /// Connects to the next server, and uses it until it fails. Returns the error with which it failed.
    async fn use_next(&mut self) -> Status {
        let server = match self.next() {
            Some(server) => server,
            None => match self.look_up().await {
                Ok(server) => server,
                Err(status) => return status,
            },
        };
        self.channel.set_server(&server);
        let result = self.use_server(&server).await;
        self.tell_calls.send_replace(None);
        self.tell.send_replace(None);
        // `set_server` retires the channel's connection even if the address is the same. The connection then closes once its last stream
        // has ended, and is not kept open during the backoff.
        self.channel.set_server(&server);
        result.err().unwrap_or_else(|| Status::unavailable("the server has ended"))
    }

    fn next(&mut self) -> Option<Arc<str>> {
        self.servers.next((self.options.channel.random)())
    }

    /// Resolves the addresses that the watch was started with, and returns the first server to try.
    async fn look_up(&mut self) -> Result<Arc<str>, Status> {
        let mut found = Vec::new();
        let mut why = String::from("no address was given");
        for name in &self.names {
            match timeout(self.options.channel.dial_timeout, lookup_host(name)).await {
                Ok(Ok(addresses)) => found.extend(addresses.map(|address| address.to_string())),
                Ok(Err(error)) => why = format!("{name} has no address: {error}"),
                Err(_) => why = format!("the address of {name} was not found in time"),
            }
        }
        self.servers.set(found, SERVERS_MAX);
        self.next().ok_or_else(|| Status::unavailable(why))
    }

    async fn use_server(&mut self, server: &Arc<str>) -> Result<(), Status> {
        let features = self.features().await?;
        if let Some(lacking) = self.options.needs.iter().find(|needed| !features.contains(needed)) {
            let name = lacking.as_str_name();
            return Err(Status::failed_precondition(format!("{server} does not support {name}, which is needed")));
        }
        let follows = self.options.follow && features.contains(&DataplaneFeatures::WatchServers);
        tracing::info!(%server, "connected");
        let overload = Overload::default();
        self.tell_calls.send_replace(Some(overload.clone()));
        self.tell.send_replace(Some(Current { server: Arc::clone(server), features }));
        let serves = async { if follows { self.follow(server).await } else { self.check().await } };
        tokio::select! {
            () = overload.shown() => Err(Status::resource_exhausted("the server sheds load")),
            ended = serves => ended,
        }
    }

    /// Probes the connected server with a call at regular intervals, and returns the first error.
    async fn check(&self) -> Result<(), Status> {
        loop {
            sleep(self.options.check_every).await;
            self.features().await?;
        }
    }

    /// Asks the server for its features. A successful reply also shows that the server accepts the token.
    async fn features(&self) -> Result<Vec<DataplaneFeatures>, Status> {
        let mut request = self.request(GetSupportedDataplaneFeaturesRequest {});
        request.set_timeout(self.options.channel.dial_timeout);
        let asked = DataplaneServiceClient::new(self.channel.clone()).get_supported_dataplane_features(request).await?;
        let all = asked.into_inner().supported_dataplane_features.into_iter();
        Ok(all.filter(|feature| feature.supported).map(|feature| feature.feature_name()).collect())
    }

    /// Opens a `WatchServers` stream, and replaces the known servers with each list that it delivers, until the stream ends.
    async fn follow(&mut self, server: &str) -> Result<(), Status> {
        let request = self.request(WatchServersRequest::default());
        let mut lists =
            ServerDiscoveryServiceClient::new(self.channel.clone()).watch_servers(request).await?.into_inner();
        let port = server.parse().map_or(0, |address: SocketAddr| address.port());
        while let Some(list) = lists.message().await? {
            let names: Vec<String> = list.servers.iter().map(|server| with_port(&server.address, port)).collect();
            tracing::debug!(?names, "the servers that there are");
            self.tell_list.send_replace(list.servers.into_iter().map(|server| server.address).collect());
            self.servers.set(names, SERVERS_MAX);
        }
        Ok(())
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut headers = HeaderMap::new();
        if let Some(token) = &self.token {
            headers.insert(TOKEN_KEY, token.clone());
        }
        tonic::Request::from_parts(MetadataMap::from_headers(headers), Extensions::default(), message)
    }
}

/// Appends a port to an address from `WatchServers`, which has none.
pub(crate) fn with_port(address: &str, port: u16) -> String {
    match address.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{address}:{port}"),
    }
}

impl Service<Request<Body>> for WatchedChannel {
    type Response = Response<AnswerBody>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let channel = self.clone();
        let headers = request.headers_mut();
        if let (Some(token), false) = (&channel.token, headers.contains_key(TOKEN_KEY)) {
            headers.insert(TOKEN_KEY, token.clone());
        }
        Box::pin(async move { channel.calls.send(request, None).await })
    }
}

impl fmt::Debug for ServerWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.channel.fmt(f)
    }
}

impl fmt::Debug for WatchedChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let current = self.current.borrow();
        f.debug_struct("WatchedChannel")
            .field("server", &current.as_ref().map(|current| &current.server))
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_servers_address_is_given_the_port() {
        assert_eq!(with_port("10.0.0.1", 8502), "10.0.0.1:8502");
        assert_eq!(with_port("::1", 8502), "[::1]:8502");
        assert_eq!(with_port("server-1.internal", 8503), "server-1.internal:8503");
    }
}
