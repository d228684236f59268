//! A client agent with ACLs and without `acl.default_policy`.
use super::*;

/// Returns true if a caller without a token may register a service. The response's header must name the same default.
fn obeys_anybody(agent: &Node) -> bool {
    let address = agent.address("http").parse().unwrap();
    let response = http::request(address, "PUT", "/v1/agent/service/register", &[], br#"{"Name": "db"}"#).unwrap();
    assert!([200, 403].contains(&response.status), "{}", response.text());
    let policy = if response.status == 200 { "allow" } else { "deny" };
    assert_eq!(response.header("x-consul-default-acl-policy"), Some(policy));
    response.status == 200
}

fn servers_keys(policy: &str) -> Value {
    json!({"acl": {"enabled": true, "default_policy": policy, "tokens": {"initial_management": "root"}}})
}

#[test]
fn it_denies_until_a_server_has_answered_and_keeps_the_last_answer_over_a_restart() {
    let (folder, own) = (Folder::new(), json!({"acl": {"enabled": true}}));
    let file = folder.0.path().join("data/acl-default-policy");
    let mut agent = folder.client(&own);
    assert!(!obeys_anybody(&agent));
    for policy in ["allow", "deny"] {
        let mut keys = servers_keys(policy);
        keys["retry_join"] = json!([agent.address("serf_lan")]);
        let server = folder.server(policy, &keys);
        // No request makes the agent ask.
        until("the file", || match fs::read_to_string(&file) {
            Ok(saved) if saved.trim() == policy => Ok(()),
            other => Err(format!("{other:?}")),
        });
        assert_eq!(obeys_anybody(&agent), policy == "allow");
        drop((server, agent));
        agent = folder.client(&own);
        assert_eq!(obeys_anybody(&agent), policy == "allow", "the default outlasts its server and a restart");
    }
    drop(agent);
    fs::write(&file, "permit").unwrap();
    assert!(!obeys_anybody(&folder.client(&own)));
}

#[test]
fn an_own_default_policy_holds_and_doctor_migrate_reports_the_defaults_that_would_deny_more() {
    let folder = Folder::new();
    let server = folder.server("server", &servers_keys("deny"));
    for (own, intentions, expected) in [
        ("", "", &["acl.default_policy", "default_intention_policy"][..]),
        ("allow", "", &["default_intention_policy"]),
        ("allow", "allow", &[]),
        ("deny", "", &[]),
    ] {
        let agent = folder.client(&json!({
            "acl": {"enabled": true, "default_policy": own}, "default_intention_policy": intentions,
            "retry_join": [server.address("serf_lan")],
        }));
        agent.await_text("catalog/nodes", "server");
        assert_eq!(obeys_anybody(&agent), own == "allow");
        let mut doctor = folder.command(&["doctor", "migrate", "--json", "-data-dir=data", "-config-file=client.json"]);
        let output = doctor.args(["-bind=127.0.0.1", "-token=root", "-http-addr", agent.address("http")]).output();
        let report: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        let findings =
            Vec::from_iter(report["findings"].as_array().unwrap().iter().filter(|it| it["cause"] == "denies-more"));
        assert_eq!(findings.len(), expected.len(), "{report}");
        for (finding, key) in findings.iter().zip(expected) {
            assert!(finding.to_string().contains(&format!("sets no {key}")), "{report}");
        }
    }
}
