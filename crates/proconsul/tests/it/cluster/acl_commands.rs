//! `proconsul acl`.
use std::{fs, process::Output};

use serde_json::{Value, json};

use super::servers::{Node, leader};
use crate::support::{code, err, out};

const SECRET: &str = "11111111-2222-3333-4444-555555555555";

/// Cluster of one with the management token [`SECRET`].
struct Managed(Node);

impl Managed {
    fn start() -> Self {
        let mut node = Node::new(1);
        node.config["acl"] = json!({"enabled": true, "default_policy": "deny"});
        node.start();
        leader(std::slice::from_ref(&node));
        let managed = Self(node);
        let token = managed.says(&format!("bootstrap {}", managed.file("token", &format!("{SECRET}\n"))));
        assert!(token.contains(&format!("\nSecretID:         {SECRET}\n")), "{token}");
        managed
    }

    /// Writes a file into the data directory, and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.0.data().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    fn run(&self, line: &str) -> Output {
        self.0.run(&format!("acl {line} -token-file {}", self.0.data().join("token").display()))
    }

    fn says(&self, line: &str) -> String {
        let output = self.run(line);
        assert_eq!(code(&output), Some(0), "{line}: {}", err(&output));
        out(&output)
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.says(&format!("{line} -format=json"))).unwrap()
    }

    fn field(&self, line: &str, key: &str) -> String {
        self.json(line)[key].as_str().unwrap().to_owned()
    }
}

#[test]
fn a_bootstrap_is_repeated_once_for_each_reset_file() {
    let acl = Managed::start();
    let index = acl.json("token read -self")["CreateIndex"].take();
    let refusal = || err(&acl.run("bootstrap"));
    acl.file("acl-bootstrap-reset", "none");
    assert!(refusal().contains(&format!("no longer allowed (reset index: {index})")));
    acl.file("acl-bootstrap-reset", "99999");
    assert!(refusal().contains("Invalid bootstrap reset index (specified 99999,"));
    acl.file("acl-bootstrap-reset", &format!("{index}\n"));
    assert_ne!(acl.field("bootstrap", "SecretID"), SECRET);
    assert!(refusal().contains("no longer allowed"));
}

#[test]
fn policies_roles_and_tokens_are_managed() {
    let acl = Managed::start();
    let policy = acl.field(&format!("policy create -name p -rules @{}", acl.file("rules", "mesh = \"read\"")), "ID");
    assert_eq!(
        acl.says("policy update -name p -description d -valid-datacenter a -valid-datacenter b"),
        format!(
            "ID:           {policy}\nName:         p\nDescription:  d\nDatacenters:  a, b\nRules:\nmesh = \"read\"\n"
        )
    );
    let role = acl.field(&format!("role create -name r -policy-id {}", &policy[..13]), "ID");
    acl.says(&format!("role update -id {role} -service-identity web:a,b"));
    assert_eq!(
        acl.says("role list"),
        format!(
            "r:\n   ID:           {role}\n   Description:  \n   Policies:\n      {policy} - p\n   \
             Service Identities:\n      web (Datacenters: a, b)\n\n"
        )
    );
    let token = acl.field("token create -role-name r -node-identity n:dc1 -local=true -expires-ttl 1h", "AccessorID");
    let expanded = acl.says(&format!("token read -expanded -id {token}"));
    assert!(expanded.contains("\t\t\t\t\tmesh = \"read\"\n") && expanded.contains("\t\t\tnode \"n\" {"), "{expanded}");
    let updated = acl.run(&format!("token update -id {token} -append-templated-policy builtin/dns"));
    assert!(err(&updated).contains("has lost its node identities"), "{}", err(&updated));
    let clone = acl.json(&format!("token clone -accessor-id {token}"));
    assert_eq!(clone["TemplatedPolicies"], json!([{"TemplateName": "builtin/dns"}]));
    assert_eq!(clone["Roles"], json!([{"ID": role, "Name": "r"}]));
    for (noun, id) in [("Token", token), ("Role", role), ("Policy", policy)] {
        let line = format!("{} delete -id {id}", noun.to_lowercase());
        assert_eq!(acl.says(&line), format!("{noun} \"{id}\" deleted successfully\n"));
    }
    for (line, exit, words) in [
        ("policy read -name p", 1, "Policy not found"),
        ("policy read -id 0000", 1, "not unique"),
        ("token delete -id=", 1, "is empty"),
        ("templated-policy preview -name builtin/node", 1, "--var name:web"),
        ("token create", 2, "--policy-name"),
        ("token create -node-identity n", 2, "node-1:dc1"),
        ("token create -policy-name p", 3, "No such ACL policy"),
    ] {
        let output = acl.run(line);
        assert!(code(&output) == Some(exit) && err(&output).contains(words), "{line}: {output:?}");
    }
}

#[test]
fn auth_methods_and_binding_rules_are_managed() {
    let acl = Managed::start();
    let config = json!({"JWTValidationPubKeys": [rcgen::KeyPair::generate().unwrap().public_key_pem()]});
    acl.says(&format!("auth-method create -name m -type jwt -config @{}", acl.file("config", &config.to_string())));
    let method = acl.json("auth-method update -name m -max-token-ttl 5m");
    assert_eq!((&method["Config"], &method["MaxTokenTTL"]), (&config, &json!("5m0s")));
    let line = "binding-rule create -method m -bind-type templated-policy -bind-name builtin/node -bind-vars name=n";
    let rule = acl.field(line, "ID");
    assert_eq!(acl.json(&format!("binding-rule update -id {rule} -description d"))["BindVars"], json!({"Name": "n"}));
    assert_eq!(acl.says("auth-method list"), "m:\n   Type:         jwt\n   Description:  \n\n");
    acl.says("auth-method delete -name m");
    assert_eq!((acl.says("binding-rule list"), acl.json("binding-rule list")), (String::new(), json!([])));
}
