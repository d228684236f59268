//! A registered server, and the task that keeps its registration and its check current.
use std::{fmt, io, mem::discriminant, net::SocketAddr, time::Duration};

use futures_util::StreamExt;
use hyper::Method;
use proconsul_rpc::Server;
use serde_json::{Value, json};
use tokio::{
    sync::oneshot,
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};
use tonic_health::{
    pb::{HealthCheckRequest, health_check_response::ServingStatus, health_server::Health},
    server::{HealthService, WatchStream},
};
use tracing::Instrument;

use crate::{
    Agent, Error,
    agent::{Request, Retries, Session},
};

const UPDATES_PER_TTL: u32 = 5;

/// Longest time between two updates of the check, after which a lost registration is noticed.
const UPDATE_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Time limit of an update. With the default TTL, a second attempt still comes in time.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(4);

/// Time for which a stop waits for the agent.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Time between leaving the catalog and closing the port. Sidecars do not repeat a refused call, so they have to learn of it first.
const PROPAGATION_PAUSE: Duration = Duration::from_millis(500);

/// Time that [`Instance::run_until_signal`] gives the calls in flight.
const SIGNAL_GRACE: Duration = Duration::from_secs(10);

/// A running, registered server. Its check passes while the [server's health](Server::health) for the service `""` is `SERVING`.
///
/// Dropping it closes the server at once, and deregisters it in the background; [`stop`](Self::stop) fails no call.
#[must_use = "a server stops when it is dropped"]
pub struct Instance {
    server: Server,
    id: String,
    /// Dropping it tells the registrar to deregister.
    stay: oneshot::Sender<()>,
    registrar: JoinHandle<()>,
    /// The watches of the intentions, which last until the server has drained.
    watches: JoinSet<()>,
}

impl Instance {
    pub(crate) async fn register(
        agent: &Agent,
        server: Server,
        definition: Definition,
        watches: JoinSet<()>,
    ) -> Result<Self, Error> {
        let id = definition.id.clone();
        let health = HealthService::from_health_reporter(server.health().clone());
        let mut registrar = Registrar { session: Session::new(agent), definition, health };
        registrar.register().await?;
        let (stay, leave) = oneshot::channel();
        let registrar = tokio::spawn(registrar.run(leave).instrument(tracing::info_span!("registration", id)));
        Ok(Self { server, id, stay, registrar, watches })
    }

    /// Returns the ID under which the agent has this instance.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the address of the listener.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Returns the server, for its health and its connections.
    ///
    /// ```
    /// # async fn example(instance: proconsul_mesh::Instance) {
    /// instance.server().health().set_service_status("", proconsul_rpc::ServingStatus::NotServing).await;
    /// # }
    /// ```
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Leaves the catalog, gives clients half a second to learn of that, and then [drains](Server::stop) for up to `grace`. If the agent
    /// does not respond within 5 s, the server stops all the same, and its check expires.
    ///
    /// ```
    /// # async fn example(instance: proconsul_mesh::Instance) {
    /// instance.stop(std::time::Duration::from_secs(30)).await;
    /// # }
    /// ```
    pub async fn stop(self, grace: Duration) {
        drop(self.stay);
        if timeout(DEREGISTER_TIMEOUT, self.registrar).await.is_err() {
            tracing::warn!(id = self.id, "the agent does not respond, so the server stops while it is registered");
        }
        sleep(PROPAGATION_PAUSE.min(grace)).await;
        self.server.stop(grace).await;
        drop(self.watches);
    }

    /// Serves until the process gets SIGINT or SIGTERM, and then [stops](Self::stop) with a grace period of 10 s.
    ///
    /// ```
    /// # async fn example(instance: proconsul_mesh::Instance) -> std::io::Result<()> {
    /// instance.run_until_signal().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub async fn run_until_signal(self) -> io::Result<()> {
        #[cfg(unix)]
        {
            use tokio::signal::unix::{SignalKind, signal};
            let mut terminate = signal(SignalKind::terminate())?;
            tokio::select! {
                interrupted = tokio::signal::ctrl_c() => interrupted?,
                _ = terminate.recv() => {}
            }
        }
        #[cfg(not(unix))]
        tokio::signal::ctrl_c().await?;
        self.stop(SIGNAL_GRACE).await;
        Ok(())
    }
}

