//! Uploads whose responses nobody reads.
use std::{io, time::Duration};

use futures_util::{StreamExt, stream};
use proconsul_rpc::{CallOptions, Client, Server, Streaming};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};

use crate::fixture::*;

const LIMIT: Duration = Duration::from_millis(500);

/// Returns an upload without an end, and a future that is ready when the upload has been dropped.
fn endless() -> (impl futures_util::Stream<Item = String> + Send, oneshot::Receiver<()>) {
    let (alive, dropped) = oneshot::channel();
    let texts = stream::unfold(alive, async |alive| {
        sleep(Duration::from_millis(10)).await;
        Some((String::new(), alive))
    });
    (texts, dropped)
}

#[tokio::test(start_paused = true)]
async fn the_deadline_ends_an_upload_to_a_tonic_server() {
    for holds_responses in [true, false] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let incoming = stream::iter([io::Result::Ok(far)]).chain(stream::pending());
        tokio::spawn(tonic::transport::Server::builder().add_service(echo()).serve_with_incoming(incoming));
        let only = std::sync::Mutex::new(Some(near));
        let open =
            move |_, _| std::future::ready(only.lock().unwrap().take().ok_or(io::ErrorKind::NotConnected.into()));
        let client = Client::builder().servers(["http://127.0.0.1:1"]).connect_with(open).build().await.unwrap();

        let ((texts, dropped), began) = (endless(), Instant::now());
        let mut request = tonic::Request::new(texts.map(|text| Text { text }));
        request.set_timeout(LIMIT);
        let responses = EchoClient::new(client.channel()).chat(request).await.unwrap().into_inner();
        let responses = holds_responses.then_some(responses);
        timeout(10 * SECOND, dropped).await.expect("the upload ends").unwrap_err();
        assert_eq!(began.elapsed(), LIMIT);
        if let Some(responses) = responses {
            assert_eq!(count(responses).await.unwrap_err().code(), tonic::Code::DeadlineExceeded);
        }
    }
}

#[proconsul_rpc::service]
trait Mirror {
    async fn chat(&self, texts: Streaming<String>) -> proconsul_rpc::Result<Streaming<String>> {
        Ok(texts)
    }
}

impl Mirror for () {}

#[tokio::test(start_paused = true)]
async fn the_deadline_ends_the_upload_of_a_service_trait() {
    let server = Server::builder().service(MirrorServer::new(())).in_memory().await.unwrap();
    let ((texts, dropped), began) = (endless(), Instant::now());
    let mirror = MirrorClient::new(&server.client().await.unwrap());
    let mirror = mirror.with_options(CallOptions::new().deadline(began + LIMIT));
    let _unread = mirror.chat(Streaming::new(texts.map(Ok))).await.unwrap();
    timeout(10 * SECOND, dropped).await.expect("the upload ends").unwrap_err();
    assert_eq!(began.elapsed(), LIMIT);
}
