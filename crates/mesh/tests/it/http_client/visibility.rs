//! Ignored settings are in the log, and requests are in the metrics.
use std::time::Duration;

use serde_json::json;

use super::{World, get};
use crate::{canaries::labelled, datacenter::until};

#[tokio::test]
async fn a_warning_names_each_ignored_setting_once() {
    let file = tempfile::NamedTempFile::new().unwrap();
    // While only one subscriber exists, tracing lets the first thread that reaches an event turn it off for all threads.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logging =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish());
    let log = || std::fs::read_to_string(file.path()).unwrap();

    let world = World::start("http").await;
    let _client = world.shop.client("billing").await.unwrap();
    world.datacenter.entry("service-defaults", "other", json!({"MaxInboundConnections": 1})).await;
    let balancer = json!({"Policy": "maglev", "HashPolicies": [{"Field": "header", "FieldValue": "x-user"}]});
    let limits = json!({"Overrides": [{"Name": "billing", "Limits": {"MaxConnections": 1}}]});
    for (kind, name, entry, setting) in [
        ("service-resolver", "billing", json!({"LoadBalancer": balancer}), "HashPolicies"),
        ("service-router", "billing", json!({"Routes": [{"Destination": {"NumRetries": 2}}]}), "NumRetries"),
        ("service-defaults", "shop", json!({"UpstreamConfig": limits}), r#"{"UpstreamConfig.Limits"}"#),
    ] {
        world.datacenter.entry(kind, name, entry).await;
        until(setting, async || log().contains(setting)).await;
    }
    assert_eq!(log().matches("ignores").count(), 3, "{}", log());
}

#[tokio::test]
async fn requests_are_recorded_by_service_method_and_status() {
    let recorder = proconsul_telemetry::MemoryRecorder::default();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let world = World::start("http").await;
    world.shop.http_client().timeout(Duration::from_millis(1)).request(get("/")).await.unwrap_err();
    let _billing = world.serve("billing", labelled("a")).await;
    let mut request = get("/");
    request.headers_mut().insert("status-a", 500.into());
    world.shop.http_client().request(request).await.unwrap();
    let text = recorder.exposition();
    for label in [r#"status_code="500""#, r#"type="unreachable""#] {
        let parts = ["http_client_request_duration", "_count", r#"method="GET""#, r#"address="billing""#, label, "} 1"];
        assert!(text.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{label}: {text}");
    }
}
