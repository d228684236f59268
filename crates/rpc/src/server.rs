//! A running server.
mod builder; // collects services and settings, and checks them
mod caller; // what all calls of one connection share
mod drain; // drains one connection
mod given; // a connection that the program already has
#[cfg(feature = "grpc")]
mod grpc; // tonic's services, with health and reflection
#[doc(hidden)]
pub mod guard; // a permission check in front of every way in
mod incoming; // a call as layers see it
mod inline; // the calls that stay in their connection's task
mod listener; // sources of connections
mod netrpc; // net/rpc calls, from the connection to the handler
mod own_connection; // a connection of the user's own protocol
mod port; // connections, once their route is known

use std::{fmt, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_mux::driver::Registry;
use proconsul_types::Stop;

#[cfg(feature = "grpc")]
pub use self::grpc::GrpcRoutes;
#[cfg(feature = "grpc")]
pub(crate) use self::grpc::{TOKEN_KEY, status_of};
pub use self::netrpc::Requests;
pub use self::{builder::ServerBuilder, incoming::Incoming, listener::Listener, own_connection::OwnConnection};
pub(crate) use self::{
    caller::Caller,
    given::{NEVER, without_timers},
    listener::unix_path,
    port::Port,
};
use crate::{BuildError, Client};

/// Time for which a stop waits until cancelled handlers have been dropped. One that blocks cannot be cancelled.
const CANCELLATION_TIME_MAX: Duration = Duration::from_secs(1);

/// A running server. Dropping it closes its listeners and connections at once; [`stop`](Self::stop) lets calls finish first.
///
/// Each call has its own task, unless it is [inline](ServerBuilder::inline).
#[must_use = "a server stops when it is dropped"]
pub struct Server {
    pub(crate) port: Arc<Port>,
    address: SocketAddr,
    external_address: Option<SocketAddr>,
    registry: Arc<Registry>,
    listeners: Vec<listener::SharedArrivals>,
}

impl Server {
    /// Starts to build a server.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// Returns the address of the port, with the number that the operating system has chosen for port 0. A server without a TCP
    /// listener has `0.0.0.0:0`.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the external gRPC listener, if there is one.
    pub fn external_address(&self) -> Option<SocketAddr> {
        self.external_address
    }

    /// Returns the open connections of the listeners, and the reasons for which the last ones were closed.
    pub fn connections(&self) -> &Registry {
        &self.registry
    }

    /// Returns the state of the gRPC health service. The server and each of its gRPC services start as `SERVING`, and a stop
    /// makes them all `NOT_SERVING`.
    #[cfg(feature = "grpc")]
    pub fn health(&self) -> &tonic_health::server::HealthReporter {
        &self.port.grpc.health
    }

    /// Returns a client that is [joined to this server in memory](crate::ClientBuilder::in_memory).
    ///
    /// # Errors
    /// None at present.
    pub fn client(&self) -> impl Future<Output = Result<Client, BuildError>> + use<> {
        Client::builder().in_memory(self).build()
    }

    /// Stops accepting, tells clients to go to other servers, and waits for the calls in progress. Streams may finish too, and
    /// their handlers [can see the stop](crate::Context::stopping). Blocking queries end at once.
    /// Whatever still runs after `grace` is cancelled.
    pub async fn stop(self, grace: Duration) {
        self.port.stop(Stop::Drain);
        self.listeners.iter().for_each(listener::SharedArrivals::close);
        if tokio::time::timeout(grace, self.port.ended()).await.is_err() {
            self.port.stop(Stop::Now);
            self.port.ended().await;
        }
        let handlers_dropped = async {
            self.port.netrpc.calls_ended().await;
            #[cfg(feature = "grpc")]
            self.port.grpc.tasks.closed().await;
        };
        let _still_blocked = tokio::time::timeout(CANCELLATION_TIME_MAX, handlers_dropped).await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.port.stop(Stop::Now);
        self.listeners.iter().for_each(listener::SharedArrivals::close);
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}
