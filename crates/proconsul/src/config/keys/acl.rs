//! Keys of an agent: the `acl` block.
use super::{
    Key, Keys,
    Kind::{self, Bool, Duration, Table, Tables, Text},
    key,
};
use crate::config::acl;

pub(super) static ACL: Keys = Keys(&[
    key("enabled", Bool).default("false").sets(acl::enabled, "rights are enforced, see [ACLs](acl.md)"),
    key("enable_token_replication", Bool)
        .default("false")
        .sets(acl::token_replication, "a secondary datacenter copies tokens too, and may have local ones"),
    key("policy_ttl", Duration).default("30s").sets(
        |to, value| acl::ttl(to, value, |acl| &mut acl.policy_ttl),
        "time for which a secondary datacenter caches a policy that it has not replicated",
    ),
    key("role_ttl", Duration).default("0s").sets(
        |to, value| acl::ttl(to, value, |acl| &mut acl.role_ttl),
        "time for which a secondary datacenter caches a role that it has not replicated",
    ),
    key("token_ttl", Duration).default("30s").sets(
        |to, value| acl::ttl(to, value, |acl| &mut acl.token_ttl),
        "time for which a secondary datacenter caches a token that it has not replicated",
    ),
    key("down_policy", Text).default("extend-cache").sets(
        acl::down_policy,
        "rights while the primary datacenter is down: `allow`, `deny`, `extend-cache` or `async-cache`",
    ),
    key("default_policy", Text)
        .default("allow")
        .sets(acl::default_policy, "answer to an access that no rule covers: `allow` or `deny`"),
    key("dry_run", Bool)
        .default("false")
        .sets(acl::dry_run, "accesses that no rule covers are allowed, counted and logged; Consul has no such key"),
    key("enable_key_list_policy", Bool)
        .default("false")
        .sets(acl::key_list_policy, "a list of keys needs `list` on its prefix"),
    key("tokens", Table(&TOKENS)),
    key("enable_token_persistence", Bool).default("false").sets(
        acl::token_persistence,
        "tokens of `acl set-agent-token` are stored in `data_dir`, and override `acl.tokens`",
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
        "token of a secondary datacenter's calls to the primary one",
    ),
    key("agent_recovery", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.agent_recovery),
        "token that may read all nodes, and needs no record in the store",
    ),
    key("default", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.default),
        "token in place of `agent` and `dns`, where those are not set",
    ),
    key("agent", Text).sets(
        |to, value| acl::token(to, value, |tokens| &mut tokens.agent),
        "token by which the server reports its own node",
    ),
    key("config_file_service_registration", Text),
    key("dns", Text)
        .sets(|to, value| acl::token(to, value, |tokens| &mut tokens.dns), "token of DNS queries that bring none"),
    key("managed_service_provider", Tables(&PROVIDER_TOKEN)).enterprise(),
    older("master", Text, "acl.tokens.initial_management"),
    older("agent_master", Text, "acl.tokens.agent_recovery"),
]);

static PROVIDER_TOKEN: Keys = Keys(&[key("accessor_id", Text), key("secret_id", Text)]);

/// Row of a deprecated key that does what `current` does.
pub(super) const fn older(name: &'static str, kind: Kind, current: &'static str) -> Key {
    key(name, kind).moved(current).sets(acl::older, "older name")
}
