//! ACLs of the TCP listener: the permission that each request needs, and the parts of a response that a token may see.
//!
//! The permissions are those that Consul's HTTP API requires for the same facts. Source: Consul 1.21.4, `agent/agent_endpoint.go`.
use std::sync::Arc;

use hyper::{
    HeaderMap,
    header::{AUTHORIZATION, HeaderName},
};

use crate::{
    guard::TOKEN,
    request::Endpoint,
    view::{AgentView, GossipRequest, KeyringOperation, MemberView, ProxiesView},
};

static CONSUL_TOKEN: HeaderName = HeaderName::from_static("x-consul-token");

/// An ACL permission that a request may need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Permission<'a> {
    /// `agent:read` on this server's node: metrics, connections and calls.
    AgentRead,
    /// `agent:write` on this server's node: join, leave, close a connection, set the server's own tokens.
    AgentWrite,
    /// `node:read` on a node: its membership and its coordinate.
    NodeRead(&'a str),
    /// `operator:read`: Raft's state, and the servers that calls are forwarded to.
    OperatorRead,
    /// `operator:write`: force a member to leave.
    OperatorWrite,
    /// `keyring:read`: list the gossip keys.
    KeyringRead,
    /// `keyring:write`: change the gossip keys.
    KeyringWrite,
    /// `event:write` on an event's name.
    EventWrite(&'a str),
    /// `service:read` on a service: the xDS streams of its proxies.
    ServiceRead(&'a str),
    /// `acl:write`: the configuration of a proxy, which has everything that the proxy's own token may read.
    AclWrite,
    /// `acl:read`: the calls of each token.
    AclRead,
}

/// Permissions of one ACL token, as [`Source::authorizer`](crate::Source::authorizer) resolves them.
pub trait Authorizer: Send + Sync {
    /// Returns whether the token has a permission.
    fn allows(&self, permission: Permission<'_>) -> bool;

    /// Returns the error text for a permission that the token lacks.
    fn denial(&self, permission: Permission<'_>) -> String;

    /// Returns whether this is the anonymous token, which never changes anything over TCP.
    fn is_anonymous(&self) -> bool;
}

/// The client of one request.
#[derive(Clone, Default)]
pub(crate) struct Caller(
    /// `None`: no ACLs apply, because the server has none or the client is the server's owner.
    pub(crate) Option<Arc<dyn Authorizer>>,
);

impl Caller {
    pub(crate) fn allows(&self, permission: Permission<'_>) -> bool {
        self.0.as_ref().is_none_or(|authorizer| authorizer.allows(permission))
    }

    /// Requires all of some permissions.
    ///
    /// # Errors
    /// The text for the first permission that the caller lacks.
    pub(crate) fn require<'a>(&self, permissions: impl IntoIterator<Item = Permission<'a>>) -> Result<(), String> {
        let Some(authorizer) = &self.0 else { return Ok(()) };
        let missing = permissions.into_iter().find(|permission| !authorizer.allows(*permission));
        missing.map_or(Ok(()), |permission| Err(authorizer.denial(permission)))
    }

    /// Removes the members that the caller may not read. The explanations of a member's state quote this server's probes, which name
    /// other members, so they need the permission for this server's log.
    pub(crate) fn filter(&self, mut members: Vec<MemberView>) -> Vec<MemberView> {
        members.retain(|member| self.allows(Permission::NodeRead(&member.name)));
        if !members.is_empty() && !self.allows(Permission::AgentRead) {
            members.iter_mut().for_each(|member| member.why.clear());
        }
        members
    }

    /// Removes the services that the caller may not read.
    pub(crate) fn filter_agent(&self, mut agent: AgentView) -> AgentView {
        agent.services.retain(|service| self.allows(Permission::ServiceRead(&service.name)));
        agent
    }

    /// Removes the streams of services that the caller may not read.
    pub(crate) fn filter_proxies(&self, mut proxies: ProxiesView) -> ProxiesView {
        for list in [&mut proxies.open, &mut proxies.closed] {
            list.retain(|proxy| self.allows(Permission::ServiceRead(&proxy.service)));
        }
        proxies
    }
}

/// Returns the ACL token of a request, from `X-Consul-Token`, `Authorization: Bearer` or the admin token's header, so that a
/// client need not know which kind of token it was given. It is empty if there is none.
pub(crate) fn acl_token(headers: &HeaderMap) -> String {
    let value = |name: &HeaderName| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()).trim().to_owned());
    let bearer = value(&AUTHORIZATION).and_then(|value| {
        let (scheme, token) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
    });
    [value(&CONSUL_TOKEN), bearer, value(&TOKEN)]
        .into_iter()
        .flatten()
        .find(|token| !token.is_empty())
        .unwrap_or_default()
}

impl Endpoint {
    /// Returns whether every client may use the endpoint. The page is static: its data comes from other endpoints.
    pub(crate) const fn is_public(self) -> bool {
        matches!(self, Self::Page | Self::Healthz)
    }

    /// The permission that every request to the endpoint needs.
    pub(crate) const fn permission(self) -> Option<Permission<'static>> {
        match self {
            Self::Metrics
            | Self::Events
            | Self::Conns
            | Self::Streams
            | Self::Resets
            | Self::Slow
            | Self::Closed
            | Self::Routes
            | Self::Methods
            | Self::Server
            | Self::Agent
            | Self::Proxies
            | Self::Snapshot => Some(Permission::AgentRead),
            Self::Servers | Self::Raft => Some(Permission::OperatorRead),
            Self::AgentToken | Self::Kill(_) => Some(Permission::AgentWrite),
            Self::Tokens => Some(Permission::AclRead),
            Self::Proxy(_) => Some(Permission::AclWrite),
            // Members are filtered one by one, and the permissions of a gossip request depend on its body.
            Self::Page | Self::Healthz | Self::Members { .. } | Self::Gossip => None,
        }
    }
}

/// Returns the permissions that a gossip request needs on the server `node`.
pub(crate) fn gossip_permissions<'a>(request: &'a GossipRequest, node: &'a str) -> Vec<Permission<'a>> {
    match request {
        GossipRequest::Join { .. } | GossipRequest::Leave => vec![Permission::AgentWrite],
        GossipRequest::ForceLeave { .. } => vec![Permission::OperatorWrite],
        GossipRequest::Keyring { operation: KeyringOperation::List, .. } => vec![Permission::KeyringRead],
        GossipRequest::Keyring { .. } => vec![Permission::KeyringWrite],
        GossipRequest::Event { name, .. } => vec![Permission::EventWrite(name)],
        // Every token may read the servers' WAN coordinates, by `Coordinate.ListDatacenters`.
        GossipRequest::Rtt { wan: true, .. } => Vec::new(),
        GossipRequest::Rtt { wan: false, from, to } => {
            vec![Permission::NodeRead(from), Permission::NodeRead(if to.is_empty() { node } else { to })]
        }
    }
}
