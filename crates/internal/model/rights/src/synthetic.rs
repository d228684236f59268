//! Policies that stand for identities and templated policies.
use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_state::acl::policy_hash;
use proconsul_structs::{List, acl::AclPolicy};

/// End of the id of a synthetic policy, behind its rules in hexadecimal: FNV-1a (128 bits) of no bytes.
const SYNTHETIC_ID_END: &str = "6c62272e07bb014262b821756295c58d";

/// Policy that stands for a templated policy or an identity in the expanded form of a token.
pub fn synthetic_policy(template: &Template, name: &GoStr, datacenters: List<GoStr>) -> AclPolicy {
    let rules = laid_out(template, template.text(&name.to_str_lossy()));
    let digits = rules.bytes().flat_map(|byte| [byte >> 4, byte & 15]).filter_map(|it| char::from_digit(it.into(), 16));
    let id = digits.collect::<String>() + SYNTHETIC_ID_END;
    let policy = AclPolicy {
        name: format!("synthetic-policy-{id}").into(),
        id: id.into(),
        description: format!("synthetic policy generated from templated policy: {}", template.name).into(),
        rules: rules.into(),
        datacenters,
        ..AclPolicy::default()
    };
    AclPolicy { hash: Some(policy_hash(&policy)), ..policy }
}

/// Gives rules the white space that they have in Consul, on which the id and the hash depend.
fn laid_out(template: &Template, rules: String) -> String {
    match template.name {
        "builtin/api-gateway" => rules.trim_start().to_owned(),
        "builtin/nomad-client" => rules.trim_start().replace('\t', "  "),
        "builtin/nomad-server" => rules.replace('\t', "  "),
        _ => rules,
    }
}
