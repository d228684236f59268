//! `doctor migrate` contacts Vault with the settings in Consul's Raft data.
use serde_json::json;

use super::servers::Vault;
use crate::cluster::{
    migrate::{doctor, with_files},
    servers::{Node, until},
};

#[test]
#[ignore = "needs Vault"]
fn the_doctor_says_no_unless_vault_accepts_the_stored_settings() {
    let vault = Vault::start();
    let mut node = Node::new(1);
    node.config["connect"] = json!({"ca_provider": "vault", "ca_config": vault.config("root", "inter", json!({}))});
    node.start();
    until("a root", || node.says("rpc call ConnectCA.Roots"), |roots| roots.contains("BEGIN CERTIFICATE"));
    node.kill();
    node.config["connect"] = json!({});
    assert!(with_files(&node, &["migrate", "to-consul"]).status.success());
    let (exit, report) = doctor(&node, &[]);
    assert!(exit == Some(0) && report["parts"]["vault"].is_string(), "{report}");

    // Consul signs under a root on this curve, and proconsul cannot.
    vault.try_call("DELETE", "root/root", &json!({})).unwrap();
    vault.put("root/root/generate/internal", json!({"common_name": "small", "key_type": "ec", "key_bits": 224}));
    let (exit, report) = doctor(&node, &[]);
    assert!(exit == Some(1) && report["findings"].to_string().contains("unsupported key"), "{report}");

    vault.put("sys/seal", json!({}));
    let (exit, report) = doctor(&node, &[]);
    assert!(exit == Some(1) && report["findings"].to_string().contains("sealed"), "{report}");
}
