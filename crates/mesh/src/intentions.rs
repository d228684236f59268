//! Authorizes the incoming calls of one service against a local copy of its intentions, which are Consul's rules for which service may call
//! which. Watches of the agent keep the copy current.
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

/// How long the agent may reject this service's ACL token before the service denies all incoming calls. The delay allows for a Consul
/// server that has just started and does not know the token yet.
const REJECTION_GRACE: Duration = Duration::from_secs(2);

/// The SPIFFE ID of a made-up caller that no intention matches, not even `*`, because its namespace does not exist. Asking the agent about
/// this caller reveals the default policy.
const UNCOVERED_CALLER: &str = "spiffe://any.consul/ns/no-such-namespace/dc/any/svc/no-such-service";

/// Authorizes the incoming calls of a server in the mesh, using a local copy of the service's intentions (Consul's authorization rules).
pub(crate) struct Intentions {
    service: String,
    copy: RwLock<LocalCopy>,
    changes: watch::Sender<()>,
}

#[derive(Default)]
struct LocalCopy {
    policy: Policy,
    /// True if the intentions cannot be refreshed although the agent responds, usually because it rejects the ACL token. All calls are then
    /// denied.
    is_outdated: bool,
    default_allow: bool,
    /// The name of a configured Envoy extension that could deny callers. This crate cannot run it, so all calls are denied while it is set.
    deciding_extension: Option<String>,
    bans_underscores: bool,
}

impl Intentions {
    /// Reads the intentions for `service`. They are kept current until the returned tasks are dropped.
    pub(crate) async fn follow(agent: &Agent, service: &str) -> Result<(Arc<Self>, JoinSet<()>), Error> {
        // Use consistent reads, because a stale read could bring back a deleted intention. Only the initial read may be stale, so that the
        // service can start while there is no leader, as a sidecar can.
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

    /// Returns the reason why the server currently denies all calls, or `None` if it enforces its intentions normally.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        self.copy.read().enforceable().err()
    }

    /// Returns true while the local copy of the intentions cannot be refreshed although the agent responds, usually because the agent
    /// rejects the ACL token.
    pub(crate) fn is_outdated(&self) -> bool {
        self.copy.read().is_outdated
    }

    async fn follow_list(self: Arc<Self>, agent: Agent, mut lists: Watch) {
        let mut rejected_since = None;
        let mut latest = lists.changed().await;
        loop {
            // `apply` installs the new intentions first, then queries the agent, and stays pending until a newer list cancels it. So a slow
            // query cannot delay the enforcement of a newer intention that denies a caller.
            latest = tokio::select! {
                biased;
                never = self.apply(&agent, latest, &mut rejected_since) => match never {},
                newer = lists.changed() => newer,
            };
        }
    }

    /// Starts to enforce a new list of intentions and rereads the agent's default policy, or records the failure to read the list. It never
    /// returns: the caller cancels it when the next result arrives.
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
        // Read the default policy again, because it is part of the agent's configuration, and the agent may have restarted.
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

    /// Handles a failure to read the intentions or the default policy.
    ///
    /// During an outage, the last known intentions stay in force, as in a sidecar proxy. A persistently rejected token, a malformed
    /// response or a disabled mesh will not fix itself, and would hide all later changes. These mark the copy as outdated, so that all
    /// calls are denied.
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
    /// Returns the intentions to enforce, or the reason why all calls must be denied instead.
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

/// Returns true if the `mesh` config entry in `reply` tells sidecar proxies to drop or reject headers that have an underscore in their
/// names.
fn bans_underscores(reply: &Reply) -> Result<bool, Error> {
    let entries: Option<Vec<Value>> = reply.json()?;
    Ok(entries.iter().flatten().any(|entry| {
        let action = entry["HTTP"]["Incoming"]["RequestNormalization"]["HeadersWithUnderscoresAction"].as_str();
        !matches!(action, None | Some("" | "ALLOW"))
    }))
}

/// Builds a request that asks the agent to authorize a caller that no intention matches, which reveals the default policy. It also tests
/// whether the ACL token may act as `service`.
pub(crate) fn default_request(service: &str) -> Request {
    Request::new("agent/connect/authorize", "")
        .sending(Method::POST, &json!({"Target": service, "ClientCertURI": UNCOVERED_CALLER}))
        .by_owner("act as", service)
}

/// Returns true if the agent allows callers that no intention matches. That is set by `default_intention_policy`, or else by
/// `acl.default_policy`.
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
        // In Consul Enterprise, an intention for all namespaces can match even the made-up caller. The default is then unknown, so assume
        // "deny".
        _ if reason.starts_with("Matched") => false,
        // For any other reason, ignore the agent's verdict. Consul takes it from the token's ACL authorizer, which allows everything during
        // an outage under `down_policy = "allow"`. Use the configured default from a response header instead.
        _ => reply.acls_allow_by_default.unwrap_or(false),
    })
}
