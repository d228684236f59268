//! Resolves ACL tokens on a client agent. It reuses the resolver with which a secondary datacenter fetches tokens from the primary
//! datacenter.
use std::sync::Arc;

use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply, ErrorKind, SharedBackend};
use proconsul_router::Persistence;
use proconsul_services::{
    Authorizers, Rights,
    acl::{DownPolicy, Identity, Resolver},
};
use proconsul_structs::Token;
use proconsul_trace::Span;
use proconsul_types::WireText;

use crate::remote::{
    RemoteSettings,
    servers::{CallFailure, Request, Servers},
    upstream::Upstream,
};

/// Revision of a token that is neither cached nor resolved by a server.
const UNRESOLVED_REVISION: u64 = u64::MAX - 1;

/// The agent's view of tokens.
pub(crate) struct Tokens {
    pub(crate) resolver: Arc<Resolver>,
    is_enabled: bool,
    down_policy: DownPolicy,
}

/// Whether the cache may serve a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It may. The number changes with the token's policies, and replies that were filtered by other policies are outdated. `None`:
    /// the policies are not known now, and `acl.down_policy` is `allow`.
    Valid(Option<u64>),
    /// The token does not exist.
    Revoked,
    /// The lookup of the token was rejected, or no server resolves it and `acl.down_policy` is `deny`.
    Denied,
}

impl Tokens {
    pub(crate) fn new(settings: &RemoteSettings, servers: &Arc<Servers>) -> Self {
        let extends_cache = matches!(settings.acl.down_policy, DownPolicy::ExtendCache | DownPolicy::AsyncCache);
        let lookups = SharedBackend::new(Lookups { servers: Arc::clone(servers), extends_cache });
        Self::with_resolver(settings, Resolver::of_client(&settings.acl, &settings.node, &settings.datacenter, lookups))
    }

    pub(crate) fn with_resolver(settings: &RemoteSettings, resolver: Arc<Resolver>) -> Self {
        Self { resolver, is_enabled: settings.acl.enabled, down_policy: settings.acl.down_policy }
    }

    pub(crate) async fn rights(&self, token: &Token) -> Result<Rights, CallError> {
        if !self.is_enabled {
            return Ok(Rights::default());
        }
        let resolved = match self.resolver.resolve_locally(Some(token)).transpose() {
            Some(resolved) => resolved,
            None => Span::child("fetch token").instrument(self.resolver.fetch(Some(token))).await,
        };
        resolved.map_err(|fault| CallError::Failed(fault.text))
    }

    /// Returns true if a token links a policy that does not apply in this datacenter. Such a policy could apply for a moment between two
    /// lookups, without a trace in the token's revision.
    pub(crate) async fn has_unseen_policy(&self, token: &Token) -> bool {
        let has_one = |it: Identity| Identity::policy_ids(&it.token, &it.roles).len() > it.policies.len();
        self.is_enabled && self.resolver.identity(Some(token)).await.is_ok_and(has_one)
    }

    pub(crate) async fn standing(&self, token: &Token) -> Standing {
        match self.rights(token).await {
            Ok(rights) if rights.accessor().is_none_or(|id| id != Resolver::DOWN_ACCESSOR) => {
                Standing::Valid(rights.revision())
            }
            Ok(_) if self.down_policy == DownPolicy::Allow => Standing::Valid(None),
            // The token is not cached, perhaps because it was deleted. It gets only the replies that were read in this state.
            Ok(_) if self.down_policy != DownPolicy::Deny => Standing::Valid(Some(UNRESOLVED_REVISION)),
            Err(error) if error.kind() == ErrorKind::UnknownToken => Standing::Revoked,
            _ => Standing::Denied,
        }
    }
}

/// The resolver's calls. They do not wait for a server to return, because the down policy has a result at once.
struct Lookups {
    servers: Arc<Servers>,
    /// The down policy keeps cached tokens. The other policies change what a valid token may do, so every lookup is tried first.
    extends_cache: bool,
}

impl EncodedBackend for Lookups {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        Box::pin(async move {
            if self.extends_cache && self.servers.outage_since().is_some() {
                return Err(CallFailure::transient(WireText::NO_SERVERS).into());
            }
            let (method, persistence) = (call.method, Persistence::EachServerOnce);
            let request = Request { method, body: &call.body, waits: false, persistence, deadline: None };
            Ok(self.servers.call(request).await?)
        })
    }
}
