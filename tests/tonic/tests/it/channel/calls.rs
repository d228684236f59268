//! Calls that are dropped, and streams of which one half is dropped.
use futures_util::{FutureExt, future::join_all};
use proconsul_rpc::GrpcClientSettings;
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tower::ServiceExt;

use super::peers::*;
use crate::fixture::*;

const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;

#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_before_it_has_left_never_leaves() {
    let peer = tonic_echo();
    let channel = peer.channel().await;
    let bystander = split(&channel, "ten").await;
    for _ in 0..100 {
        assert!(say(channel.clone(), "hang").now_or_never().is_none());
        let mut client = EchoClient::new(channel.clone());
        assert!(client.chat(futures_util::stream::pending()).now_or_never().is_none());
    }
    assert_eq!(count(bystander).await.unwrap(), 10);
    assert_eq!([peer.frames(HEADERS), peer.frames(RST_STREAM)], [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn calls_that_are_given_up_while_tonics_server_pauses_leave_its_connection_open() {
    let peer = tonic_echo();
    let channel = peer.channel().await;
    let bystander = split(&channel, "ten").await;
    peer.pause(true);
    join_all((0..150).map(|_| timeout(SECOND, say(channel.clone(), "hang")))).await;
    sleep(SECOND).await;
    peer.pause(false);
    assert_eq!(count(bystander).await.unwrap(), 10);
    assert_eq!(peer.frames(RST_STREAM), 150, "each handler is cancelled all the same");
}

#[tokio::test(start_paused = true)]
async fn an_upload_goes_on_after_its_responses_are_dropped_unless_a_setting_cancels_it() {
    for (cancels, expected) in [(false, Ok(50)), (true, Err(0))] {
        let (report, mut reported) = watch::channel(None);
        let peer = Peer::scripted(move |_, request, mut respond| {
            let report = report.clone();
            async move {
                let _responses = respond.send_response(head(None), false).unwrap();
                let mut body = request.into_body();
                let mut bytes = Ok(0);
                while let (Ok(count), Some(data)) = (bytes, body.data().await) {
                    bytes = data.map(|data| count + data.len()).map_err(|_| count);
                }
                report.send_replace(Some(bytes));
            }
        });
        let settings = GrpcClientSettings::default().cancel_upload_with_response(cancels);
        let (sender, texts) = mpsc::channel(1);
        let mut client = EchoClient::new(channel(peer.client().grpc_settings(settings)).await);
        drop(client.chat(ReceiverStream::new(texts)).await.unwrap());
        drop(client);
        for _ in 0..10 {
            sleep(SECOND).await;
            assert_eq!(sender.send(Text::default()).await.is_err(), cancels);
        }
        drop(sender);
        assert_eq!(*reported.wait_for(Option::is_some).await.unwrap(), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn the_sender_of_an_upload_learns_that_the_call_is_over() {
    let channel = tonic_echo().channel().await;
    let (sender, texts) = mpsc::channel(1);
    EchoClient::new(channel.clone()).join(ReceiverStream::new(texts)).await.unwrap_err();
    timeout(SECOND, sender.closed()).await.expect("the server has dropped the request");

    let (sender, texts) = mpsc::channel(1);
    let mut request = tonic::Request::new(ReceiverStream::new(texts));
    request.set_timeout(SECOND);
    count(EchoClient::new(channel.clone()).chat(request).await.unwrap().into_inner()).await.unwrap_err();
    timeout(SECOND, sender.closed()).await.expect("the deadline has passed");
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_request_gets_the_authority_of_the_channel_unless_a_setting_keeps_its_own() {
    let peer = Peer::scripted(async |_, request, mut respond| {
        let mut head = head(Some(tonic::Code::Ok));
        head.headers_mut().insert("seen", request.uri().host().unwrap().parse().unwrap());
        respond.send_response(head, true).unwrap();
    });
    for (keeps, expected) in [(false, "backend"), (true, "gateway")] {
        let settings =
            GrpcClientSettings::default().authority("backend".parse().unwrap()).keep_request_authority(keeps);
        let request = http::Request::post("http://gateway/echo.Echo/Say").body(tonic::body::Body::empty()).unwrap();
        let response = channel(peer.client().grpc_settings(settings)).await.oneshot(request).await.unwrap();
        assert_eq!(response.headers()["seen"], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_may_send_as_much_as_to_tonics_client_before_anything_is_read() {
    let (report, mut reported) = watch::channel(0);
    let peer = Peer::scripted(move |_, _request, mut respond| {
        let report = report.clone();
        async move {
            let mut responses = respond.send_response(head(None), false).unwrap();
            responses.reserve_capacity(16 << 20);
            while let Some(Ok(bytes)) = std::future::poll_fn(|cx| responses.poll_capacity(cx)).await {
                responses.send_data(vec![0; bytes].into(), false).unwrap();
                report.send_modify(|sent| *sent += bytes);
            }
        }
    });
    let _unread = split(&peer.channel().await, "").await;
    sleep(SECOND).await;
    assert_eq!(*reported.borrow_and_update(), 2 << 20);
}
