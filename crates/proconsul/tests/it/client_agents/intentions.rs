//! The decision of a client agent on a caller that no intention covers.
use super::*;

/// Asks whether `caller`, which is `NAMESPACE/dc/dc1/svc/NAME`, may connect to `db`.
fn authorize(agent: &Node, caller: &str) -> Result<bool, String> {
    let request = json!({"Target": "db", "ClientCertURI": format!("spiffe://any.consul/ns/{caller}")});
    let decision = agent.send("POST", "agent/connect/authorize", &request.to_string())?;
    Ok(serde_json::from_str::<Value>(&decision).unwrap()["Authorized"] == true)
}

const WEB: &str = "default/dc/dc1/svc/web";

/// Starts a client agent with these keys, and waits until it has reached `server`.
fn agent_of(folder: &Folder, server: &Node, mut config: Value) -> Node {
    config["retry_join"] = json!([server.address("serf_lan")]);
    let agent = folder.client(&config);
    agent.await_text("catalog/nodes", "server");
    agent
}

#[test]
fn an_agent_without_a_default_follows_the_servers() {
    let denying = json!({"acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}}});
    let folder = Folder::new();
    let server = folder.server("server", &denying);
    for (config, expected) in [
        (json!({"acl": {"enabled": true}}), false),
        (json!({}), false),
        (json!({"acl": {"default_policy": "deny"}}), false),
        (json!({"acl": {"enabled": true, "default_policy": "allow"}}), false),
        (json!({"default_intention_policy": "allow"}), true),
    ] {
        assert_eq!(authorize(&agent_of(&folder, &server, config.clone()), WEB), Ok(expected), "{config}");
    }
}

#[test]
fn an_agent_denies_if_its_own_policy_or_the_servers_default_for_intentions_denies() {
    for (of_acls, of_intentions) in [("allow", "deny"), ("deny", "allow")] {
        let acl = json!({"enabled": true, "default_policy": of_acls, "tokens": {"initial_management": "root"}});
        let folder = Folder::new();
        let server = folder.server("server", &json!({"acl": acl, "default_intention_policy": of_intentions}));
        for (own, expected) in [(of_acls, false), ("", of_intentions == "allow")] {
            let agent = agent_of(&folder, &server, json!({"acl": {"enabled": true, "default_policy": own}}));
            assert_eq!(authorize(&agent, WEB), Ok(expected), "{of_acls} {of_intentions} {own}");
        }
    }
}

#[test]
fn an_intention_for_all_services_does_not_hide_the_servers_default() {
    for (default, action) in [("deny", "allow"), ("allow", "deny")] {
        let folder = Folder::new();
        let server = folder.server("server", &json!({"default_intention_policy": default}));
        let agent = agent_of(&folder, &server, json!({}));
        let intention = json!({"Action": action}).to_string();
        agent.send("PUT", "connect/intentions/exact?source=*&destination=*", &intention).unwrap();
        assert_eq!(authorize(&agent, WEB), Ok(action == "allow"));
        assert_eq!(authorize(&agent, "uncovered/dc/dc1/svc/web"), Ok(default == "allow"));
    }
}

#[test]
fn the_default_is_unknown_before_the_first_server_and_changes_with_the_servers() {
    let folder = Folder::new();
    let agent = folder.client(&json!({}));
    authorize(&agent, WEB).unwrap_err();
    for default in ["allow", "deny"] {
        let config = json!({"default_intention_policy": default, "retry_join": [agent.address("serf_lan")]});
        let server = folder.server(default, &config);
        until("the decision", || match authorize(&agent, WEB) {
            Ok(is_allowed) if is_allowed == (default == "allow") => Ok(()),
            other => Err(format!("{other:?}")),
        });
        drop(server);
        assert_eq!(authorize(&agent, WEB), Ok(default == "allow"), "the default outlasts its server");
    }
}
