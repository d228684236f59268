//! `doctor cluster` on servers that differ, and on agents of newer versions.
use serde_json::json;

use super::servers::{Node, leader, until};
use crate::support::{Running, code, out};

#[test]
fn a_server_without_acls_among_servers_with_them_says_so_and_is_named() {
    let (mut guarded, mut open) = (Node::new(1), Node::new(0));
    guarded.config["acl"] = json!({"enabled": true});
    guarded.start();
    open.config["retry_join"] = json!([guarded.gossip()]);
    let running = Running::of(&mut open.command());
    assert!(running.logged("ACLs are NOT ENFORCED").contains("ERROR"));
    let named = format!("({}) runs without acl.enabled", running.address);
    let doctor =
        until("its name", || guarded.run("doctor cluster --no-leader-tasks"), |output| out(output).contains(&named));
    assert_eq!((code(&doctor), out(&doctor).matches("runs without acl.enabled").count()), (Some(1), 1));
}

#[test]
fn newer_agents_and_their_dual_stack_addressing_are_named() {
    let mut node = Node::new(1);
    node.start();
    leader(std::slice::from_ref(&node));
    let register = |name: &str, address: &str, version: &str| {
        let request = json!({"Node": name, "Address": address, "NodeMeta": {"consul-version": version}});
        node.says(&format!("rpc call Catalog.Register -d {request}"));
    };
    register("old", "2001:db8::1", "1.20.2");
    register("new", "192.0.2.1", "1.22.0");
    let said = node.says("doctor cluster");
    assert!(said.contains("Versions of servers: 1.21.4 (1); of agents: 1.20.2 (1), 1.22.0 (1)"), "{said}");
    assert!(said.contains("new (1.22.0)") && !said.contains("dual-stack"), "{said}");
    register("new", "2001:db8::2", "1.22.0");
    let doctor = node.run("doctor cluster");
    assert!(code(&doctor) == Some(1) && out(&doctor).contains("dual-stack"), "{doctor:?}");
}

#[test]
fn both_doctors_name_a_jwt_provider_without_a_ca() {
    let mut node = super::migrate::with_http(Node::new(1));
    node.start();
    leader(std::slice::from_ref(&node));
    let with_ca = json!({"TLSCertificates": {"TrustedCA": {"Filename": "ca.pem"}}});
    for (name, scheme, cluster) in
        [("public", "https", json!({})), ("private", "https", with_ca), ("plain", "http", json!({}))]
    {
        let keys = json!({"Remote": {"URI": format!("{scheme}://sso.example/keys"), "JWKSCluster": cluster}});
        let request = json!({"Entry": {"Kind": "jwt-provider", "Name": name, "JSONWebKeySet": keys}});
        node.says(&format!("rpc call ConfigEntry.Apply -d {request}"));
    }
    for said in [node.says("doctor cluster"), out(&super::migrate::with_files(&node, &["doctor", "migrate"]))] {
        assert!(said.contains("\"public\" has no CA") && said.matches("has no CA").count() == 1, "{said}");
    }
}
