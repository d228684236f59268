//! The `acl` block of the configuration.
use std::time::Duration;

use proconsul_layers::CallerRates;
use proconsul_structs::Token;

use super::ServersDefault;

/// Default of the times for which tokens and policies of the primary datacenter are cached.
const TTL_DEFAULT: Duration = Duration::from_secs(30);

/// Settings of ACLs. Fields are named after Consul's keys.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AclSettings {
    /// Permissions are enforced.
    pub enabled: bool,
    /// `default_policy` is `allow`.
    pub default_allow: bool,
    /// Takes the place of `default_allow` on a client agent that sets no `default_policy`.
    pub servers_default: Option<ServersDefault>,
    /// Accesses that no rule covers are allowed, counted and logged, whatever `default_allow` says.
    pub dry_run: bool,
    /// Permissions of a token that the primary datacenter cannot be asked for.
    pub down_policy: DownPolicy,
    /// Time for which a token of the primary datacenter is cached.
    pub token_ttl: Duration,
    /// Time for which a policy of the primary datacenter is cached.
    pub policy_ttl: Duration,
    /// Time for which a role of the primary datacenter is cached.
    pub role_ttl: Duration,
    /// A secondary datacenter copies tokens too, and may have local ones.
    pub enable_token_replication: bool,
    /// Listing keys needs `list` on their prefix.
    pub enable_key_list_policy: bool,
    /// Tokens that are set while the server runs are stored in `data_dir`, and override `tokens`.
    pub enable_token_persistence: bool,
    /// A server counts the calls of each token.
    pub enable_token_usage: bool,
    /// `limits.token_limits` at the start: the rates of each token on a server, with overrides by accessor ID.
    pub token_limits: CallerRates,
    /// Tokens at the start. [`Resolver::tokens`](super::Resolver::tokens) has the current ones.
    pub tokens: AclTokens,
}

impl Default for AclSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            default_allow: true,
            servers_default: None,
            dry_run: false,
            down_policy: DownPolicy::ExtendCache,
            token_ttl: TTL_DEFAULT,
            policy_ttl: TTL_DEFAULT,
            role_ttl: Duration::ZERO,
            enable_token_replication: false,
            enable_key_list_policy: false,
            enable_token_persistence: false,
            enable_token_usage: true,
            token_limits: CallerRates::default(),
            tokens: AclTokens::default(),
        }
    }
}

/// `acl.down_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownPolicy {
    /// Everything is allowed, but for the management of ACLs.
    Allow,
    /// Nothing is allowed.
    Deny,
    /// A cached token keeps its permissions; any other gets the default policy.
    ExtendCache,
    /// As `ExtendCache`, and no call waits for the renewal of a cached token.
    AsyncCache,
}

/// `acl.tokens`. An empty token is none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AclTokens {
    /// Secret of a management token that the leader of the primary datacenter creates.
    pub initial_management: Token,
    /// Token of a secondary datacenter's calls to the primary one.
    pub replication: Token,
    /// Token that may read all nodes and change this agent, without a record in the store.
    pub agent_recovery: Token,
    /// Token in place of `agent` and `dns`, where those are empty.
    pub default: Token,
    /// Token by which the server reports its own node.
    pub agent: Token,
    /// Token of DNS queries that bring none.
    pub dns: Token,
}

impl AclTokens {
    /// Token by which the server reports its own node.
    pub fn for_agent(&self) -> &Token {
        if self.agent.is_anonymous() { &self.default } else { &self.agent }
    }

    /// Token of DNS queries that bring none.
    pub fn for_dns(&self) -> &Token {
        if self.dns.is_anonymous() { &self.default } else { &self.dns }
    }
}
