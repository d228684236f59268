//! ACL records of Consul's snapshot.
use std::fs;

use proconsul_server::{
    Server, Setup,
    internal::{read_snapshot, restoring},
};
use proconsul_state::{
    WatchSet,
    acl::{policy_hash, role_hash, token_hash},
};
use proconsul_structs::{
    Token,
    acl::{AclPolicy, AclRole, AclToken},
};
use serde_json::Value;

use super::{call, compare, file, rich};
use crate::support::config;

#[tokio::test]
async fn acl_records_are_listed_as_consul_did() {
    let theirs: Value = serde_json::from_slice(&fs::read(file("rich.json")).unwrap()).unwrap();
    let mut setup = Setup::default();
    (setup.features.acl.enabled, setup.features.acl.tokens.initial_management) = (true, Token::new("root"));
    let setup = restoring(setup, read_snapshot(&rich()[..]).unwrap().1);
    let server = Server::start_with_setup(config(), setup).await.unwrap();
    for (path, method, field) in [
        ("/v1/acl/auth-methods", "ACL.AuthMethodList", "AuthMethods"),
        ("/v1/acl/binding-rules", "ACL.BindingRuleList", "BindingRules"),
        ("/v1/acl/policies", "ACL.PolicyList", "Policies"),
        ("/v1/acl/roles", "ACL.RoleList", "Roles"),
    ] {
        let ours = call(&server, method, r#"{"Token": "root"}"#).await;
        assert_eq!(compare(&ours[field], &theirs[path]), Ok(()), "{path}");
    }
}

#[test]
fn hashes_are_those_that_consul_stored() {
    let ((_, at), off) = (read_snapshot(&rich()[..]).unwrap(), &mut WatchSet::off());
    let tokens = at.records::<AclToken>(off).1.into_iter().map(|it| (token_hash(&it), it.hash.clone()));
    let policies = at.records::<AclPolicy>(off).1.into_iter().map(|it| (policy_hash(&it), it.hash.clone()));
    let roles = at.records::<AclRole>(off).1.into_iter().map(|it| (role_hash(&it), it.hash.clone()));
    let (ours, theirs): (Vec<_>, Vec<_>) =
        tokens.chain(policies).chain(roles).map(|(ours, theirs)| (Some(ours), theirs)).unzip();
    assert_eq!((ours.len(), ours), (8, theirs));
}
