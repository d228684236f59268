//! Tests of the driver with paused time, against a catalog that never lists anything.

use std::time::Duration;

use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply};
use proconsul_structs::{Token, query::QueryMeta};
use proconsul_types::{Rejected, internal::token_limit};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::{checks::Status, host::test_stub::StubHost, registrations::tests::parse};

mod costs; // small requests that could cause much work
mod disk; // a disk that fails or hangs
mod restarts; // the age of saved statuses

/// How the servers respond.
#[derive(Clone, Default)]
enum Behaviour {
    #[default]
    Succeed,
    Fail(CallError),
    Hang,
    /// Each call succeeds after a second.
    Slow,
    /// Tokens that begin with `noisy` are refused after [`REFUSAL_DELAY`].
    Limit,
}

#[derive(Clone, Default)]
struct Fake {
    behaviour: Arc<Mutex<Behaviour>>,
    calls: Arc<Mutex<Vec<&'static str>>>,
    /// Methods that were called with the token [`NEW_TOKEN`].
    calls_with_new_token: Arc<Mutex<Vec<&'static str>>>,
    token: Arc<Mutex<Token>>,
    token_changes: watch::Sender<()>,
}

impl Fake {
    async fn start(behaviour: Behaviour) -> (Self, Agent) {
        let fake = Self { behaviour: Arc::new(Mutex::new(behaviour)), ..Self::default() };
        let token = Arc::clone(&fake.token);
        let host = StubHost {
            token: Box::new(move |_| token.lock().clone()),
            token_changes: fake.token_changes.clone(),
            ..StubHost::named("node")
        };
        let agent = Agent::start(Settings::default(), SharedBackend::new(fake.clone()), Arc::new(host)).await;
        (fake, agent.unwrap())
    }

    /// Lets time pass, and returns how often a method was called since the last time.
    async fn count_after(&self, seconds: f64, method: &str) -> usize {
        sleep(Duration::from_secs_f64(seconds)).await;
        std::mem::take(&mut *self.calls.lock()).into_iter().filter(|name| *name == method).count()
    }
}

impl EncodedBackend for Fake {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        self.calls.lock().push(call.method.name);
        if String::from_utf8_lossy(&call.body).contains(NEW_TOKEN) {
            self.calls_with_new_token.lock().push(call.method.name);
        }
        let behaviour = self.behaviour.lock().clone();
        Box::pin(async move {
            if matches!(behaviour, Behaviour::Slow) {
                sleep(Duration::from_secs(1)).await;
            }
            match behaviour {
                Behaviour::Limit if String::from_utf8_lossy(&call.body).contains("noisy") => {
                    sleep(REFUSAL_DELAY).await;
                    Err(CallError::Failed(token_limit::error(Rejected::RateLimitedAtLeader).as_str().into()))
                }
                Behaviour::Succeed | Behaviour::Slow | Behaviour::Limit => {
                    let meta = QueryMeta { known_leader: true, ..QueryMeta::default() };
                    Ok(proconsul_msgpack::to_vec(&meta).unwrap().into())
                }
                Behaviour::Fail(error) => Err(error),
                Behaviour::Hang => std::future::pending().await,
            }
        })
    }
}

const REFUSAL_DELAY: Duration = Duration::from_millis(300);
const NEW_TOKEN: &str = "new-token";
const READ: &str = "Catalog.NodeServiceList";

