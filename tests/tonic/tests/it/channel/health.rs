//! Watches of the servers' health.
use proconsul_rpc::{Balance, CallOptions, ClientBuilder, GrpcClientSettings, Outgoing};
use tokio::{sync::watch, time::sleep};
use tonic::Code;
use tonic_health::ServingStatus;

use super::peers::*;
use crate::fixture::*;

const NOT_SERVING: &[u8] = &[0, 0, 0, 0, 2, 0x08, 2];

/// The metadata of the watches that a server has seen.
type Watches = watch::Receiver<Vec<http::HeaderMap>>;

/// Starts a server that fails each call with `ABORTED`, and each watch with `code`. Without a code it reports `NOT_SERVING`, and cuts the
/// watch after 15 s, as Envoy does.
fn sick(code: Option<Code>) -> (Peer, Watches) {
    let (seen, watches) = watch::channel(Vec::new());
    let peer = Peer::scripted(move |_, request, mut respond| {
        let is_watch = request.uri().path() == "/grpc.health.v1.Health/Watch";
        seen.send_modify(|seen| seen.extend(is_watch.then(|| request.headers().clone())));
        async move {
            let code = if is_watch { code } else { Some(Code::Aborted) };
            let mut reports = respond.send_response(head(code), code.is_some()).unwrap();
            if code.is_none() {
                reports.send_data(NOT_SERVING.into(), false).unwrap();
                sleep(15 * SECOND).await;
                reports.send_reset(h2::Reason::NO_ERROR);
            }
        }
    });
    (peer, watches)
}

fn preferring(sick: Peer) -> ClientBuilder {
    client_of(&[sick, tonic_echo()]).balance(Balance::FirstListed)
}

fn watching(sick: Peer) -> ClientBuilder {
    preferring(sick).grpc_settings(GrpcClientSettings::default().watch_health(true))
}

#[tokio::test(start_paused = true)]
async fn a_foreign_server_is_not_watched_by_default() {
    let (peer, watches) = sick(None);
    assert_eq!(say(channel(preferring(peer)).await, "").await.unwrap_err().code(), Code::Aborted);
    assert_eq!(watches.borrow().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_a_proxy_cuts_is_started_again_with_the_token_and_the_layers() {
    let (peer, watches) = sick(None);
    let tag = |call: Outgoing| call.with_options(CallOptions::new().metadata("tenant", "bakery"));
    let channel = channel(watching(peer).token("s3cret").layer(tower::util::MapRequestLayer::new(tag))).await;
    for _ in 0..50 {
        say(channel.clone(), "").await.unwrap();
        sleep(SECOND).await;
    }
    let watches = watches.borrow();
    assert_eq!(watches.len(), 2 * 4, "the server and the service are watched");
    assert!(watches.iter().all(|metadata| metadata["tenant"] == "bakery" && metadata["x-consul-token"] == "s3cret"));
}

#[tokio::test(start_paused = true)]
async fn only_a_watch_that_is_unimplemented_means_healthy_and_others_are_retried_with_backoff() {
    for (code, is_called, expected) in [(Code::Unimplemented, true, 2..3), (Code::Unavailable, false, 12..18)] {
        let (peer, watches) = sick(Some(code));
        let channel = channel(watching(peer)).await;
        assert_eq!(say(channel.clone(), "").await.is_err(), is_called);
        sleep(60 * SECOND).await;
        assert!(expected.contains(&watches.borrow().len()), "{code:?}: {}", watches.borrow().len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_that_its_server_does_not_know_has_the_servers_health_and_only_serving_is_healthy() {
    for (overall, of_service, is_healthy) in [
        (ServingStatus::Serving, None, true),
        (ServingStatus::NotServing, None, false),
        (ServingStatus::Unknown, Some(ServingStatus::Serving), false),
        (ServingStatus::Serving, Some(ServingStatus::Unknown), false),
        (ServingStatus::Serving, Some(ServingStatus::Serving), true),
    ] {
        let (reporter, health) = tonic_health::server::health_reporter();
        reporter.set_service_status("", overall).await;
        if let Some(status) = of_service {
            reporter.set_service_status("echo.Echo", status).await;
        }
        // This server has no other service, so a call that reaches it fails.
        let channel = channel(watching(Peer::tonic(tonic::transport::Server::builder().add_service(health)))).await;
        assert_eq!(say(channel, "").await.is_err(), is_healthy, "{overall:?}, {of_service:?}");
    }
}
