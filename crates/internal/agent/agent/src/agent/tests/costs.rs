//! Small requests that could cause much work.

use super::*;

async fn register(agent: &Agent, definition: Value) -> Result<(), String> {
    agent.register_service(&parse(&definition), false).await.map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn an_oversized_registration_is_refused_before_it_is_expanded() {
    let (_, agent) = Fake::start(Behaviour::Succeed).await;
    let long = "w".repeat(160_000);
    // Making the first of these checks would fail with another error, because scripts are disabled.
    let checks = vec![json!({"ScriptArgs": ["true"], "Interval": "1h"}); 100];
    for definition in [
        json!({"Name": "web", "ID": long, "Checks": checks}),
        json!({"Name": long, "ID": "web", "Checks": checks}),
        json!({"Name": "web", "Token": long, "Checks": checks}),
        json!({"Name": "web", "ID": long, "Port": 1, "Connect": {"SidecarService": {"Checks": checks}}}),
    ] {
        let error = register(&agent, definition).await.unwrap_err();
        assert!(error.starts_with("The registration takes"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn new_tags_count_for_each_check_that_stays() {
    let (_, agent) = Fake::start(Behaviour::Succeed).await;
    register(&agent, json!({"Name": "web", "Checks": vec![json!({"TTL": "1h"}); 100]})).await.unwrap();
    register(&agent, json!({"Name": "web", "Tags": vec!["t"; 10]})).await.unwrap();
    register(&agent, json!({"Name": "web", "Tags": vec!["t"; 1000]})).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn among_ten_thousand_aliases_a_change_reaches_only_its_own() {
    let (_, agent) = Fake::start(Behaviour::Fail(CallError::NoLeader)).await;
    register(&agent, json!({"Name": "db", "Check": {"TTL": "1h"}})).await.unwrap();
    register(&agent, json!({"Name": "web", "Check": {"AliasService": "db"}})).await.unwrap();
    for id in 0..10 {
        let checks = vec![json!({"AliasService": "0", "Status": "passing"}); 1000];
        register(&agent, json!({"Name": id.to_string(), "Checks": checks})).await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(agent.0.state.lock().aliased_health(&"0".into()).checks.len(), 1);
    let others = agent.0.state.lock().alias_targets.subscribe(&"0".into());
    for status in [Status::Passing, Status::Warning, Status::Critical] {
        agent.update_ttl_check(&"service:db".into(), status, b"", &Token::default()).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        assert_eq!(agent.check(b"service:web").unwrap().status, status.as_str());
    }
    assert!(!others.has_changed().unwrap());
    agent.set_node_maintenance(Some(&GoStr::EMPTY), &Token::default()).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert!(agent.checks().iter().all(|check| check.status == "critical"));
}

#[tokio::test(start_paused = true)]
async fn aliases_of_one_node_share_a_query() {
    let (fake, agent) = Fake::start(Behaviour::Hang).await;
    register(&agent, json!({"Name": "web", "Checks": vec![json!({"AliasNode": "other"}); 100]})).await.unwrap();
    assert_eq!(fake.count_after(1.0, "Health.NodeChecks").await, 1);
}
