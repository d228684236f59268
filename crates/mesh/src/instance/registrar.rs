//! The background task that keeps a service instance registered with the Consul agent, and renews its TTL health check.
//!
//! While one process replaces another, both may use the same instance ID. The check's `Notes` field identifies the process that registered
//! last. Only that process updates the check and deregisters the instance.
use std::{
    collections::BTreeMap,
    future::pending,
    mem::{Discriminant, discriminant},
    sync::Arc,
    time::Duration,
};

use futures_util::StreamExt;
use hyper::{Method, header::HeaderValue};
use proconsul_rpc::{Server, guard::Guard};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{sync::oneshot, time::sleep};
use tonic_health::{
    pb::{HealthCheckRequest, health_check_response::ServingStatus, health_server::Health},
    server::{HealthService, WatchStream},
};

use crate::{
    Agent, Error,
    agent::{Request, Retries, Session},
    intentions::{Intentions, default_request},
};

const UPDATES_PER_TTL: u32 = 5;

/// The maximum time between two updates of the TTL health check. It also limits how long it takes to notice that the agent has lost the
/// registration.
const UPDATE_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The timeout of a request that reads or updates the health check. With the default TTL, it leaves time for a second attempt before the
/// check expires.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(4);

/// How often a server that another program has registered verifies its ACL token. Such a server sends no health check updates, which would
/// otherwise reveal a rejected token.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The data with which a service instance is registered at the Consul agent.
pub(crate) struct Definition {
    pub(crate) service: String,
    pub(crate) id: String,
    pub(crate) check_ttl: Duration,
    /// The body of `/v1/agent/service/register`, without the status and the notes of the check.
    pub(crate) body: Value,
}

