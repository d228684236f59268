//! Decides whether an intention allows a connection, for applications that speak the mesh's mTLS themselves.
use std::time::Duration;

use proconsul_backend::{Backend, CallError, Origin};
use proconsul_ca::{Identity, SpiffeId};
use proconsul_entries::guards::needs_token;
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration, Token,
    intention::{
        Intention, IntentionAction, IntentionMatchEntry, IntentionMatchType, IntentionQueryCheck, IntentionQueryMatch,
        IntentionQueryRequest, IntentionSourceType,
    },
    methods::intention::{Check, Match},
    query::QueryOptions,
};
use proconsul_types::internal::{
    GoQuoted,
    intention::{Effect, Source},
};

use crate::{
    Agent,
    host::{Access, AclFacts},
};

/// The only namespace and partition of the community edition.
const DEFAULT: &str = "default";

/// Time for which a client agent reuses the servers' default before it asks again. No blocking query reports a change of it.
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(1);

/// Outcome of an authorization.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Decision {
    /// True if the connection is allowed.
    pub authorized: bool,
    /// The intention or the default that has decided, in Consul's words.
    pub reason: String,
}

/// Reason why there is no decision. `Display` gives Consul's error text.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuthorizeError {
    /// The target or the client's URI is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The token cannot be resolved.
    #[error("Could not resolve token to authorizer: {0}")]
    Token(CallError),
    /// The token lacks `service:write` on the target.
    #[error("{0}")]
    Denied(GoStr),
    /// The intentions cannot be read.
    #[error("failed getting intention match: {0}")]
    Intentions(CallError),
    /// No intention matches, the agent sets no default, and no server has told its default yet.
    #[error("failed getting the servers' default intention policy: {0}")]
    Default(CallError),
}

/// Returns the request of `Intention.Check` whose reply is the servers' default, on Consul's servers too.
///
/// It names no destination, so it needs no permission. No intention covers it, not even `* => *`: a server accepts the name of the only
/// namespace in any letter case, but an intention matches only its lower case.
pub fn default_check(datacenter: GoStr) -> IntentionQueryRequest {
    let check = IntentionQueryCheck {
        source_name: "no-such-service".into(),
        source_type: IntentionSourceType::Consul,
        destination_ns: DEFAULT.to_uppercase().into(),
        ..Default::default()
    };
    IntentionQueryRequest { datacenter, check: Some(check), ..Default::default() }
}

impl Agent {
    /// Decides whether the service with the SPIFFE ID `client_uri` may connect to the service `target`. The caller has verified the
    /// client's certificate; the trust domain and the datacenter of the ID are not looked at.
    ///
    /// # Errors
    /// See [`AuthorizeError`].
    pub async fn authorize(
        &self,
        origin: Origin,
        token: Token,
        target: GoStr,
        client_uri: &GoStr,
    ) -> Result<Decision, AuthorizeError> {
        let invalid = |text: &str| AuthorizeError::Invalid(text.into());
        if target.is_empty() {
            return Err(invalid("Target service must be specified"));
        }
        let client = client_uri.to_str().and_then(|uri| SpiffeId::parse(uri).ok());
        let client = client.ok_or_else(|| invalid("ClientCertURI not a valid Connect identifier"))?;
        let Identity::Service { namespace, name, .. } = &client.identity else {
            return Err(invalid("ClientCertURI not a valid Service identifier"));
        };
        let rights = self.host().rights(&token).await.map_err(AuthorizeError::Token)?;
        rights.demand(Access::ServiceWrite(&target)).map_err(|fault| AuthorizeError::Denied(fault.text))?;
        if !client.partition.eq_ignore_ascii_case(DEFAULT) {
            return Err(invalid(&format!(
                "Mismatched partitions: {} != \"default\"",
                GoQuoted(&client.partition.to_lowercase())
            )));
        }

        let entry = IntentionMatchEntry { namespace: DEFAULT.into(), partition: DEFAULT.into(), name: target };
        // As with Consul's cache, connections are still authorized while there is no leader, or on a client agent no server.
        let cached = QueryOptions { token, allow_stale: true, use_cache: true, ..Default::default() };
        let request = IntentionQueryRequest {
            datacenter: self.host().node().datacenter.clone(),
            matching: Some(IntentionQueryMatch {
                match_type: IntentionMatchType::Destination,
                entries: Some(vec![entry]),
                with_sameness_groups: false,
            }),
            query_options: cached.clone(),
            ..Default::default()
        };
        let reply = self.backend().call::<Match>(origin, request).await.map_err(AuthorizeError::Intentions)?;
        // The intentions are in order of precedence.
        let mut intentions = reply.matches.iter().flatten().flatten().flatten().map(|intention| &*intention.0);
        let matched = intentions.find(|intention| has_source(intention, namespace, name));
        let mut acl = self.host().acl();
        // While ACLs are off, an agent's own `default_policy = "deny"` denies nothing here, so it must not hide the servers' default.
        let is_ineffective = !acl.enabled && !acl.default_allow && acl.default_intention_allow.is_none();
        let asks_servers = acl.follows_servers || (is_ineffective && !self.host().node().is_server);
        if matched.is_none() && asks_servers {
            let is_allowed = self.servers_allow_by_default(origin, cached).await.map_err(AuthorizeError::Default)?;
            // Where the servers overrule the agent's ACL settings, the reason must name the default intention policy. With the other
            // reason, `proconsul-mesh` would go by the agent's `acl.default_policy`.
            if !is_allowed || (acl.enabled && !acl.default_allow) {
                acl.default_intention_allow = Some(is_allowed);
            }
        }
        Ok(decide(matched, acl))
    }

