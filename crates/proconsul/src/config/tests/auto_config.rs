//! `auto_config.authorization`.
use super::*;

#[test]
fn the_keys_become_the_config_of_an_auth_method() {
    let keys = r#"jwks_url = "unfetched", claim_mappings { sub = "node" }, bound_audiences = ["a"], clock_skew_leeway = "-1s""#;
    let loaded = hcl(&format!("auto_config {{ authorization {{ static {{ {keys} }} }} }}")).unwrap();
    let expected = serde_json::json!({
        "JWKSURL": "unfetched", "ClaimMappings": [{ "sub": "node" }], "BoundAudiences": ["a"], "ClockSkewLeeway": -1_000_000_000,
    });
    assert_eq!(serde_json::to_value(&loaded.features.auto_config.jwt).unwrap(), expected);
    assert!(loaded.warnings.is_empty());
}

#[test]
fn everything_that_it_lacks_is_named() {
    let found = problems(hcl(r#"
        primary_datacenter = "other"
        acl { enabled = true }
        auto_config { authorization { enabled = true, static { jwks_url = "unfetched", claim_assertions = ["value.a == ${host}"] } } }
    "#));
    for part in ["acl.enable_token_replication", "needs a certificate", "unknown variable accessed: host"] {
        assert!(found.iter().any(|problem| problem.contains(part)), "{part}: {found:?}");
    }
}
