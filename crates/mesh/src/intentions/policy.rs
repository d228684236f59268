//! Decides whether a service's intentions, which are Consul's rules for which service may call which, allow an incoming call.
//!
//! Consul's servers select the intentions and sort them by precedence. [`Source`] and [`Effect`] apply the same rules as the agent's
//! `connect/authorize` endpoint. The agent leaves layer 7 permissions (rules on HTTP paths, methods and headers) to Envoy, so these are the
//! only rules that this crate implements itself.
use proconsul_rpc::guard::CallHead;
use proconsul_types::internal::intention::{Effect, Source};
use serde::Deserialize;

use super::{
    path::{Reading, is_normal},
    permission::{Call, JwtRequirement, Match, Permission},
};
use crate::{DEFAULT_TENANT, agent::or_default};

/// The intentions (authorization rules) for calls to one service, in order of precedence. This type is public only so that a fuzz target
/// can use it.
#[derive(Default, Deserialize)]
pub struct Policy(Vec<Intention>);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Intention {
    source_peer: String,
    source_partition: String,
    source_sameness_group: String,
    #[serde(rename = "SourceNS")]
    source_namespace: String,
    source_name: String,
    action: String,
    #[serde(deserialize_with = "or_default")]
    permissions: Vec<Permission>,
    #[serde(rename = "JWT", deserialize_with = "or_default")]
    jwt: JwtRequirement,
}

const NEEDS_TOKEN: &str = "the intention asks for a JWT, which only a sidecar verifies";

impl Policy {
    /// Decides whether the service `caller` may make `call`. If `call` is `None`, it decides on a whole connection. The error is the reason
    /// for the denial.
    pub fn decide(&self, caller: &str, call: Option<&dyn CallHead>, default_allow: bool) -> Result<(), &'static str> {
        self.decide_in_mesh(caller, call, default_allow, false)
    }

    /// Returns true if the first intention that has exactly `caller` as its source denies it, even if an intention with the wildcard source
    /// `*` has higher precedence.
    ///
    /// For example, `* => billing` has precedence over `shop => *`. But if the default policy is `allow`, a sidecar proxy is configured
    /// only with the denials, so a denial in `shop => *` still blocks `shop`.
    pub(super) fn denies_by_name(&self, caller: &str) -> bool {
        let named = self.0.iter().find(|intention| intention.source_name == caller && intention.covers(caller));
        named.is_some_and(|intention| intention.action != "allow" && intention.permissions.is_empty())
    }

    /// Like [`decide`](Self::decide). If `bans_underscores` is true, sidecars drop or reject headers with an underscore in their names, so
    /// conditions on such headers cannot be evaluated.
    pub(super) fn decide_in_mesh(
        &self,
        caller: &str,
        call: Option<&dyn CallHead>,
        default_allow: bool,
        bans_underscores: bool,
    ) -> Result<(), &'static str> {
        let by_default = |reason| if default_allow { Ok(()) } else { Err(reason) };
        let Some(intention) = self.0.iter().find(|intention| intention.covers(caller)) else {
            return by_default("no intention allows it: add one with `proconsul intention create`");
        };
        if !intention.source_sameness_group.is_empty() {
            return Err("the intention has a sameness group, which only a sidecar evaluates");
        }
        let call = match Effect::of(intention.action == "allow", intention.permissions.len(), intention.jwt.is_set()) {
            Effect::Allow => return Ok(()),
            Effect::Deny => return Err("an intention denies it"),
            Effect::NeedsToken => return Err(NEEDS_TOKEN),
            Effect::ByPermissions => call.ok_or("the intention has permissions, and this protocol has no paths")?,
        };
        let sent = call.path();
        let has_escapes = sent.contains('%') || intention.permissions.iter().any(Permission::has_escapes);
        let readings = if has_escapes { &Reading::ALL[..] } else { &[Reading::AsSent] };
        readings.iter().try_for_each(|&reading| {
            let path = reading.of(sent.as_bytes());
            if !is_normal(&path) {
                return Err("the path is not in its normal form");
            }
            let decision =
                intention.decide_by_permissions(&Call { head: call, reading, path: &path, bans_underscores });
            decision.unwrap_or_else(|| by_default("no permission of the intention allows this call"))
        })
    }
}

impl Intention {
    /// Returns the decision of the first permission that matches the call or cannot be evaluated for it. Returns `None` if no permission
    /// matches.
    fn decide_by_permissions(&self, call: &Call<'_>) -> Option<Result<(), &'static str>> {
        self.permissions.iter().find_map(|permission| match permission.selects(call) {
            Match::No => None,
            _ if !permission.allows() => Some(Err("a permission of the intention denies this call")),
            _ if permission.jwt.is_set() => Some(Err(NEEDS_TOKEN)),
            Match::Unknown => Some(Err("a permission of the intention cannot be evaluated for this call")),
            Match::Yes => Some(Ok(())),
        })
    }

    fn covers(&self, caller: &str) -> bool {
        let source = Source {
            peer: self.source_peer.as_bytes(),
            namespace: self.source_namespace.as_bytes(),
            name: self.source_name.as_bytes(),
        };
        source.covers(DEFAULT_TENANT, caller) && matches!(&*self.source_partition, "" | DEFAULT_TENANT)
    }
}
