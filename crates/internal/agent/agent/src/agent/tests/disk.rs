//! A disk that fails or hangs. A directory in the place of a file makes writes fail, and a FIFO makes them hang.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use futures_util::FutureExt;
use tempfile::TempDir;

use super::*;
use crate::{LoadError, NODE_MAINTENANCE_ID, RegistrationError};

type Outcome = Result<(), RegistrationError>;

pub(super) async fn start(data_dir: &TempDir) -> Agent {
    try_start(settings(data_dir)).await.unwrap()
}

async fn try_start(settings: Settings) -> Result<Agent, LoadError> {
    Agent::start(settings, SharedBackend::new(Fake::default()), Arc::new(StubHost::named("node"))).await
}

fn settings(data_dir: &TempDir) -> Settings {
    Settings { data_dir: Some(data_dir.path().into()), enable_central_service_config: false, ..Settings::default() }
}

/// Starts an agent with the services `db` and `web`.
async fn with_services() -> (TempDir, Agent) {
    let data_dir = TempDir::new().unwrap();
    let agent = start(&data_dir).await;
    for name in ["db", "web"] {
        register(&agent, name, 1).await.unwrap();
    }
    (data_dir, agent)
}

async fn register(agent: &Agent, name: &str, port: u16) -> Outcome {
    agent.register_service(&parse(&json!({"Name": name, "Port": port, "Check": {"TTL": "1h"}})), false).await
}

async fn drain(agent: &Agent) -> Outcome {
    agent.set_node_maintenance(Some(&"why".into()), &Token::default()).await
}

fn file(agent: &Agent, directory: &str, id: &str) -> PathBuf {
    agent.0.storage.as_ref().unwrap().path(directory, id.as_bytes())
}

fn summary(agent: &Agent) -> Vec<String> {
    let services = agent.services().into_iter().map(|it| format!("{} {}", it.id, it.port));
    services.chain(agent.checks().iter().map(|it| format!("{} {}", it.check_id, it.status))).collect()
}

#[track_caller]
fn assert_unsaved(outcome: Outcome) {
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains("in effect, but not saved"), "{error}");
}

/// Asserts the state before and after a restart.
async fn assert_lasting(agent: Agent, data_dir: &TempDir, expected: &[&str]) {
    assert_eq!(summary(&agent), expected);
    agent.flush().wait(Duration::from_secs(60)).await.unwrap();
    agent.stop().await;
    assert_eq!(summary(&start(data_dir).await), expected);
}

#[tokio::test]
async fn changes_take_effect_on_a_failing_disk_and_are_saved_when_it_recovers() {
    let (data_dir, agent) = with_services().await;
    let token = Token::default();
    let directories = ["services", "checks"].map(|name| data_dir.path().join(name));
    for directory in &directories {
        fs::rename(directory, directory.with_extension("away")).unwrap();
        fs::write(directory, "").unwrap();
    }
    assert_unsaved(drain(&agent).await);
    assert_unsaved(drain(&agent).await);
    assert_unsaved(agent.set_service_maintenance(&"db".into(), Some(&"".into()), &token).await);
    assert_unsaved(agent.deregister_check(&"service:db".into(), &token).await);
    assert_unsaved(agent.deregister_service(&"db".into(), &token).await);
    assert_unsaved(agent.update_ttl_check(&"service:web".into(), Status::Warning, b"", &token).await);
    for name in ["new", "web", "db"] {
        assert!(register(&agent, name, 2).await.unwrap_err().to_string().contains("not in effect"));
    }
    for directory in &directories {
        // A link replaces the obstacle in one step, so that no retry finds the directory missing.
        std::os::unix::fs::symlink(directory.with_extension("away"), directory.with_extension("link")).unwrap();
        fs::rename(directory.with_extension("link"), directory).unwrap();
    }
    assert_lasting(agent, &data_dir, &["web 1", "_node_maintenance critical", "service:web warning"]).await;
}

#[tokio::test]
async fn a_file_that_cannot_be_written_holds_up_no_other_file() {
    let (_data_dir, agent) = with_services().await;
    fs::create_dir(file(&agent, "checks", NODE_MAINTENANCE_ID)).unwrap();
    assert_unsaved(drain(&agent).await);
    agent.deregister_service(&"db".into(), &Token::default()).await.unwrap();
    assert!(!file(&agent, "services", "db").exists());
}

#[tokio::test]
async fn a_registration_on_a_hung_disk_holds_up_no_drain_and_leaves_no_file() {
    let (data_dir, agent) = with_services().await;
    let fifo = file(&agent, "services", "new").with_extension("tmp");
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    tokio::time::pause();
    let mut registration = Box::pin(register(&agent, "new", 1));
    tokio::time::timeout(Duration::from_secs(1), &mut registration).await.unwrap_err();
    // The check is written just before the service.
    while !file(&agent, "checks", "service:new").with_extension("tmp").exists() {
        std::thread::yield_now();
    }
    assert_unsaved(drain(&agent).await);
    assert_unsaved(agent.deregister_service(&"db".into(), &Token::default()).await);
    agent.update_ttl_check(&"service:web".into(), Status::Critical, b"", &Token::default()).await.unwrap();
    assert!(registration.await.unwrap_err().to_string().contains("has not responded"));
    tokio::time::resume();
    fs::read(&fifo).unwrap();
    assert_lasting(agent, &data_dir, &["web 1", "_node_maintenance critical", "service:web critical"]).await;
}

