//! The local copy of the intentions for one service, which watches keep current.
mod path; // the possible decodings of a percent-encoded path
pub(crate) mod permission; // the calls that a layer 7 permission selects
pub(crate) mod policy; // decides whether the intentions allow a call
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, convert::Infallible, future::pending, sync::Arc, time::Duration};

use hyper::Method;
use parking_lot::RwLock;
use proconsul_rpc::{
    Denied,
    guard::{CallHead, Guard},
};
use proconsul_types::internal::metric;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};
use tracing::Instrument;

use self::policy::Policy;
use crate::{
    Agent, Error,
    agent::{Reply, Request, Retries, Watch},
    chain::Chain,
    identity::ServiceId,
};

/// Time for which the token may be rejected before every call is denied. A server that has just started may not know the token yet.
const REJECTION_GRACE: Duration = Duration::from_secs(2);

/// A caller that no intention covers, not even `*`, because its namespace does not exist.
const UNCOVERED_CALLER: &str = "spiffe://any.consul/ns/no-such-namespace/dc/any/svc/no-such-service";

/// The guard of a server in the mesh.
pub(crate) struct Intentions {
    service: String,
    copy: RwLock<LocalCopy>,
    changes: watch::Sender<()>,
}

#[derive(Default)]
struct LocalCopy {
    policy: Policy,
    /// The copy cannot be kept current, although the agent responds.
    is_outdated: bool,
    default_allow: bool,
    /// The name of an Envoy extension that could keep callers out.
    deciding_extension: Option<String>,
    bans_underscores: bool,
}

impl Intentions {
    /// Reads the intentions for `service`. They are kept current until the returned tasks are dropped.
    pub(crate) async fn follow(agent: &Agent, service: &str) -> Result<(Arc<Self>, JoinSet<()>), Error> {
        // A stale read could bring back an intention that was removed. Only a start without a leader makes one, as a sidecar's does.
        let request = Request::new("connect/intentions/match", "")
            .parameter("by", "destination")
            .parameter("name", service)
            .consistent()
            .by_owner("read the intentions of", service);
        let (list, lists) = agent.watch(&request).await?;
        let (chain, chains) = agent.watch(&Chain::request(service)).await?;
        let (mesh, meshes) =
            agent.watch(&Request::new("config/mesh", "").by_owner("read the mesh entry for", service)).await?;
        let copy = LocalCopy {
            policy: policy_in(&list)?,
            is_outdated: false,
            default_allow: allows_by_default(&agent.first_read(&default_request(service)).await?)?,
            deciding_extension: Chain::read(&chain)?.deciding_extension(),
            bans_underscores: bans_underscores(&mesh)?,
        };
        copy.warn(service);
        let intentions =
            Arc::new(Self { service: service.to_owned(), copy: copy.into(), changes: watch::Sender::new(()) });
        let span = tracing::info_span!("intentions", service);
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&intentions).follow_list(agent.clone(), lists).instrument(span.clone()));
        tasks.spawn(Arc::clone(&intentions).follow_entries(chains, meshes).instrument(span));
        Ok((intentions, tasks))
    }

    /// Returns the reason for which every call is denied, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        self.copy.read().enforceable().err()
    }

    /// Returns true while the server cannot learn of new denials, usually because the agent rejects its token.
    pub(crate) fn is_outdated(&self) -> bool {
        self.copy.read().is_outdated
    }

    async fn follow_list(self: Arc<Self>, agent: Agent, mut lists: Watch) {
        let mut rejected_since = None;
        let mut latest = lists.changed().await;
        loop {
            // A newer list replaces the one in progress, so that a slow agent never delays a denial.
            latest = tokio::select! {
                biased;
                never = self.apply(&agent, latest, &mut rejected_since) => match never {},
                newer = lists.changed() => newer,
            };
        }
    }

    /// Puts a list into force, or judges the failure to read it.
    async fn apply(
        &self,
        agent: &Agent,
        latest: Result<Arc<Reply>, Arc<Error>>,
        rejected_since: &mut Option<Instant>,
    ) -> Infallible {
        match latest.and_then(|reply| Ok(policy_in(&reply)?)) {
            Ok(policy) => self.update(|copy| copy.policy = policy),
            Err(error) => {
                self.failed(&error, rejected_since);
                pending::<!>().await
            }
        }
        // The default is a setting of the agent, which may have restarted.
        let mut retries = Retries::default();
        let default_allow = loop {
            match agent.send(&default_request(&self.service)).await.and_then(|reply| allows_by_default(&reply)) {
                Ok(default_allow) => break default_allow,
                Err(error) => {
                    self.failed(&error, rejected_since);
                    sleep(retries.failed(&error)).await;
                }
            }
        };
        *rejected_since = None;
        self.update(|copy| {
            copy.default_allow = default_allow;
            copy.is_outdated = false;
        });
        pending().await
    }

    /// An outage leaves the copy in force, as in a sidecar. Other errors do not pass, and would hide every later denial.
    fn failed(&self, error: &Error, rejected_since: &mut Option<Instant>) {
        let is_lasting = match error {
            Error::Permission { .. } => rejected_since.get_or_insert_with(Instant::now).elapsed() >= REJECTION_GRACE,
            Error::Response(_) | Error::MeshOff => true,
            _ => false,
        };
        if is_lasting && !self.is_outdated() {
            self.update(|copy| copy.is_outdated = true);
        }
    }

    async fn follow_entries(self: Arc<Self>, mut chains: Watch, mut meshes: Watch) {
        loop {
            tokio::select! {
                chain = chains.next(Chain::read) => self.update(|copy| copy.deciding_extension = chain.deciding_extension()),
                is_banned = meshes.next(bans_underscores) => self.update(|copy| copy.bans_underscores = is_banned),
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut LocalCopy)) {
        let mut copy = self.copy.write();
        let was_enforceable = copy.enforceable().is_ok();
        change(&mut copy);
        if was_enforceable {
            copy.warn(&self.service);
        }
        drop(copy);
        self.changes.send_replace(());
    }
}

