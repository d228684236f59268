//! Stops, deadlines, and the settings of connections.
use futures_util::future::try_join_all;
use proconsul_rpc::{CallError, GrpcServerSettings, Server};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;
use tower::limit::ConcurrencyLimitLayer;

use crate::fixture::*;

const TE: (&str, &str) = ("te", "trailers");

#[tokio::test(start_paused = true)]
async fn a_stream_gets_the_grace_period_and_can_see_it_begin() {
    for (command, messages, seconds) in [("ten", Some(10), 10), ("until the stop", Some(0), 0), ("silence", None, 60)] {
        let (server, channel) = in_memory(builder()).await;
        let texts = split(&channel, command).await;
        let began = Instant::now();
        let (counted, ()) = tokio::join!(count(texts), server.stop(60 * SECOND));
        assert_eq!((counted.ok(), began.elapsed().as_secs()), (messages, seconds), "{command}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_server_ends_a_busy_or_unread_stream_at_its_deadline() {
    for is_read in [true, false] {
        let service = Scripted::default();
        let (_server, mut client) = Http2::to(Server::builder().grpc(EchoServer::new(service.clone()))).await;
        let mut body = client.call("Split", "flood", ("grpc-timeout", "1S")).await.into_body();
        if !is_read {
            timeout(2 * SECOND, service.floods.closed()).await.expect("the handler's stream is dropped");
        }
        let began = Instant::now();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data.unwrap().len()).unwrap();
            sleep(SECOND / 10).await;
            assert!(began.elapsed() < 3 * SECOND);
        }
        assert_eq!(body.trailers().await.unwrap().unwrap()["grpc-status"], "4");
    }
}

#[tokio::test(start_paused = true)]
async fn queued_uploads_do_not_block_the_running_one() {
    let (_server, channel) = in_memory(builder().layer(ConcurrencyLimitLayer::new(1))).await;
    let upload = format!("sleep {}", "x".repeat(2 << 20));
    let uploads = try_join_all((0..16).map(|_| say(channel.clone(), &upload)));
    timeout(HOUR, uploads).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn requests_beyond_the_set_sizes_are_rejected() {
    let settings = GrpcServerSettings::default().max_request_message_size(100).max_header_list_size(2000);
    let (_server, channel) = in_memory(builder().grpc_settings(settings.clone())).await;
    for (bytes, code) in [(99, Code::ResourceExhausted), (100_000, Code::ResourceExhausted), (98, Code::Ok)] {
        assert_eq!(
            say(channel.clone(), &"x".repeat(bytes)).await.map_or_else(|status| status.code(), |_| Code::Ok),
            code
        );
    }
    let (_server, mut client) = Http2::to(builder().grpc_settings(settings)).await;
    assert_eq!(client.call("Say", "", ("long", &"x".repeat(2000))).await.status(), 431);
}

#[tokio::test(start_paused = true)]
async fn metadata_beyond_the_peers_limit_fails_only_its_own_call() {
    let (_server, channel) =
        in_memory(builder().grpc_settings(GrpcServerSettings::default().max_header_list_size(2000))).await;
    let bystander = split(&channel, "ten").await;
    let send = async |bytes| {
        let mut request = tonic::Request::new(Text::default());
        request.metadata_mut().insert("long", "x".repeat(bytes).parse().unwrap());
        EchoClient::new(channel.clone()).say(request).await
    };
    send(1000).await.unwrap();
    let began = Instant::now();
    for bytes in [1700, 3 << 20] {
        let status = send(bytes).await.unwrap_err();
        assert!(status.message().ends_with("server's `max_header_list_size` of 2000 bytes"), "{status}");
        assert!(matches!(status.into(), CallError::NotRun(_)) && began.elapsed().is_zero());
    }
    let in_head = say(channel.clone(), "bloat").await.unwrap_err();
    let in_trailers = count(split(&channel, "bloat").await).await.unwrap_err();
    for status in [in_head, in_trailers] {
        assert!(status.message().contains("client's `max_header_list_size`"), "{status}");
        assert!(matches!(status.into(), CallError::MayHaveRun(_)));
    }
    assert_eq!(count(bystander).await.unwrap(), 10);
}

#[tokio::test(start_paused = true)]
async fn an_old_connection_takes_no_new_call_and_closes_after_its_grace() {
    let settings =
        GrpcServerSettings::default().max_connection_age(100 * SECOND).max_connection_age_grace(100 * SECOND);
    let (_server, mut client) = Http2::to(builder().grpc_settings(settings)).await;
    let began = Instant::now();
    let mut silent = client.call("Split", "silence", TE).await.into_body();
    sleep(89 * SECOND).await;
    assert_eq!(client.call("Say", "", TE).await.status(), 200);
    sleep(22 * SECOND).await;
    assert!(client.0.ready().await.unwrap_err().is_go_away());
    timeout(HOUR, silent.data()).await.unwrap().unwrap().unwrap_err();
    assert!((190..=210).contains(&began.elapsed().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn unread_streams_and_a_full_connection_stop_no_other_call() {
    for streams_max in [2, 100] {
        let (_server, channel) =
            in_memory(builder().grpc_settings(GrpcServerSettings::default().max_concurrent_streams(streams_max))).await;
        let _unread =
            timeout(HOUR, futures_util::future::join_all((0..8).map(|_| split(&channel, "flood")))).await.unwrap();
        sleep(SECOND).await;
        timeout(SECOND, say(channel, "")).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_outlasts_the_grace_period_learns_of_the_shutdown() {
    let (server, channel) = in_memory(builder()).await;
    let texts = split(&channel, "silence").await;
    let stop = async {
        sleep(SECOND / 10).await;
        server.stop(SECOND / 10).await;
    };
    let (stream, unary, ()) = tokio::join!(count(texts), say(channel, "sleep"), stop);
    for status in [stream.unwrap_err(), unary.unwrap_err()] {
        assert!(status.code() == Code::Unavailable && status.message().contains("was shutting"), "{status}");
    }
}
