//! Defines `Server`, the handle with which a program inspects and stops a running server.
mod builder; // collects services and settings, and checks them
mod caller; // what all calls of one connection share
mod drain; // drains one connection
mod given; // serves a connection that the user passes in
#[cfg(feature = "grpc")]
mod grpc; // tonic's services, with health and reflection
pub mod guard; // authorization that covers all protocols of a server
#[cfg(not(feature = "grpc"))]
mod health; // health statuses without tonic
mod incoming; // a call as layers see it
mod inline; // selects the calls that run in their connection's task
mod keepalive; // the keepalive of net/rpc, on both sides
mod listener; // sources of connections
mod netrpc; // net/rpc calls, from the connection to the handler
mod own_connection; // a connection of a custom protocol
mod port; // hands each connection to the code for its protocol
mod test_context; // contexts that tests construct

use std::{fmt, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_mux::driver::Registry;
use proconsul_types::Stop;
#[cfg(feature = "grpc")]
pub use tonic_health::{ServingStatus, server::HealthReporter};

#[cfg(feature = "grpc")]
pub use self::grpc::GrpcRoutes;
#[cfg(feature = "grpc")]
pub(crate) use self::grpc::{TOKEN_KEY, status_of};
#[cfg(not(feature = "grpc"))]
pub use self::health::{HealthReporter, ServingStatus};
pub use self::netrpc::Requests;
pub use self::{
    builder::{ServerBuilder, ServerBuilderExt},
    incoming::Incoming,
    listener::Listener,
    own_connection::OwnConnection,
};
pub(crate) use self::{
    caller::Caller,
    given::{NEVER, set_tcp_options, without_timers},
    incoming::Invocation,
    keepalive::{KEEPALIVE_TIME, Keepalive},
    listener::unix_path,
    netrpc::NetRpcRequest,
    port::Port,
};
use crate::{BuildError, Client};

/// How long a shutdown waits for cancelled handlers to be dropped. The wait needs a limit, because a handler that blocks its thread cannot
/// be cancelled.
const CANCELLATION_TIME_MAX: Duration = Duration::from_secs(1);

/// A handle to a running server, which serves in background tasks.
///
/// Keep the handle, because dropping it closes all listeners and connections at once. Use [`stop`](Self::stop) for a graceful shutdown.
///
/// A call runs outside its connection's task, unless it is [inline](ServerBuilder::inline).
#[must_use = "a server stops when it is dropped"]
pub struct Server {
    pub(crate) port: Arc<Port>,
    address: SocketAddr,
    external_address: Option<SocketAddr>,
    registry: Arc<Registry>,
    health: HealthReporter,
    listeners: Vec<listener::SharedArrivals>,
    without_standby: bool,
}

impl Server {
    /// Returns a builder with the default settings.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// Returns the local address of the main listener.
    ///
    /// If you have bound port 0, the address has the port that the operating system chose. If the server has no TCP listener, the address
    /// is `0.0.0.0:0`.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the external gRPC listener, if there is one.
    pub fn external_address(&self) -> Option<SocketAddr> {
        self.external_address
    }

    /// Returns the registry of connections. It lists the open connections, can close them, and says why recent connections were closed.
    pub fn connections(&self) -> &Registry {
        &self.registry
    }

    /// Returns the reporter that sets the health statuses of the server and its services.
    ///
    /// Clients prefer other servers while a status is `NOT_SERVING`. net/rpc reports the statuses in `Status.Ping`, and gRPC in its health
    /// service.
    ///
    /// By default, the server and each service start as `SERVING`. gRPC reports `NOT_SERVING` once the server begins to stop.
    pub fn health(&self) -> &HealthReporter {
        &self.health
    }

    /// Returns a client with the default settings that is [connected to this server in memory](crate::ClientBuilder::in_memory), for tests.
    ///
    /// The client uses the watchdog thread that rescues connections from blocked worker threads only if the server does. See
    /// [`standby_thread`](ServerBuilder::standby_thread).
    ///
    /// # Errors
    /// This method does not currently fail.
    pub fn client(&self) -> impl Future<Output = Result<Client, BuildError>> + use<> {
        Client::builder().in_memory(self).standby_thread(!self.without_standby).build()
    }

    /// Shuts the server down gracefully.
    ///
    /// The server stops accepting connections, tells clients to use other servers, and waits up to `grace` for the calls and streams in
    /// flight. It then cancels the remaining calls, and waits up to one more second for their handlers to be dropped.
    ///
    /// Watches do not delay the shutdown. An endless stream uses up the whole grace period, unless its handler ends the stream in response
    /// to [`Context::stopping`](crate::Context::stopping).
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
        // Give up on handlers that are still blocking their threads after this time.
        let _ = tokio::time::timeout(CANCELLATION_TIME_MAX, handlers_dropped).await;
    }
}

/// Additional methods of [`Server`] for this workspace's tests.
pub trait ServerExt {
    /// Opens an in-memory connection to this server. Tests use it to put a simulated network between the server and a client that uses
    /// [`connect_with`](crate::ClientBuilder::connect_with).
    ///
    /// # Errors
    /// Fails if the server is stopping, or does not serve the protocol `route`.
    fn connect_in_memory(&self, route: crate::Route) -> std::io::Result<tokio::io::DuplexStream>;
}

impl ServerExt for Server {
    fn connect_in_memory(&self, route: crate::Route) -> std::io::Result<tokio::io::DuplexStream> {
        self.port.join(route)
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
