//! The node, its ACL settings, its tokens and its certificates.
use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_tls::internal::TlsExt as _;
use rustls::client::ResolvesClientCert;

/// The node, as it registers itself in the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeIdentity {
    /// `node_name`.
    pub name: GoStr,
    /// `node_id`, a UUID in lower case.
    pub id: GoStr,
    /// `datacenter`.
    pub datacenter: GoStr,
    /// `primary_datacenter`, never empty.
    pub primary_datacenter: GoStr,
    /// Advertised address in this datacenter.
    pub address: IpAddr,
    /// Advertised address for other datacenters.
    pub wan_address: IpAddr,
    /// All addresses by their tags: `lan`, `wan`, their `_ipv4` and `_ipv6` forms, and `tagged_addresses`.
    pub tagged_addresses: BTreeMap<GoStr, GoStr>,
    /// `node_meta`, with `consul-network-segment` and `consul-version`.
    pub meta: BTreeMap<GoStr, GoStr>,
    /// The node is a server.
    pub is_server: bool,
}

impl NodeIdentity {
    /// Creates the identity of a server in a primary datacenter, with one address and without metadata.
    pub fn new(name: GoStr, id: GoStr, datacenter: GoStr, address: IpAddr) -> Self {
        Self {
            name,
            id,
            primary_datacenter: datacenter.clone(),
            datacenter,
            address,
            wan_address: address,
            tagged_addresses: BTreeMap::new(),
            meta: BTreeMap::new(),
            is_server: true,
        }
    }
}

/// ACL settings that clients can observe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AclFacts {
    /// `acl.enabled`.
    pub enabled: bool,
    /// `acl.default_policy` is `allow`. The value is the configured one even when ACLs are off. It changes on a client agent
    /// that follows its servers' policy.
    pub default_allow: bool,
    /// `default_intention_policy` is `allow`; `None`: it is not set, and the ACL policy decides.
    pub default_intention_allow: Option<bool>,
    /// The node is a client agent without a `default_intention_policy` or an own policy of `deny`, so callers without an intention get the servers' default.
    pub follows_servers: bool,
}

impl AclFacts {
    /// Creates the settings.
    pub fn new(enabled: bool, default_allow: bool) -> Self {
        Self { enabled, default_allow, default_intention_allow: None, follows_servers: false }
    }
}

/// One of the agent's own tokens: a key of `acl.tokens`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenKind {
    /// Token of requests that bring none.
    Default,
    /// Token with which the agent registers its node.
    Agent,
    /// Token that may use the agent's own endpoints while no server is reachable.
    AgentRecovery,
    /// Token of a secondary datacenter's calls to the primary datacenter.
    Replication,
    /// Token of DNS queries.
    Dns,
    /// Token of the services and checks in configuration files that have none of their own.
    ConfigFileServiceRegistration,
}

impl TokenKind {
    /// Returns the key in `acl.tokens`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Agent => "agent",
            Self::AgentRecovery => "agent_recovery",
            Self::Replication => "replication",
            Self::Dns => "dns",
            Self::ConfigFileServiceRegistration => "config_file_service_registration",
        }
    }
}

/// The agent's certificates (`tls.internal_rpc`), which checks use with `enable_agent_tls_for_checks`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AgentTls {
    /// Trusted CA certificates in PEM; empty: the operating system's CAs.
    pub ca_pems: Vec<String>,
    /// Client certificate, for `ClientConfig::client_auth_cert_resolver`; `None`: the agent has none.
    pub certificate: Option<Arc<dyn ResolvesClientCert>>,
}

impl AgentTls {
    /// Returns the certificates of a node's server port, as its checks use them.
    pub fn of(tls: &proconsul_tls::Tls, dc: &str) -> Self {
        use proconsul_tls::Outgoing;

        // Every configuration for a dial has the node's certificate. Only the second exists without `verify_outgoing`.
        let dials = [Outgoing::TypeByte { dc }, Outgoing::Alpn { name: "h2", dc, node: "any" }];
        let dial = dials.into_iter().find_map(|to| tls.outgoing(to).ok().flatten());
        let certificate = dial.map(|dial| Arc::clone(&dial.config.client_auth_cert_resolver));
        Self { ca_pems: tls.manual_ca_pems(), certificate: certificate.filter(|it| it.has_certs()) }
    }
}