impl LocalCopy {
    /// Returns the policy, or the reason for which every call is denied.
    fn enforceable(&self) -> Result<&Policy, &'static str> {
        match (self.is_outdated, &self.deciding_extension) {
            (true, _) => Err("the service cannot read its intentions: give it a valid token"),
            (_, Some(_)) => Err("the service has an Envoy extension that decides on calls, which needs a sidecar"),
            (false, None) => Ok(&self.policy),
        }
    }

    fn decide(&self, caller: &str, call: Option<&dyn CallHead>) -> Result<(), &'static str> {
        let policy = self.enforceable()?;
        if self.default_allow && policy.denies_by_name(caller) {
            return Err("an intention denies it");
        }
        policy.decide_in_mesh(caller, call, self.default_allow, self.bans_underscores)
    }

    fn warn(&self, service: &str) {
        if let Err(reason) = self.enforceable() {
            tracing::warn!(service, reason, extension = self.deciding_extension, "every call is denied");
        }
    }
}

impl Guard for Intentions {
    fn identify(&self, certificate: &[u8]) -> Option<String> {
        ServiceId::of(certificate).map(|id| id.name)
    }

    fn check(&self, caller: &str, call: Option<&dyn CallHead>) -> Result<(), Denied> {
        self.copy.read().decide(caller, call).map_err(|reason| {
            metrics::counter!(metric::MESH_NATIVE_DENIALS.name).increment(1);
            tracing::debug!(
                caller,
                service = self.service,
                path = call.map(CallHead::path).as_deref(),
                reason,
                "a call is denied"
            );
            Denied::new(format!("{caller} => {}: {reason}", self.service))
        })
    }

    fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

fn policy_in(reply: &Reply) -> Result<Policy, Error> {
    let by_service: BTreeMap<String, Option<Policy>> = reply.json()?;
    let only = by_service.into_values().next().ok_or_else(|| Error::Response("it has no list of intentions".into()))?;
    Ok(only.unwrap_or_default())
}

/// Reads from the list of `mesh` entries whether sidecars drop or reject headers with an underscore in their names.
fn bans_underscores(reply: &Reply) -> Result<bool, Error> {
    let entries: Option<Vec<Value>> = reply.json()?;
    Ok(entries.iter().flatten().any(|entry| {
        let action = entry["HTTP"]["Incoming"]["RequestNormalization"]["HeadersWithUnderscoresAction"].as_str();
        !matches!(action, None | Some("" | "ALLOW"))
    }))
}

/// Asks the agent for its decision on a caller without an intention. It also shows whether the token may act as `service`.
pub(crate) fn default_request(service: &str) -> Request {
    Request::new("agent/connect/authorize", "")
        .sending(Method::POST, &json!({"Target": service, "ClientCertURI": UNCOVERED_CALLER}))
        .by_owner("act as", service)
}

/// Reads the agent's configured default, which is `default_intention_policy` or else `acl.default_policy`.
fn allows_by_default(reply: &Reply) -> Result<bool, Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Decision {
        authorized: bool,
        reason: String,
    }
    let Decision { authorized, reason } = reply.json()?;
    Ok(match &*reason {
        "Default intention policy" => authorized,
        // Consul Enterprise has intentions for all namespaces, which hide the default.
        _ if reason.starts_with("Matched") => false,
        // Here Consul asks the token's authorizer, which allows everything under `down_policy = "allow"`. The header has the setting.
        _ => reply.acls_allow_by_default.unwrap_or(false),
    })
}
