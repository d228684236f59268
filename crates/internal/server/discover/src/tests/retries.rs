use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use super::{Reply, Seen, World, aws, clouds, k8s};
use crate::http::{ATTEMPTS_DEFAULT, retry_pause};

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

#[test]
fn the_pause_grows_and_follows_retry_after_up_to_a_limit() {
    for (attempts, retry_after, milliseconds) in
        [(1, None, 250..=500), (3, None, 1000..=2000), (1, Some(3), 3000..=3000), (1, Some(u64::MAX), 20_000..=20_000)]
    {
        assert!(milliseconds.contains(&retry_pause(attempts, retry_after.map(Duration::from_secs)).as_millis()));
    }
}