pub(crate) fn check_id(instance: &str) -> String {
    format!("service:{instance}")
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Check {
    notes: String,
    output: String,
}

/// Registers one service instance, updates its health check, and deregisters it. It sends these writes one at a time, so that a late
/// registration cannot undo the deregistration.
pub(crate) struct Registrar {
    session: Session,
    definition: Definition,
    health: HealthService,
    intentions: Option<Arc<Intentions>>,
    /// A unique text that is stored in the health check's `Notes` field, to show that this registrar owns the registration.
    notes: String,
    /// The ACL token with which the instance was last registered. The agent stores that token and uses it to sync the instance to the
    /// catalog, so a new token requires registering again.
    token: Option<HeaderValue>,
}

impl Registrar {
    pub(crate) async fn register(
        agent: &Agent,
        definition: Definition,
        server: &Server,
        intentions: Option<Arc<Intentions>>,
    ) -> Result<Self, Error> {
        let health = HealthService::from_health_reporter(server.health().clone());
        // The number must differ between processes. The user may have seeded `fastrand`'s thread-local generator, so take it from a
        // hasher's random keys instead.
        let number = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ());
        let notes = format!("Updated by process {} ({number:016x}).", std::process::id());
        let mut registrar = Self { session: Session::new(agent), definition, health, intentions, notes, token: None };
        registrar.send_definition().await?;
        Ok(registrar)
    }

    pub(crate) fn id(&self) -> &str {
        &self.definition.id
    }

    pub(crate) async fn run(mut self, mut leave: oneshot::Receiver<()>) {
        let interval = (self.definition.check_ttl / UPDATES_PER_TTL).min(UPDATE_INTERVAL_MAX);
        let mut failures = Failures::default();
        loop {
            // Subscribe to changes before the update, so that a change during the update is not missed.
            let changes = health_changes(&self.health).await;
            let obstacle_changed = obstacle_changed(self.intentions.clone());
            let updated = self.update().await;
            let pause = failures.pause_after(updated, &self.session.agent, interval);
            tokio::select! {
                biased;
                _ = &mut leave => break,
                Some(_) = async { changes?.next().await } => {}
                () = obstacle_changed => {}
                () = sleep(pause) => {}
            }
        }
        if let Err(error) = self.deregister().await {
            tracing::warn!(%error, "the instance stays registered until the agent removes it");
        }
    }

    async fn send_definition(&mut self) -> Result<(), Error> {
        let mut body = self.definition.body.clone();
        body["Check"]["Status"] = status_of(self.obstacle().await).into();
        body["Check"]["Notes"] = self.notes.clone().into();
        let token = self.session.agent.token();
        self.put(Request::new("agent/service/register", ""), "register", body).await?;
        self.token = token;
        tracing::info!(id = self.definition.id, "the instance is registered");
        Ok(())
    }

    async fn update(&mut self) -> Result<(), Error> {
        let Some(check) = self.read_check().await? else { return self.send_definition().await };
        if check.notes != self.notes {
            // Another process has registered the same instance ID. Take the ID back only if that process has let the check's TTL expire.
            return if check.output.starts_with("TTL expired") { self.send_definition().await } else { Ok(()) };
        }
        if self.session.agent.token() != self.token {
            self.send_definition().await?;
        }
        let obstacle = self.obstacle().await;
        let body = json!({"Status": status_of(obstacle), "Output": obstacle.unwrap_or("The server is serving.")});
        let request = Request::new("agent/check/update/", &check_id(self.id())).within(UPDATE_TIMEOUT);
        self.put(request, "update the check of", body).await
    }

    async fn deregister(&mut self) -> Result<(), Error> {
        if self.read_check().await?.is_some_and(|check| check.notes != self.notes) {
            tracing::info!("another process has taken the instance's ID over, so it stays registered");
            return Ok(());
        }
        match self.put(Request::new("agent/service/deregister/", self.id()), "deregister", json!({})).await {
            Ok(()) | Err(Error::Agent { status: 404, .. }) => tracing::info!("the instance is deregistered"),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Reads this instance's health check from the agent. Returns `None` if the agent does not have the check.
    async fn read_check(&mut self) -> Result<Option<Check>, Error> {
        let id = check_id(self.id());
        let mut request = Request::new("agent/checks", "").by_owner("read the check of", &self.definition.service);
        // The filter only makes the response smaller, so skip it for an ID that contains a backtick, which cannot be quoted here.
        if !id.contains('`') {
            request = request.parameter("filter", &format!("CheckID == `{id}`"));
        }
        let reply = self.session.send(&request.within(UPDATE_TIMEOUT)).await?;
        Ok(reply.json::<BTreeMap<String, Check>>()?.remove(&id))
    }

    /// Returns the reason why the instance's health check should be critical, or `None` if the instance can serve calls.
    async fn obstacle(&mut self) -> Option<&'static str> {
        let response = self.health.check(tonic::Request::new(HealthCheckRequest::default())).await;
        if !response.is_ok_and(|response| response.get_ref().status() == ServingStatus::Serving) {
            return Some("The server reports that it is not serving.");
        }
        self.intentions.as_ref()?.obstacle()
    }

    async fn put(&mut self, request: Request, action: &str, body: Value) -> Result<(), Error> {
        let request = request.sending(Method::PUT, &body).by_owner(action, &self.definition.service);
        self.session.send(&request).await.map(drop)
    }
}

/// Periodically verifies the ACL token of a server that another program has registered.
///
/// Such a server sends no health check updates, which would otherwise reveal a deleted token or an unresponsive agent.
pub(crate) async fn watch_token(agent: Agent, service: String) {
    let request = default_request(&service).within(UPDATE_TIMEOUT);
    let mut session = Session::new(&agent);
    let mut failures = Failures::default();
    loop {
        let checked = session.send(&request).await.map(drop);
        sleep(failures.pause_after(checked, &agent, TOKEN_CHECK_INTERVAL)).await;
    }
}

/// Tracks the failures of a periodic request to the agent.
///
/// When the request starts to fail, fails with another kind of error, or recovers, the watches of the agent's resources are restarted,
/// because the same cause probably affects their blocking queries.
#[derive(Default)]
struct Failures {
    retries: Retries,
    last: Option<Discriminant<Error>>,
}

impl Failures {
    fn pause_after(&mut self, result: Result<(), Error>, agent: &Agent, interval: Duration) -> Duration {
        let failure = result.as_ref().err().map(discriminant);
        if std::mem::replace(&mut self.last, failure) != failure {
            agent.restart_watches();
        }
        let Err(error) = result else {
            self.retries.succeeded();
            return interval;
        };
        self.retries.failed(&error).min(interval)
    }
}

fn status_of(obstacle: Option<&str>) -> &'static str {
    if obstacle.is_none() { "passing" } else { "critical" }
}

/// Returns a future that completes when the server starts or stops denying all calls because it cannot enforce its intentions, or when the
/// reason for that changes.
fn obstacle_changed(intentions: Option<Arc<Intentions>>) -> impl Future<Output = ()> {
    let watched = intentions.map(|intentions| (intentions.changes(), intentions.obstacle(), intentions));
    async move {
        let Some((mut changes, before, intentions)) = watched else { return pending().await };
        while intentions.obstacle() == before && changes.changed().await.is_ok() {}
    }
}

/// Returns a stream of the future changes of the server's overall gRPC health status, or `None` if no such status is set.
async fn health_changes(health: &HealthService) -> Option<WatchStream> {
    let mut statuses = health.watch(tonic::Request::new(HealthCheckRequest::default())).await.ok()?.into_inner();
    let _current = statuses.next().await?;
    Some(statuses)
}
