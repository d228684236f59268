//! `auto_config.authorization`.
use super::*;

/// Every key of the block that has an effect.
pub(super) const AUTO_CONFIG_HCL: &str = r#"auto_config { authorization { enabled = false, static {
    claim_assertions = ["x"], jwt_supported_algs = ["ES256"], bound_audiences = ["a"], bound_issuer = "i"
    claim_mappings { sub = "node" }
    list_claim_mappings { groups = "in" }
    jwks_url = "u", jwks_ca_cert = "c", oidc_discovery_url = "v", oidc_discovery_ca_cert = "d", jwt_validation_pub_keys = ["k"]
    expiration_leeway = "1us", not_before_leeway = "2us", clock_skew_leeway = "-3us"
} } }"#;

#[test]
fn the_keys_become_the_config_of_an_auth_method() {
    let loaded = hcl(AUTO_CONFIG_HCL).unwrap();
    let expected = serde_json::json!({
        "JWTSupportedAlgs": ["ES256"], "BoundAudiences": ["a"], "BoundIssuer": "i",
        "ClaimMappings": [{ "sub": "node" }], "ListClaimMappings": [{ "groups": "in" }],
        "JWKSURL": "u", "JWKSCACert": "c", "OIDCDiscoveryURL": "v", "OIDCDiscoveryCACert": "d", "JWTValidationPubKeys": ["k"],
        "ExpirationLeeway": 1000, "NotBeforeLeeway": 2000, "ClockSkewLeeway": -3000,
    });
    assert_eq!(serde_json::to_value(&loaded.features.auto_config.jwt).unwrap(), expected);
    assert!(loaded.features.auto_config.claim_assertions == ["x"] && loaded.warnings.is_empty());
}

#[test]
fn everything_that_it_lacks_is_named() {
    let found = hcl(r#"
        primary_datacenter = "other"
        acl { enabled = true }
        auto_config { authorization { enabled = true, static { jwks_url = "unfetched", claim_assertions = ["value.a == ${host}"] } } }
    "#).unwrap_err().problems();
    for part in ["acl.enable_token_replication", "needs a certificate", "unknown variable accessed: host"] {
        assert!(found.iter().any(|problem| problem.text.contains(part)), "{part}: {found:?}");
    }
}
