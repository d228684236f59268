//! The `acl` block and its older names.
use proconsul_services::acl::DownPolicy;

use super::*;

/// Every key of the block that is in effect.
pub(super) const ACL_HCL: &str = r#"acl {
  enabled = true, default_policy = "deny", down_policy = "async-cache", dry_run = false
  token_ttl = "5s", policy_ttl = "6s", role_ttl = "7s", enable_key_list_policy = true, enable_token_replication = true
  enable_token_persistence = true
  tokens { initial_management = "m", default = "d", agent = "", dns = "n", replication = "r", agent_recovery = "a" }
}"#;

#[test]
fn the_block_takes_effect_without_a_warning() {
    let loaded = hcl(ACL_HCL).unwrap();
    let acl = &loaded.features.acl;
    assert!(acl.enabled && !acl.default_allow && acl.enable_key_list_policy && loaded.warnings.is_empty());
    assert!(acl.enable_token_persistence);
    assert!(acl.down_policy == DownPolicy::AsyncCache && acl.enable_token_replication && !acl.dry_run);
    assert_eq!([acl.token_ttl, acl.policy_ttl, acl.role_ttl], [5, 6, 7].map(Duration::from_secs));
    let tokens = [
        &acl.tokens.initial_management,
        acl.tokens.for_agent(),
        acl.tokens.for_dns(),
        &acl.tokens.replication,
        &acl.tokens.agent_recovery,
    ];
    assert_eq!(tokens.map(|token| token.reveal().to_string()), ["m", "d", "n", "r", "a"]);
}

#[test]
fn an_older_name_counts_unless_its_file_has_the_current_one() {
    let older = r#"acl_datacenter = "east", acl_default_policy = "allow", acl_master_token = "s3cret", acl_replication_token = "r""#;
    let current = r#"acl { enabled = false, default_policy = "deny", enable_token_replication = false }"#;
    for text in [format!("{older}\n{current}"), format!("{current}\n{older}")] {
        let loaded = hcl(&text).unwrap();
        let acl = &loaded.features.acl;
        assert!(acl.enabled && acl.enable_token_replication && !acl.default_allow, "{text}");
        assert!(loaded.features.primary_datacenter == "east" && acl.tokens.initial_management.reveal() == "s3cret");
        assert!(loaded.warnings.iter().all(|warning| !warning.to_string().contains("s3cret")));
    }
}

#[test]
fn a_misspelt_policy_opens_nothing_and_a_dry_run_is_loud() {
    assert!(problems(hcl(r#"acl { default_policy = "Deny" }"#))[0].contains("use allow or deny"));
    assert!(problems(hcl(r#"acl_down_policy = "cache""#))[0].contains("extend-cache"));
    assert_eq!(warned(&hcl("acl { dry_run = true }").unwrap()), [(1, "acl.dry_run", true)]);
}
