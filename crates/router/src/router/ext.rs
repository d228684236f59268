//! What only this workspace's crates do with a router.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use proconsul_members::{Coordinate, ServerMeta};
use proconsul_mux::Route;
use tokio::{runtime::Handle, sync::watch};

use super::{
    Destination, NetRpcCall, Observe, OpenCall, Outgoing, RoutedCall, Router, SendOptions,
    exchange::{OpenRoute, OpenStream},
};
use crate::{
    Area, Cause, Opened, Peer, Persistence, RouteError, SendError,
    directory::{Choice, DatacenterMap, datacenter_maps},
    liveness::now,
    picker::Fitness,
    pool::RpcStream,
};

/// The methods of a [`Router`] that only this workspace's crates call.
pub trait RouterExt {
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

    /// Resolves if a server could not be reached, or a call has found none, since this last resolved. The list may then be out of date.
    fn until_unreachable(&self) -> impl Future<Output = ()> + Send;

    /// Returns a value that is true while subscriptions have been waiting at a suspected server or connection for seconds. They stay
    /// there, but their readers may also query another server.
    fn stalls(&self) -> watch::Receiver<bool>;

    /// Gives further calls to a server new connections. The open ones close after their last call.
    fn retire_connections(&self, server: &Peer);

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
        let timeout = Some(NetRpcCall::PROBE_TIMEOUT);
        let call = Outgoing { repeatable: true, waits: true, timeout, ..Outgoing::default() };
        Ok(RoutedCall::new(&self.0, &self.0.policy, to, &call, &persistence.into())
            .run(&OpenRoute { route, pings })
            .await?)
    }

    fn bind_to_runtime(&self) -> Arc<()> {
        let bound = Arc::new(());
        self.0.runtime.get_or_init(|| (Handle::current(), Arc::downgrade(&bound)));
        bound
    }

    fn in_runtime<T>(&self, work: impl FnOnce() -> T) -> T {
        let _entered = self.0.runtime_to_enter().map(Handle::enter);
        work()
    }

    async fn until_unreachable(&self) {
        self.0.unreachable.notified().await;
    }

    fn stalls(&self) -> watch::Receiver<bool> {
        self.0.stalls.subscribe()
    }

    fn retire_connections(&self, server: &Peer) {
        self.0.pool.remove(server);
        #[cfg(feature = "grpc")]
        self.0.grpc.retire(server);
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

/// Begins a call that keeps its own stream. Each run of `begin` is an attempt that counts as sent, and gets the time that is left.
/// `method` is the name in `call`, for the reports that outlive it. The caller reports the stream's end to the [`OpenCall`].
///
/// # Errors
/// [`SendError`].
pub async fn open_stream<T: Send, F: Future<Output = Result<T, Cause>> + Send>(
    router: &Router,
    to: Destination<'_>,
    method: &'static str,
    call: Outgoing<'_>,
    options: SendOptions<'_>,
    begin: impl Fn(RpcStream, Option<Duration>) -> F + Sync,
) -> Result<(T, Option<OpenCall>), SendError> {
    let exchange = OpenStream { router: &router.0, method, begin };
    let mut routed = RoutedCall::new(&router.0, &router.0.policy, to, &call, &options);
    routed.connect_by(&router.0.sessions);
    routed.run(&exchange).await
}
