//! Keys of an agent: the `acl` block.
use super::{
    Key, Keys,
    Kind::{self, Bool, Duration, Table, Tables, Text},
    key,
};
use crate::acl;

pub(super) static ACL: Keys = Keys(&[
    key("enabled", Bool).default("false").sets(acl::enabled, "enforce [ACLs](security/acl.md)"),
    key("enable_token_replication", Bool)
        .default("false")
        .sets(acl::token_replication, "in a secondary datacenter, replicate tokens too, and allow local tokens"),
    key("enable_token_usage", Bool).default("true").sets(
        |to, value| crate::fields::switch(to, value, |all| &mut all.features.acl.enable_token_usage),
        "on a server, count the [calls of each token](debug/incidents.md#who-uses-which-token). Only proconsul has this key",
    ),
    key("policy_ttl", Duration).default("30s").sets(
        |to, value| acl::ttl(to, value, |acl| &mut acl.policy_ttl),
        "time for which a client agent or a secondary datacenter caches a policy that it has fetched",
    ),
    key("role_ttl", Duration).default("0s").sets(
        |to, value| acl::ttl(to, value, |acl| &mut acl.role_ttl),
        "time for which a client agent or a secondary datacenter caches a role that it has fetched",
    ),
    key("token_ttl", Duration).default("30s").sets(
        |to, value| acl::ttl(to, value, |acl| &mut acl.token_ttl),
        "time for which a client agent or a secondary datacenter caches a token that it has fetched",
    ),
    key("down_policy", Text).default("extend-cache").sets(
        acl::down_policy,
        "permissions while no server can resolve a token: `allow`, `deny`, `extend-cache` or `async-cache`",
    ),
    key("default_policy", Text)
        .sets(acl::default_policy, "decision when no rule matches: `allow` or `deny`. Default: `allow` on a server, and on a client agent [the servers' policy](security/acl.md#the-default-policy-of-a-client-agent)"),
    key("dry_run", Bool)
        .default("false")
        .sets(acl::dry_run, "proconsul only: allow accesses that match no rule, but count and log them"),
    key("enable_key_list_policy", Bool)
        .default("false")
        .sets(acl::key_list_policy, "listing keys requires the `list` permission on the prefix"),
    key("tokens", Table(&TOKENS)),
    key("enable_token_persistence", Bool).default("false").sets(
        acl::token_persistence,
        "persist the tokens of `acl set-agent-token` in `data_dir`, where they override `acl.tokens`",
    ),
    key("msp_disable_bootstrap", Bool).enterprise(),
]);

static TOKENS: Keys = Keys(&[
    key("initial_management", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.initial_management),
        "secret of a management token that the leader of the primary datacenter creates",
    ),
    key("replication", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.replication),
        "token that a secondary datacenter uses for RPCs to the primary datacenter",
    ),
    key("agent_recovery", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.agent_recovery),
        "token that may read all nodes, and needs no record in the state store",
    ),
    key("default", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.default),
        "token for HTTP requests that carry none, and when `agent` or `dns` is not set",
    ),
    key("agent", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.agent),
        "token that the server uses to update its own node",
    ),
    key("config_file_service_registration", Text)
        .sets(acl::registration_token, "token for the services and checks in configuration files that have none"),
    key("dns", Text)
        .sets(|to, value| acl::token(to, value, |tokens| &mut tokens.dns), "token for DNS queries that carry no token"),
    key("managed_service_provider", Tables(&PROVIDER_TOKEN)).enterprise(),
    older("master", Text, "acl.tokens.initial_management"),
    older("agent_master", Text, "acl.tokens.agent_recovery"),
]);

static PROVIDER_TOKEN: Keys = Keys(&[key("accessor_id", Text), key("secret_id", Text)]);

/// Row of a deprecated key that does what `current` does.
pub(super) const fn older(name: &'static str, kind: Kind, current: &'static str) -> Key {
    key(name, kind).moved(current).sets(acl::older, "deprecated")
}