    /// Asks the servers for their default, through the agent's cache. While no server responds, the last reply holds.
    async fn servers_allow_by_default(&self, origin: Origin, cached: QueryOptions) -> Result<bool, CallError> {
        let query_options =
            QueryOptions { max_age: DEFAULT_MAX_AGE.into(), stale_if_error: GoDuration(i64::MAX), ..cached };
        let request = IntentionQueryRequest { query_options, ..default_check(self.host().node().datacenter.clone()) };
        Ok(self.backend().call::<Check>(origin, request).await?.allowed)
    }
}

fn has_source(intention: &Intention, namespace: &str, name: &str) -> bool {
    Source { peer: &intention.source_peer, namespace: &intention.source_ns, name: &intention.source_name }
        .covers(namespace, name)
}

fn decide(matched: Option<&Intention>, acl: AclFacts) -> Decision {
    let Some(intention) = matched else {
        return match acl.default_intention_allow {
            Some(authorized) => Decision { authorized, reason: "Default intention policy".into() },
            None => Decision {
                authorized: !acl.enabled || acl.default_allow,
                reason: "Default behavior configured by ACLs".into(),
            },
        };
    };
    let permissions = intention.permissions.as_ref().map_or(0, Vec::len);
    let effect = Effect::of(intention.action == IntentionAction::Allow, permissions, needs_token(intention));
    // Permissions and tokens apply to single HTTP requests, so they cannot allow a whole connection.
    let authorized = effect == Effect::Allow;
    let (layer, detail) = match effect {
        Effect::Allow | Effect::Deny => (4, format!("Action: {}", intention.action.to_string().to_uppercase())),
        Effect::NeedsToken if permissions == 0 => (7, "JWT required".to_owned()),
        Effect::NeedsToken | Effect::ByPermissions => (7, format!("Permissions: {permissions}")),
    };
    let Intention { source_ns, source_name, destination_ns, destination_name, precedence, .. } = intention;
    let prefix = |partition: &GoStr| if partition.is_empty() { String::new() } else { format!("{partition}/") };
    let source = format!("{}{source_ns}/{source_name}", prefix(&intention.source_partition));
    let destination = format!("{}{destination_ns}/{destination_name}", prefix(&intention.destination_partition));
    let id = if intention.id.is_empty() { String::new() } else { format!("ID: {}, ", intention.id) };
    let reason =
        format!("Matched L{layer} intention: {source} => {destination} ({id}Precedence: {precedence}, {detail})");
    Decision { authorized, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_an_intention_the_default_intention_policy_precedes_the_acl_policy() {
        let cases = [
            ((false, false, None), true),
            ((true, false, None), false),
            ((true, true, None), true),
            ((true, false, Some(true)), true),
            ((false, true, Some(false)), false),
        ];
        for ((enabled, default_allow, default_intention_allow), expected) in cases {
            let mut acl = AclFacts::new(enabled, default_allow);
            acl.default_intention_allow = default_intention_allow;
            assert_eq!(decide(None, acl).authorized, expected, "{acl:?}");
        }
    }

    #[test]
    fn an_intention_for_a_peer_does_not_match_a_local_service() {
        let local = Intention { source_ns: DEFAULT.into(), source_name: "*".into(), ..Default::default() };
        assert!(has_source(&local, DEFAULT, "web"));
        assert!(!has_source(&Intention { source_peer: "east".into(), ..local }, DEFAULT, "web"));
    }
}
