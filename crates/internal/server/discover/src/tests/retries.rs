use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use super::{Reply, Seen, World, aws, clouds, k8s};
use crate::http::{ATTEMPTS_DEFAULT, OUTAGE_ATTEMPTS_MAX, retry_pause};

const AWS: &str = "provider=aws tag_key=a tag_value=b region=r access_key_id=i secret_access_key=s";

/// Starts a mock that fails the first attempt of every request.
async fn flaky(status: u16, body: &'static str, cloud: fn(&Seen) -> Reply) -> World {
    let failed = parking_lot::Mutex::new(std::collections::BTreeSet::new());
    World::new(move |seen| {
        let is_first = failed.lock().insert((seen.line.clone(), seen.parameters.clone()));
        if is_first { (status, body.to_owned()) } else { cloud(seen) }
    })
    .await
}

#[tokio::test]
async fn every_provider_repeats_each_request_after_a_rate_limit_or_a_server_error() {
    for (entry, cloud) in [
        ("provider=aws tag_key=a tag_value=b", aws::cloud as fn(&Seen) -> Reply),
        ("provider=gce tag_value=consul", clouds::google),
        ("provider=azure subscription_id=s resource_group=g vm_scale_set=v", clouds::azure),
        ("provider=k8s", k8s::api_server),
    ] {
        for (status, body) in [
            (429, ""),
            (500, ""),
            (503, "<Code>RequestLimitExceeded</Code>"),
            (400, r#"{"__type": "com.amazonaws.ecs#ThrottlingException"}"#),
        ] {
            let world = flaky(status, body, cloud).await;
            k8s::kubeconfig(&world, "", "{}");
            let found = world.look_up(entry).await;
            assert!(found.starts_with("10."), "{entry} after {status}: {found}");
        }
    }
}

#[tokio::test]
async fn a_request_is_repeated_after_a_closed_connection() {
    let has_closed = AtomicBool::new(false);
    let world =
        World::new(move |seen| if has_closed.swap(true, Relaxed) { aws::cloud(seen) } else { (0, String::new()) });
    assert_eq!(world.await.look_up(AWS).await, "10.0.0.1 10.0.0.2");
}

#[tokio::test]
async fn the_attempts_are_limited_and_the_last_error_is_reported() {
    let world = World::new(|_| (503, "<Code>Unavailable</Code>".to_owned())).await;
    for (config, attempts) in [("", ATTEMPTS_DEFAULT as usize), ("[default]\nmax_attempts = 2", 2)] {
        world.write(".aws/config", config);
        assert!(world.look_up(AWS).await.ends_with("status 503 (Unavailable)"));
        assert_eq!(world.requests().len(), attempts);
    }
}

#[tokio::test]
async fn compute_engines_rate_limit_is_waited_out_and_named() {
    const ENTRY: &str = "provider=gce project_name=shop tag_value=b";
    const LIMIT: &str =
        r#"{"error": {"code": 403, "status": "PERMISSION_DENIED", "errors": [{"reason": "rateLimitExceeded"}]}}"#;
    assert_eq!(flaky(403, LIMIT, clouds::google).await.look_up(ENTRY).await, "10.0.1.3 10.0.2.3");
    let world = World::new(|_| (403, LIMIT.to_owned())).await;
    let error = world.look_up(ENTRY).await;
    assert!(error.contains("rate limit is exceeded") && !error.contains("permissions"), "{error}");
    assert_eq!(world.requests().len(), OUTAGE_ATTEMPTS_MAX as usize);
}

#[tokio::test]
async fn only_azures_metadata_service_is_asked_again_after_404_and_410() {
    for (status, attempts) in [(404, ATTEMPTS_DEFAULT), (410, OUTAGE_ATTEMPTS_MAX)] {
        let world = World::new(move |_| (status, String::new())).await;
        world.look_up("provider=azure subscription_id=s tag_name=a tag_value=b").await;
        assert_eq!(world.requests().len(), attempts as usize);
        world.look_up(AWS).await;
        assert_eq!(world.requests().len(), 1);
    }
}

#[tokio::test]
async fn a_request_is_signed_again_with_the_time_of_the_servers_clock() {
    let expired = || (400, "<Code>RequestExpired</Code>".to_owned());
    let is_on_time = |seen: &Seen| seen.header("x-amz-date").starts_with("20000101");
    let world = World::new(move |seen| if is_on_time(seen) { aws::cloud(seen) } else { expired() }).await;
    assert_eq!(world.look_up(AWS).await, "10.0.0.1 10.0.0.2");
    assert_eq!(world.requests().len(), 3, "the second page has the right time at once");
    let world = World::new(move |_| expired()).await;
    assert!(world.look_up(AWS).await.ends_with("status 400 (RequestExpired)"));
    assert_eq!(world.requests().len(), 2);
}

#[test]
fn the_pause_grows_and_follows_retry_after_up_to_a_limit() {
    for (attempts, retry_after, milliseconds) in [
        (1, None, 250..=500),
        (3, None, 1000..=2000),
        (1, Some(32), 32_000..=32_000),
        (1, Some(u64::MAX), 60_000..=60_000),
    ] {
        assert!(milliseconds.contains(&retry_pause(attempts, retry_after.map(Duration::from_secs)).as_millis()));
    }
}