impl fmt::Debug for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Instance").field("id", &self.id).field("address", &self.address()).finish_non_exhaustive()
    }
}

/// What the agent is told about an instance.
pub(crate) struct Definition {
    pub(crate) service: String,
    pub(crate) id: String,
    pub(crate) check_ttl: Duration,
    /// The body of `/v1/agent/service/register`, without the status of the check.
    pub(crate) body: Value,
}

pub(crate) fn check_id(instance: &str) -> String {
    format!("service:{instance}")
}

/// Makes all writes for one instance, one after the other, so that no registration can overtake the deregistration.
struct Registrar {
    session: Session,
    definition: Definition,
    health: HealthService,
}

impl Registrar {
    async fn run(mut self, mut leave: oneshot::Receiver<()>) {
        let interval = (self.definition.check_ttl / UPDATES_PER_TTL).min(UPDATE_INTERVAL_MAX);
        let mut retries = Retries::default();
        let mut last_failure = None;
        loop {
            // The subscription precedes the update, so that no change falls between them.
            let changes = health_changes(&self.health).await;
            let updated = self.update().await.map(|()| retries.succeeded());
            let failure = updated.as_ref().err().map(discriminant);
            if failure != last_failure {
                last_failure = failure;
                self.session.agent.restart_watches();
            }
            let pause = updated.map_or_else(|error| retries.failed(&error).min(interval), |()| interval);
            tokio::select! {
                biased;
                _ = &mut leave => break,
                Some(_) = async { changes?.next().await } => {}
                () = sleep(pause) => {}
            }
        }
        let request = Request::new("agent/service/deregister/", &self.definition.id);
        match self.put(request, "deregister", json!({})).await {
            Ok(()) | Err(Error::Agent { status: 404, .. }) => tracing::info!("the instance is deregistered"),
            Err(error) => tracing::warn!(%error, "the instance stays registered until the agent removes it"),
        }
    }

    async fn register(&mut self) -> Result<(), Error> {
        let mut body = self.definition.body.clone();
        body["Check"]["Status"] = check_status(&self.health).await.into();
        self.put(Request::new("agent/service/register", ""), "register", body).await?;
        tracing::info!(id = self.definition.id, "the instance is registered");
        Ok(())
    }

    async fn update(&mut self) -> Result<(), Error> {
        let request = Request::new("agent/check/update/", &check_id(&self.definition.id)).within(UPDATE_TIMEOUT);
        let status = check_status(&self.health).await;
        let output =
            if status == PASSING { "The server is serving." } else { "The server reports that it is not serving." };
        match self.put(request, "update the check of", json!({"Status": status, "Output": output})).await {
            // The agent has lost the check. Older versions of Consul report that with status 500.
            Err(Error::Agent { status: 404 | 500, .. }) => self.register().await,
            result => result,
        }
    }

    async fn put(&mut self, request: Request, action: &str, body: Value) -> Result<(), Error> {
        let request = request.sending(Method::PUT, &body).by_owner(action, &self.definition.service);
        self.session.send(&request).await.map(drop)
    }
}

const PASSING: &str = "passing";

async fn check_status(health: &HealthService) -> &'static str {
    let response = health.check(tonic::Request::new(HealthCheckRequest::default())).await;
    if response.is_ok_and(|response| response.get_ref().status() == ServingStatus::Serving) {
        PASSING
    } else {
        "critical"
    }
}

/// Returns the later statuses of the whole server, or `None` while it has no status.
async fn health_changes(health: &HealthService) -> Option<WatchStream> {
    let mut statuses = health.watch(tonic::Request::new(HealthCheckRequest::default())).await.ok()?.into_inner();
    let _current = statuses.next().await?;
    Some(statuses)
}
