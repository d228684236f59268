//! The age of saved statuses. Time passes by moving the saved times into the past.

use std::{fs, net::TcpListener};

use tempfile::TempDir;

use super::{disk::start, *};
use crate::storage::TtlState;

const ID: &str = "service:db";

async fn with_check(check: &Value) -> (TempDir, Agent) {
    let data_dir = TempDir::new().unwrap();
    let agent = start(&data_dir).await;
    agent.register_service(&parse(&json!({"Name": "db", "Check": check})), false).await.unwrap();
    (data_dir, agent)
}

fn status(agent: &Agent) -> String {
    agent.check(ID.as_bytes()).unwrap().status.to_string()
}

async fn restart_after(seconds: u64, agent: Agent, data_dir: &TempDir) -> Agent {
    agent.stop().await;
    let path = data_dir.path().join("check-statuses.json");
    let mut saved: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let age = |time: &mut Value| *time = (time.as_u64().unwrap() - seconds).into();
    age(&mut saved["SavedAt"]);
    saved["ResultAt"].as_object_mut().into_iter().flat_map(|times| times.values_mut()).for_each(age);
    fs::write(path, saved.to_string()).unwrap();
    start(data_dir).await
}

#[tokio::test]
async fn restarts_do_not_keep_a_hung_service_passing() {
    for initial in ["critical", "passing"] {
        let service = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", service.local_addr().unwrap());
        let (data_dir, mut agent) =
            with_check(&json!({"HTTP": url, "Interval": "1s", "Timeout": "1h", "Status": initial})).await;
        if initial == "critical" {
            let service = service.try_clone().unwrap();
            std::thread::spawn(move || respond_once(&service));
            let mut changes = agent.changes();
            while status(&agent) != "passing" {
                changes.changed().await.unwrap();
            }
        }
        // `check_state_max_age` is 300 s.
        for (expected, delays_sync) in [("passing", false), ("critical", true), ("critical", false)] {
            agent = restart_after(200, agent, &data_dir).await;
            assert_eq!(status(&agent), expected, "{initial}");
            assert_eq!(!agent.0.awaited_checks.borrow().is_empty(), delays_sync, "{initial}");
        }
        agent.stop().await;
    }
}

fn respond_once(service: &TcpListener) {
    use std::io::{BufRead, BufReader, Write};
    let (mut connection, _) = service.accept().unwrap();
    let _end_of_head = BufReader::new(&connection).lines().map_while(Result::ok).find(String::is_empty);
    connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").unwrap();
}

#[tokio::test]
async fn a_restart_does_not_give_an_expired_ttl_check_its_initial_status() {
    let (data_dir, agent) = with_check(&json!({"TTL": "1h", "Status": "passing"})).await;
    let expired = TtlState { check_id: ID.into(), status: "passing".into(), output: GoStr::EMPTY, expires: 1 };
    assert!(
        agent.0.storage.as_ref().unwrap().save_ttl_state(&expired, true).wait(Duration::from_secs(60)).await.is_ok()
    );
    agent.stop().await;
    assert_eq!(status(&start(&data_dir).await), "critical");
}

#[tokio::test]
async fn restarts_do_not_renew_the_initial_status_of_a_ttl_check_that_was_never_updated() {
    // An expiry is saved in whole seconds, so this TTL has expired by the next start.
    let (data_dir, agent) = with_check(&json!({"TTL": "999ms", "Status": "passing"})).await;
    agent.stop().await;
    start(&data_dir).await.stop().await;
    assert_eq!(status(&start(&data_dir).await), "critical");
}