#[tokio::test(start_paused = true)]
async fn full_syncs_are_paced_by_the_outcome_of_the_last_one() {
    let cases = [
        (Behaviour::Succeed, 10..=21),
        (Behaviour::Fail(CallError::Failed("broken".into())), 40..=81),
        (Behaviour::Fail(CallError::NoLeader), 400..=1200),
    ];
    for (behaviour, expected) in cases {
        let (fake, agent) = Fake::start(behaviour).await;
        let reads = fake.count_after(1201.0, READ).await;
        assert!(expected.contains(&reads), "{reads} reads in 20 minutes, not {expected:?}");
        agent.stop().await;
        assert_eq!(fake.count_after(1201.0, READ).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_registration_without_a_leader_succeeds_and_is_synced_later() {
    let (fake, agent) = Fake::start(Behaviour::Fail(CallError::NoLeader)).await;
    agent.register_service(&parse(&json!({"Name": "web"})), false).await.unwrap();
    assert_eq!(fake.count_after(60.0, "Catalog.Register").await, 0);
    *fake.behaviour.lock() = Behaviour::Succeed;
    assert_eq!(fake.count_after(3.1, "Catalog.Register").await, 2, "the node and the service");
}

#[tokio::test(start_paused = true)]
async fn servers_that_hang_hold_up_neither_a_registration_nor_the_stop() {
    let (_, agent) = Fake::start(Behaviour::Hang).await;
    let web = parse(&json!({"Name": "web"}));
    let both = async {
        agent.register_service(&web, false).await.unwrap();
        agent.stop().await;
    };
    tokio::time::timeout(Duration::from_secs(11), Box::pin(both)).await.unwrap();
    assert!(agent.service(b"web").is_some());
    assert!(agent.register_service(&web, false).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_later_sync_waits_for_a_write_that_is_in_flight() {
    let (fake, agent) = Fake::start(Behaviour::Succeed).await;
    sleep(Duration::from_secs(10)).await;
    fake.calls.lock().clear();
    *fake.behaviour.lock() = Behaviour::Hang;
    agent.register_service(&parse(&json!({"Name": "web", "Port": 1})), false).await.unwrap();
    *fake.behaviour.lock() = Behaviour::Succeed;
    agent.register_service(&parse(&json!({"Name": "web", "Port": 2})), false).await.unwrap();
    assert_eq!(fake.count_after(600.0, "Catalog.Register").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_service_whose_ttl_has_expired_for_long_is_deregistered() {
    let (fake, agent) = Fake::start(Behaviour::Succeed).await;
    for name in ["silent", "alive"] {
        let definition = json!({"Name": name, "Check": {"TTL": "20s", "DeregisterCriticalServiceAfter": "1m"}});
        agent.register_service(&parse(&definition), false).await.unwrap();
    }
    let mut counts = Vec::new();
    for _ in 0..6 {
        agent.update_ttl_check(&"service:alive".into(), Status::Passing, b"", &Token::default()).await.unwrap();
        counts.push(fake.count_after(16.0, "Catalog.Deregister").await);
    }
    assert_eq!(counts, [0, 0, 0, 0, 0, 1], "critical at 20 s, expired at 80 s, and found at 90 s");
    assert!(agent.service(b"silent").is_none() && agent.service(b"alive").is_some());
}

#[tokio::test(start_paused = true)]
async fn blocking_queries_without_a_token_of_their_own_take_a_new_token_at_once() {
    let (fake, agent) = Fake::start(Behaviour::Hang).await;
    let service = |name: &str, token: &str| {
        let proxy = json!({"DestinationServiceName": "web"});
        let check = json!({"AliasNode": "other"});
        parse(
            &json!({"Name": name, "Token": token, "Kind": "connect-proxy", "Port": 1, "Proxy": proxy, "Check": check}),
        )
    };
    agent
        .reload(Settings { services: vec![service("a", ""), service("b", "own")], ..Settings::default() })
        .await
        .unwrap();
    sleep(Duration::from_secs(10)).await;
    *fake.token.lock() = Token::new(NEW_TOKEN);
    fake.token_changes.send_replace(());
    sleep(Duration::from_millis(1)).await;
    let mut calls = fake.calls_with_new_token.lock().clone();
    calls.sort_unstable();
    assert_eq!(calls, ["ConfigEntry.ResolveServiceConfig", "Health.NodeChecks"]);
}

#[tokio::test(start_paused = true)]
async fn limited_tokens_delay_no_other_record_and_catch_up_when_their_limit_ends() {
    let (fake, agent) = Fake::start(Behaviour::Limit).await;
    let service = |name: String, token: &str| parse(&json!({"Name": name, "Token": token, "Check": {"TTL": "1h"}}));
    let noisy = (0..60).map(|number| service(format!("a{number}"), &format!("noisy-{}", number % 20)));
    let services = noisy.chain([service("db".to_owned(), NEW_TOKEN)]).collect();
    agent.reload(Settings { services, ..Settings::default() }).await.unwrap();
    for status in [Status::Passing, Status::Critical].repeat(10) {
        let began = now();
        agent.update_ttl_check(&"service:db".into(), status, b"", &Token::default()).await.unwrap();
        assert!(std::mem::take(&mut *fake.calls_with_new_token.lock()).contains(&"Catalog.Register"));
        assert!(now() - began < REFUSAL_DELAY * 2);
        assert!(fake.count_after(0.25, "Catalog.Register").await <= 23, "a limited token tries one record");
    }
    *fake.behaviour.lock() = Behaviour::Succeed;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(agent.0.state.lock().local.pending(), []);
}

#[tokio::test(start_paused = true)]
async fn a_registration_waits_for_its_own_checks_but_not_for_others() {
    let (_, agent) = Fake::start(Behaviour::Slow).await;
    let seconds_for = async |definition: Value| {
        let began = tokio::time::Instant::now();
        Box::pin(agent.register_service(&parse(&definition), true)).await.unwrap();
        began.elapsed().as_secs()
    };
    seconds_for(json!({"Name": "web"})).await;
    sleep(Duration::from_secs(20)).await;
    let maintenance = async { agent.set_node_maintenance(Some(&"a".into()), &Token::default()).await.unwrap() };
    // Both changes arrive halfway through another write, so the next sync has both.
    let both = async {
        sleep(Duration::from_millis(500)).await;
        tokio::join!(seconds_for(json!({"Name": "api", "Check": {"TTL": "1h"}})), maintenance).0
    };
    assert_eq!(tokio::join!(seconds_for(json!({"Name": "db"})), both).1, 1);
    assert_eq!(seconds_for(json!({"Name": "api", "Port": 1})).await, 2, "the service, and the removal of its check");
}
