//! The local copy of the intentions for one service, which watches keep current.
mod permission; // the calls that a layer 7 permission selects
pub(crate) mod policy; // decisions by a list of intentions
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use hyper::Method;
use parking_lot::RwLock;
use proconsul_rpc::{
    Denied,
    guard::{CallHead, Guard},
};
use proconsul_types::metric;
use serde::Deserialize;
use serde_json::json;
use tokio::{sync::watch, task::JoinSet, time::Instant};
use tracing::Instrument;

use self::policy::Policy;
use crate::{
    Agent, Error,
    agent::{Reply, Request, Session, Watch},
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

struct LocalCopy {
    policy: Policy,
    /// The copy cannot be kept current, although the agent responds.
    is_outdated: bool,
    default_allow: bool,
    required_callout: Option<String>,
}

impl Intentions {
    /// Reads the intentions for `service`. They are kept current until the returned tasks are dropped.
    pub(crate) async fn follow(agent: &Agent, service: &str) -> Result<(Arc<Self>, JoinSet<()>), Error> {
        // A stale read could bring back an intention that was removed.
        let request = Request::new("connect/intentions/match", "")
            .parameter("by", "destination")
            .parameter("name", service)
            .parameter("consistent", "")
            .by_owner("read the intentions of", service);
        let mut list = Watch::new(agent, request);
        let mut chain = Watch::new(agent, Chain::request(service));
        let copy = LocalCopy {
            policy: policy_in(&list.first().await?)?,
            is_outdated: false,
            default_allow: allows_by_default(agent, service).await?,
            required_callout: chain.first().await?.json::<Chain>()?.required_callout(),
        };
        copy.warn(service);
        let intentions =
            Arc::new(Self { service: service.to_owned(), copy: copy.into(), changes: watch::Sender::new(()) });
        let span = tracing::info_span!("intentions", service);
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&intentions).follow_list(agent.clone(), list).instrument(span.clone()));
        tasks.spawn(Arc::clone(&intentions).follow_extensions(chain).instrument(span));
        Ok((intentions, tasks))
    }

    async fn follow_list(self: Arc<Self>, agent: Agent, mut watch: Watch) {
        let mut rejected_since = None;
        loop {
            let Err(error) = self.refresh(&agent, &mut watch).await else {
                rejected_since = None;
                continue;
            };
            // An outage leaves the copy in force, as in a sidecar. These errors do not pass, and would hide every later denial.
            let is_lasting = match error {
                Error::Permission { .. } => {
                    rejected_since.get_or_insert_with(Instant::now).elapsed() >= REJECTION_GRACE
                }
                Error::Response(_) | Error::MeshOff => true,
                _ => false,
            };
            if is_lasting {
                self.update(|copy| copy.is_outdated = true);
            }
            watch.retry(&error);
        }
    }

    async fn refresh(&self, agent: &Agent, watch: &mut Watch) -> Result<(), Error> {
        let policy = policy_in(&watch.query().await?)?;
        self.update(|copy| copy.policy = policy);
        // The default is a setting of the agent, which may have restarted. It is read second, so that it never delays a new denial.
        let default_allow = allows_by_default(agent, &self.service).await?;
        self.update(|copy| {
            copy.default_allow = default_allow;
            copy.is_outdated = false;
        });
        Ok(())
    }

    async fn follow_extensions(self: Arc<Self>, mut watch: Watch) {
        loop {
            let chain: Chain = watch.next(Reply::json).await;
            self.update(|copy| copy.required_callout = chain.required_callout());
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
        match (self.is_outdated, &self.required_callout) {
            (true, _) => Err("the service cannot read its intentions: restart it with a valid token"),
            (_, Some(_)) => {
                Err("the service has a required Envoy extension that decides on calls, which needs a sidecar")
            }
            (false, None) => Ok(&self.policy),
        }
    }

    fn warn(&self, service: &str) {
        if let Err(reason) = self.enforceable() {
            tracing::warn!(service, reason, extension = self.required_callout, "every call is denied");
        }
    }
}

impl Guard for Intentions {
    fn identify(&self, certificate: &[u8]) -> Option<String> {
        ServiceId::of(certificate).map(|id| id.name)
    }

    fn check(&self, caller: &str, call: Option<&dyn CallHead>) -> Result<(), Denied> {
        let copy = self.copy.read();
        copy.enforceable().and_then(|policy| policy.decide(caller, call, copy.default_allow)).map_err(|reason| {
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

/// Asks the agent for its decision on a caller without an intention, which follows from `default_intention_policy` and the ACLs.
pub(crate) async fn allows_by_default(agent: &Agent, service: &str) -> Result<bool, Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Decision {
        authorized: bool,
        reason: String,
    }
    let request = Request::new("agent/connect/authorize", "")
        .sending(Method::POST, &json!({"Target": service, "ClientCertURI": UNCOVERED_CALLER}))
        .by_owner("act as", service);
    let Decision { authorized, reason } = Session::new(agent).send(&request).await?.json()?;
    // Consul Enterprise has intentions for all namespaces, which hide the default.
    Ok(authorized && !reason.starts_with("Matched"))
}
