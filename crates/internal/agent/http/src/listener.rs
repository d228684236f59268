//! Binds, serves and stops the listeners.
mod accept; // the accept loop
mod certificates; // the TLS configuration of HTTPS, and its reload
mod socket; // binds TCP ports and Unix sockets

use std::{fmt, io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_agent::{Agent, watches::WatchApi};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

pub use self::certificates::IssuedCertificate;
use self::{accept::Acceptor, certificates::Certificates, socket::BoundSocket};
use crate::{Address, Endpoint, Settings, clients::Clients, in_process::InProcess, state::State};

/// Time that requests in flight get to finish when the server stops.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(1);

/// Interval at which a stopping server looks at its connections.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Reason why the HTTP API cannot start, or cannot take new settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ListenError {
    /// An address cannot be listened on.
    #[error("cannot listen for HTTP on {address}: {cause}; free the address, or change `ports` or `addresses`")]
    Bind {
        /// The address.
        address: Address,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// A setting is invalid. The text names its key.
    #[error("{0}")]
    Settings(String),
}

/// Listeners that are bound, and not yet served.
pub struct HttpPorts {
    endpoints: Vec<Endpoint>,
    /// The socket of each endpoint.
    sockets: Vec<BoundSocket>,
    /// `None` if no endpoint uses TLS.
    certificates: Option<Arc<Certificates>>,
}

impl HttpPorts {
    /// Loads the certificates of HTTPS and binds every endpoint. It needs no runtime.
    ///
    /// # Errors
    /// An endpoint cannot be bound, or the certificates cannot be loaded.
    pub fn bind(settings: &Settings) -> Result<Self, ListenError> {
        let uses_tls = settings.endpoints.iter().any(|endpoint| endpoint.is_tls);
        let certificates = uses_tls.then(|| Certificates::load(settings).map(Arc::new)).transpose()?;
        let mut ports = Self { endpoints: Vec::new(), sockets: Vec::new(), certificates };
        for endpoint in &settings.endpoints {
            let (socket, address) = BoundSocket::bind(&endpoint.address, &settings.unix_sockets)?;
            ports.endpoints.push(Endpoint { address, ..endpoint.clone() });
            ports.sockets.push(socket);
        }
        Ok(ports)
    }

    /// The bound endpoints, with the ports that the operating system chose.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Returns the handle by which a client agent sets the certificate that its servers issue.
    pub fn issued_certificate(&self) -> IssuedCertificate {
        IssuedCertificate(self.certificates.clone())
    }

    /// Serves the API on the current Tokio runtime, with the agent's backend and host.
    pub fn serve(self, agent: Agent, settings: Settings) -> Http {
        let Self { endpoints, sockets, certificates } = self;
        let request_bytes_max = usize::try_from(settings.kv_max_value_size.max(settings.txn_max_req_len));
        let clients = Clients::new(settings.max_conns_per_client, request_bytes_max.unwrap_or(usize::MAX));
        let mut tasks = JoinSet::new();
        if let (Some(certificates), Some(interval)) = (&certificates, settings.tls_watch_interval) {
            tasks.spawn(Arc::clone(certificates).watch(interval));
        }
        let state = Arc::new(State::new(agent, settings));
        for (endpoint, socket) in endpoints.iter().zip(sockets) {
            let protocol = if endpoint.is_tls { "https" } else { "http" };
            tracing::info!(address = %endpoint.address, protocol, "serving the HTTP API");
            let certificates = certificates.clone().filter(|_| endpoint.is_tls);
            tasks.spawn(Acceptor::new(Arc::clone(&state), Arc::clone(&clients), certificates).run(socket));
        }
        Http { endpoints, state, clients, certificates, tasks: Mutex::new(tasks) }
    }
}

impl fmt::Debug for HttpPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpPorts").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}

/// The running HTTP API. Dropping it closes the listeners and the connections at once.
pub struct Http {
    endpoints: Vec<Endpoint>,
    state: Arc<State>,
    clients: Arc<Clients>,
    certificates: Option<Arc<Certificates>>,
    /// The accept loops, and the watch on the certificates.
    tasks: Mutex<JoinSet<()>>,
}

impl Http {
    /// The endpoints that are served.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// The API for the node's own watches. It works without any endpoint.
    pub fn watch_api(&self) -> Arc<dyn WatchApi> {
        Arc::new(InProcess::new(Arc::clone(&self.state)))
    }

    /// Applies `max_conns_per_client` and `enable_debug`, and reads the certificates of `tls` again. It reads files, so it may block.
    ///
    /// # Errors
    /// The certificates cannot be loaded. Nothing is changed then.
    pub fn reload(&self, settings: &Settings) -> Result<(), ListenError> {
        if let Some(certificates) = &self.certificates {
            certificates.reload(settings)?;
        }
        self.clients.set_connections_per_client_max(settings.max_conns_per_client);
        self.state.enable_debug.store(settings.enable_debug, std::sync::atomic::Ordering::Relaxed);
        Ok(())
    }

    /// Closes the listeners, gives requests in flight a second to finish, and closes the connections. It does not wait for blocking
    /// queries.
    pub async fn stop(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        self.wait_until(|clients| !clients.are_busy()).await;
        self.clients.close_all();
        self.wait_until(Clients::are_gone).await;
    }

    async fn wait_until(&self, condition: fn(&Clients) -> bool) {
        let waiting = async {
            while !condition(&self.clients) {
                sleep(DRAIN_POLL_INTERVAL).await;
            }
            // An HTTP/2 response is written by another task, shortly after its request has ended.
            sleep(DRAIN_POLL_INTERVAL).await;
        };
        if timeout(DRAIN_TIME_MAX, waiting).await.is_err() {
            tracing::debug!("HTTP requests were still in flight when the server stopped");
        }
    }
}

impl Drop for Http {
    fn drop(&mut self) {
        self.tasks.get_mut().abort_all();
        self.clients.close_all();
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}
