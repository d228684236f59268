//! A channel of tonic's own type, and connections that the user makes.
use std::future::ready;

use futures_util::{FutureExt, StreamExt, future::join_all, stream};
use proconsul_rpc::{Balance, CallError, Certificates, Client, Server};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tonic::Code;

use super::peers::*;
use crate::fixture::*;

#[tokio::test(start_paused = true)]
async fn the_bridge_carries_all_kinds_of_call_with_the_clients_token() {
    let (peer, _server) = Peer::ours(builder()).await;
    let channel: tonic::transport::Channel = channel(peer.client().token("s3cret")).await.into_tonic();
    assert_eq!(say(channel.clone(), "header x-consul-token").await.unwrap(), "s3cret");
    let status = say(channel.clone(), "corrupt").await.unwrap_err();
    assert!(status.message() == CORRUPT && status.metadata().contains_key("hint"));
    assert!(matches!(status.into(), CallError::Failed(_)));

    let mut client = EchoClient::new(channel);
    assert_eq!(count(client.split(Text::from("ten")).await.unwrap().into_inner()).await.unwrap(), 10);
    assert_eq!(client.join(stream::pending()).await.unwrap_err().code(), Code::Unimplemented);
    let large = stream::repeat(Text { text: "x".repeat(1 << 20) }).take(5);
    assert_eq!(count(client.chat(large).await.unwrap().into_inner()).await.unwrap(), 5);
}

#[tokio::test(start_paused = true)]
async fn the_bridge_fails_over_and_reports_a_lost_call_as_one_that_may_have_run() {
    let (first, server) = Peer::ours(builder()).await;
    let client = client_of(&[first, tonic_echo()]).balance(Balance::FirstListed);
    let channel = channel(client).await;
    let [once, repeatable] = [channel.clone().into_tonic(), channel.repeatable().into_tonic()];
    let stream = EchoClient::new(once.clone()).split(Text::from("silence")).await.unwrap().into_inner();
    let stop = sleep(SECOND / 10).then(|()| server.stop(SECOND / 10));
    let (stream, write, read, ()) = tokio::join!(count(stream), say(once, "sleep"), say(repeatable, "sleep"), stop);
    read.unwrap();
    for status in [stream.unwrap_err(), write.unwrap_err()] {
        assert!(status.code() == Code::Unavailable && matches!(status.into(), CallError::MayHaveRun(_)));
    }
}

#[tokio::test(start_paused = true)]
async fn unread_and_dropped_calls_on_the_bridge_cost_only_themselves() {
    let service = Scripted::default();
    let (_server, channel) = in_memory(Server::builder().grpc(EchoServer::new(service.clone()))).await;
    let channel = channel.into_tonic();
    let open = async |command| EchoClient::new(channel.clone()).split(Text::from(command)).await.unwrap().into_inner();
    let bystander = open("ten").await;
    let unread = join_all((0..8).map(|_| open("flood"))).await;
    join_all((0..100).map(|_| timeout(SECOND, say(channel.clone(), "hang")))).await;
    assert_eq!(count(bystander).await.unwrap(), 10);
    drop(unread);
    timeout(SECOND, service.floods.closed()).await.expect("the handlers are cancelled");
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_is_cancelled_on_the_bridge_does_not_look_complete() {
    let (report, mut reported) = watch::channel(None);
    let peer = Peer::scripted(move |_, request, _respond| {
        let report = report.clone();
        async move {
            let (mut body, _respond) = (request.into_body(), _respond);
            body.data().await.unwrap().unwrap();
            report.send_replace(Some(body.data().await.is_some_and(|data| data.is_err())));
        }
    });
    let mut client = EchoClient::new(peer.channel().await.into_tonic());
    timeout(SECOND, client.join(stream::iter([Text::default()]).chain(stream::pending()))).await.unwrap_err();
    assert_eq!(*timeout(SECOND, reported.wait_for(Option::is_some)).await.unwrap().unwrap(), Some(true));
}

#[tokio::test(start_paused = true)]
async fn the_page_of_a_proxy_keeps_its_code_on_the_bridge() {
    const PAGE: &str = "<html>no server</html>";
    let peer = Peer::scripted(async |_, _, mut respond| {
        let head = http::Response::builder().status(502).header("content-length", PAGE.len());
        respond.send_response(head.body(()).unwrap(), false).unwrap().send_data(PAGE.into(), true).unwrap();
    });
    let status = say(peer.channel().await.into_tonic(), "").await.unwrap_err();
    assert!(status.code() == Code::Unavailable && status.message().contains("502"), "{status}");
    assert!(matches!(status.into(), CallError::MayHaveRun(_)));
}

#[tokio::test(start_paused = true)]
async fn a_function_connects_by_name_without_a_look_up_and_beneath_tls() {
    let pki = Pki::new().unwrap();
    let trusting = || Certificates::ca_pem(&pki.ca).identity_pem(&pki.client.cert_pem, &pki.client.key_pem);
    let (clear, _server) = Peer::ours(builder()).await;
    let (secure, _server) = Peer::ours(builder().tls(mutual(&pki))).await;
    let by_name = |url: &str, expected: &'static str, peer: Peer| {
        Client::builder().servers([url]).connect_with_name(move |name| {
            assert_eq!(name, expected);
            ready(Ok(peer.dial()))
        })
    };
    for (client, has_certificate) in [
        (by_name("echo.example:7000", "echo.example:7000", clear), false),
        (by_name("https://echo.example", "echo.example:443", secure.clone()).tls(trusting()), true),
        (secure.client().tls(trusting()), true),
    ] {
        let client = client.build().await.unwrap();
        assert_eq!(say(client.channel().into_tonic(), "certificates").await.unwrap() != "None", has_certificate);
        assert_eq!(SessionClient::new(&client).has_certificate().await.unwrap(), has_certificate);
    }
    let impostor = by_name("https://other.example", "other.example:443", secure).tls(trusting());
    assert!(say(channel(impostor).await, "").await.unwrap_err().message().contains("other.example"));
}
