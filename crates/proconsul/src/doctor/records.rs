//! Stored records that proconsul treats more strictly than Consul does. `doctor cluster` and `doctor migrate` report them.
use proconsul_acl::Policy;
use proconsul_entries::key_servers::needs_system_roots;
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{acl::AclPolicy, config_entry::ConfigEntry};

use super::finding::{Cause, Finding, warning};

/// Returns a finding for each such policy and each such JWT provider.
pub(super) fn diagnose(tables: &Tables) -> Vec<Finding> {
    let (_, policies) = tables.records::<AclPolicy>(&mut WatchSet::off());
    let (_, entries) = tables.records::<ConfigEntry>(&mut WatchSet::off());
    let of_policies = policies.iter().filter_map(|policy| of_policy(policy));
    of_policies.chain(entries.iter().filter_map(|entry| of_entry(entry))).collect()
}

fn of_policy(policy: &AclPolicy) -> Option<Finding> {
    let error = Policy::parse(&policy.rules).err()?;
    let what = format!("the stored policy {:?} would be refused today: {error}", policy.name.to_str_lossy());
    let change = "correct its rules. Until then, proconsul enforces a denial in capitals, and ignores a misplaced one";
    Some(warning(Cause::RefusedPolicy, what, change))
}

fn of_entry(entry: &ConfigEntry) -> Option<Finding> {
    let lacks_ca = matches!(entry, ConfigEntry::JwtProvider(provider) if needs_system_roots(provider));
    lacks_ca.then(|| without_ca(&entry.name().to_str_lossy()))
}

/// Returns the finding about a JWT provider with an `https` server and no CA.
pub(super) fn without_ca(provider: &str) -> Finding {
    let what = format!(
        "the JWT provider {provider:?} has no CA, so sidecars verify its server against the system's roots of the node that \
         configures them"
    );
    let change = "if a private CA has issued the server's certificate, set JWKSCluster.TLSCertificates.TrustedCA";
    warning(Cause::JwtWithoutCa, what, change)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_policy_is_named_only_if_it_would_be_refused() {
        let finding =
            |rules: &str| of_policy(&AclPolicy { name: "old".into(), rules: rules.into(), ..AclPolicy::default() });
        assert_eq!(finding(r#"service "a" { policy = "write" intention = "read" }"#), None);
        for rules in [r#"operator = "Deny""#, r#"namespace "a" { acl = "deny" }"#] {
            assert!(finding(rules).is_some_and(|it| it.what.starts_with("the stored policy \"old\"")), "{rules}");
        }
    }
}