#[tokio::test]
async fn a_change_that_overtakes_a_registration_is_not_undone() {
    let (data_dir, agent) = with_services().await;
    // The lock is fair, so the deregistration gets it between the two steps of the registration.
    let mut registration = Box::pin(register(&agent, "web", 2));
    assert!((&mut registration).now_or_never().is_none());
    let lock = agent.lock_registrations().await;
    tokio::task::yield_now().await;
    drop(lock);
    agent.deregister_service(&"db".into(), &Token::default()).await.unwrap();
    registration.await.unwrap();
    assert_lasting(agent, &data_dir, &["web 2", "service:web critical"]).await;
}

#[tokio::test]
async fn damaged_files_neither_stop_the_start_nor_end_a_maintenance_mode() {
    let (data_dir, agent) = with_services().await;
    drain(&agent).await.unwrap();
    agent.set_service_maintenance(&"db".into(), Some(&"".into()), &Token::default()).await.unwrap();
    agent.stop().await;
    for id in [NODE_MAINTENANCE_ID, "_service_maintenance:db"] {
        fs::write(file(&agent, "checks", id), "").unwrap();
    }
    fs::write(data_dir.path().join("checks/state"), "").unwrap();
    assert_eq!(summary(&start(&data_dir).await), summary(&agent));
}

/// Registers services, stops the agent, and damages the files of these checks.
async fn with_damage(services: &[Value], checks: &[&str], damage: fn(&Path)) -> TempDir {
    let data_dir = TempDir::new().unwrap();
    let agent = start(&data_dir).await;
    for service in services {
        agent.register_service(&parse(service), false).await.unwrap();
    }
    agent.stop().await;
    checks.iter().for_each(|id| damage(&file(&agent, "checks", id)));
    data_dir
}

fn stand_ins(agent: &Agent) -> Vec<String> {
    let checks = agent.checks();
    checks.iter().filter(|check| check.name == "Damaged check").map(|check| check.check_id.to_string()).collect()
}

fn empty(file: &Path) {
    fs::write(file, "").unwrap();
}

#[tokio::test]
async fn a_damaged_check_stays_critical_over_reloads_and_restarts_until_it_is_deregistered() {
    let ttl = json!({"TTL": "1h"});
    let dangling: fn(&Path) = |file| {
        fs::remove_file(file).unwrap();
        std::os::unix::fs::symlink("missing", file).unwrap();
    };
    let without_ttl: fn(&Path) = |file| {
        fs::write(file, fs::read_to_string(file).unwrap().replace("3600000000000", "0")).unwrap();
    };
    for damage in [empty, dangling, without_ttl] {
        let data_dir = with_damage(&[json!({"Name": "db", "Checks": [ttl, ttl]})], &["service:db:2"], damage).await;
        for _ in 0..2 {
            let agent = start(&data_dir).await;
            agent.reload(agent.settings().clone()).await.unwrap();
            assert_eq!(summary(&agent), ["db 0", "service:db:1 critical", "service:db:2 critical"]);
            assert_eq!(stand_ins(&agent), ["service:db:2"]);
            agent.stop().await;
        }
        let agent = start(&data_dir).await;
        agent.deregister_check(&"service:db:2".into(), &Token::default()).await.unwrap();
        assert_lasting(agent, &data_dir, &["db 0", "service:db:1 critical"]).await;
    }
}

#[tokio::test]
async fn the_default_checks_of_a_sidecar_do_not_replace_its_damaged_checks() {
    let sidecar = json!({"Checks": [{"TTL": "1h"}, {"TTL": "1h"}]});
    let ids = ["service:db-sidecar-proxy:1", "service:db-sidecar-proxy:2"];
    let data_dir = with_damage(&[json!({"Name": "db", "Connect": {"SidecarService": sidecar}})], &ids, empty).await;
    let agent = start(&data_dir).await;
    agent.reload(agent.settings().clone()).await.unwrap();
    assert_eq!(stand_ins(&agent), ids);
}

#[tokio::test]
async fn a_stray_file_among_the_checks_is_no_damaged_check() {
    let stray: fn(&Path) = |file| empty(&file.with_extension("swp"));
    let data_dir = with_damage(&[json!({"Name": "db", "Check": {"TTL": "1h"}})], &["service:db"], stray).await;
    assert!(stand_ins(&start(&data_dir).await).is_empty());
}

#[tokio::test]
async fn a_damaged_check_without_one_known_service_stops_the_start() {
    let no_directory: fn(&Path) = |file| {
        fs::remove_dir_all(file.parent().unwrap()).unwrap();
        empty(file.parent().unwrap());
    };
    let services = [
        json!({"Name": "db", "Check": {"CheckID": "own", "TTL": "1h"}}),
        json!({"Name": "web"}),
        json!({"Name": "web", "ID": "web:1", "Check": {"TTL": "1h"}}),
    ];
    for (id, damage) in [("own", empty as fn(&Path)), ("service:web:1", empty), ("own", no_directory)] {
        let data_dir = with_damage(&services, &[id], damage).await;
        let foreseen = settings(&data_dir).check_saved_files().unwrap_err().to_string();
        assert_eq!(try_start(settings(&data_dir)).await.err().unwrap().to_string(), foreseen);
        assert!(foreseen.contains(data_dir.path().join("checks").to_str().unwrap()), "{foreseen}");
    }
}
