//! Methods of a router that are internal to this workspace's crates.
use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use proconsul_members::{Coordinate, ServerMeta};
use proconsul_mux::Route;
use tokio::{
    runtime::{EnterGuard, Handle},
    sync::watch,
};

use super::{
    NetRpc, Observe, RoutedCall, Router,
    exchange::{OpenRoute, PROBE_TIMEOUT},
};
use crate::{
    Area, Destination, Opened, Outgoing, Peer, Persistence, RouteError, SendError,
    directory::{Choice, DatacenterMap, datacenter_maps},
    liveness::now,
    picker::Fitness,
    pool::Retransmissions,
    request::RpcRequest,
};

/// The methods of a [`Router`] that only this workspace's crates call.
pub trait RouterExt {
    /// Makes a net/rpc call with one reply.
    ///
    /// # Errors
    /// As [`send`](Router::send).
    fn send_request(&self, request: &RpcRequest<'_>) -> impl Future<Output = Result<Bytes, SendError>> + Send;

    /// Like [`open`](Router::open), with `persistence` deciding whether and for how long a failed dial is retried.
    ///
    /// # Errors
    /// As [`open`](Router::open).
    fn open_with(
        &self,
        to: Destination<'_>,
        route: Route,
        persistence: Persistence,
    ) -> impl Future<Output = Result<Opened, RouteError>> + Send;

    /// Makes all calls create their connections and timers on the current tokio runtime, so that any thread or executor can make calls.
    ///
    /// The binding lasts until the returned value is dropped. A task of the bound runtime should own that value. The binding then ends when
    /// the runtime shuts down, and later calls use the runtime on which they are polled.
    fn bind_to_runtime(&self) -> Arc<()>;

    /// Runs `work` in the context of the runtime that the router [is bound to](Self::bind_to_runtime).
    fn in_runtime<T>(&self, work: impl FnOnce() -> T) -> T;

    /// Enters the context of the runtime that the router is bound to. Returns `None` if that runtime is already the current runtime, or if
    /// there is no binding.
    fn enter_runtime(&self) -> Option<EnterGuard<'_>>;

    /// Resolves once a server has been unreachable, or a call has found no server, since this method last resolved. The list of servers may
    /// then be out of date.
    fn until_unreachable(&self) -> impl Future<Output = ()> + Send;

    /// Records that resolving a server's name has failed. Calls that find the list of servers empty report this text as the reason.
    fn explain_empty_list(&self, lookup_failure: Arc<str>);

    /// If the router has no servers because resolving their names has failed, returns the error that
    /// [`explain_empty_list`](Self::explain_empty_list) has recorded.
    fn why_empty(&self) -> Option<Arc<str>>;

    /// Returns a watch channel that is true while streaming calls or blocking queries have been waiting for seconds at a server or
    /// connection that seems unresponsive.
    ///
    /// Those calls are not cancelled, but their readers can use this signal to query another server as well.
    fn stalls(&self) -> watch::Receiver<bool>;

    /// Drains the connections to a server: later calls get new connections, and each open connection closes after its last call.
    fn retire_connections(&self, server: &Peer);

    /// Returns the limits on TCP retransmissions, if the pool uses such limits to keep writes in order.
    fn retransmissions(&self) -> Option<&Retransmissions>;

    /// Returns true if no server of the datacenter is usable, because each one seems unresponsive, is not serving or keeps failing.
    fn is_suspected(&self, datacenter: &str) -> bool;

    /// Returns the server of a datacenter at this address.
    fn server_at(&self, datacenter: &str, address: SocketAddr) -> Option<ServerMeta>;

    /// Returns the network coordinates of all servers, grouped by gossip pool (LAN or WAN) and datacenter. `coordinate` must not call the
    /// router.
    fn datacenter_maps(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<DatacenterMap>;

    /// Makes the router report each later call to an observer that `observe` creates. If this is called again, the later function is
    /// ignored.
    fn observe_calls(&self, observe: Observe);
}

impl RouterExt for Router {
    async fn send_request(&self, request: &RpcRequest<'_>) -> Result<Bytes, SendError> {
        RoutedCall::new(&self.0, &self.0.policy, request, Some(&self.0.sessions)).run(&NetRpc).await
    }

    async fn open_with(
        &self,
        to: Destination<'_>,
        route: Route,
        persistence: Persistence,
    ) -> Result<Opened, RouteError> {
        // Decide whether to ping the server before connecting. A caller that uses `Route::RpcInsecure` cannot: it has no TLS client
        // certificate yet, and a ping needs a regular RPC connection.
        let pings = route != Route::RpcInsecure
            && matches!(to, Destination::Datacenter(_))
            && self.0.directory.lock().checks_leaders();
        // `waits: true` treats this request like a blocking query, so that the long-lived connection is not counted in the server's calls
        // in flight or its latency. `repeatable: true` allows retries, which is safe because only the dial is retried.
        let call = Outgoing { repeatable: true, waits: true, timeout: Some(PROBE_TIMEOUT), ..Outgoing::default() };
        let request = RpcRequest::new(to, call, persistence.into());
        Ok(RoutedCall::new(&self.0, &self.0.policy, &request, None).run(&OpenRoute { route, pings }).await?)
    }

    fn bind_to_runtime(&self) -> Arc<()> {
        let bound = Arc::new(());
        self.0.runtime.get_or_init(|| (Handle::current(), Arc::downgrade(&bound)));
        bound
    }

    fn in_runtime<T>(&self, work: impl FnOnce() -> T) -> T {
        let _entered = self.enter_runtime();
        work()
    }

    fn enter_runtime(&self) -> Option<EnterGuard<'_>> {
        self.0.runtime_to_enter().map(Handle::enter)
    }

    async fn until_unreachable(&self) {
        self.0.unreachable.notified().await;
    }

    fn explain_empty_list(&self, lookup_failure: Arc<str>) {
        self.0.directory.lock().lookup_failure = Some(lookup_failure);
    }

    fn why_empty(&self) -> Option<Arc<str>> {
        self.0.directory.lock().why_empty()
    }

    fn stalls(&self) -> watch::Receiver<bool> {
        self.0.stalls.subscribe()
    }

    fn retire_connections(&self, server: &Peer) {
        self.0.pool.remove(server);
        #[cfg(feature = "grpc")]
        self.0.grpc.retire(server);
    }

    fn retransmissions(&self) -> Option<&Retransmissions> {
        self.0.pool.retransmissions()
    }

    fn is_suspected(&self, datacenter: &str) -> bool {
        self.0.directory.lock().alternative(datacenter, Choice::default(), now()) >= Fitness::Suspected
    }

    fn server_at(&self, datacenter: &str, address: SocketAddr) -> Option<ServerMeta> {
        self.0.directory.lock().server_at(datacenter, address).cloned()
    }

    fn datacenter_maps(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<DatacenterMap> {
        datacenter_maps(&self.0.directory.lock(), coordinate)
    }

    fn observe_calls(&self, observe: Observe) {
        self.0.observe.get_or_init(|| observe);
    }
}
