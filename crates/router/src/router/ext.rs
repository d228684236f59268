//! What only this workspace's crates do with a router.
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

    /// As [`open`](Router::open), with a choice of the attempts.
    ///
    /// # Errors
    /// As [`open`](Router::open).
    fn open_with(
        &self,
        to: Destination<'_>,
        route: Route,
        persistence: Persistence,
    ) -> impl Future<Output = Result<Opened, RouteError>> + Send;

    /// Puts the connections and timers of all calls on the current runtime, so that any thread or executor can make calls. That lasts until
    /// the returned value is dropped. A task of the runtime should own it, so that calls use their own runtime once this one has shut down.
    fn bind_to_runtime(&self) -> Arc<()>;

    /// Runs `work` in the context of the runtime that the router [is bound to](Self::bind_to_runtime).
    fn in_runtime<T>(&self, work: impl FnOnce() -> T) -> T;

    /// Enters the context of that runtime, unless it is the current one or has shut down.
    fn enter_runtime(&self) -> Option<EnterGuard<'_>>;

    /// Resolves if a server could not be reached, or a call has found none, since this last resolved. The list may then be out of date.
    fn until_unreachable(&self) -> impl Future<Output = ()> + Send;

    /// Gives the calls that find an empty list this reason for it: the look-up of a server's name has failed.
    fn explain_empty_list(&self, lookup_failure: Arc<str>);

    /// Returns that reason, if the list is empty.
    fn why_empty(&self) -> Option<Arc<str>>;

    /// Returns a value that is true while subscriptions have been waiting at a suspected server or connection for seconds. They stay
    /// there, but their readers may also query another server.
    fn stalls(&self) -> watch::Receiver<bool>;

    /// Gives further calls to a server new connections. The open ones close after their last call.
    fn retire_connections(&self, server: &Peer);

    /// Returns the limits on the retransmissions of the connections, if they keep writes in order.
    fn retransmissions(&self) -> Option<&Retransmissions>;

    /// Returns true if each server of a datacenter is suspected or keeps failing.
    fn is_suspected(&self, datacenter: &str) -> bool;

    /// Returns the server of a datacenter at this address.
    fn server_at(&self, datacenter: &str, address: SocketAddr) -> Option<ServerMeta>;

    /// Returns the coordinates of all servers, by area and datacenter. `coordinate` must not call the router.
    fn datacenter_maps(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<DatacenterMap>;

    /// Reports all later calls to the observers of `observe`. Only the first function that a router gets counts.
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
        // A caller on the insecure route has no certificate for the session of a ping.
        let pings = route != Route::RpcInsecure
            && matches!(to, Destination::Datacenter(_))
            && self.0.directory.lock().checks_leaders();
        // Connections last, so that they are no load of calls. Only the connecting is repeated.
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
