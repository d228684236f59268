//! The timeouts of `http_config`, with paused time.
use std::time::Duration;

use http_body_util::BodyExt;
use tokio::time::{Instant, sleep};

use super::{
    connections::Api,
    fixture::{get, http2, http2_request, put},
};
use crate::Settings;

const LIMIT: Duration = Duration::from_secs(3);

fn snapshot_request() -> http::Request<http_body_util::Full<bytes::Bytes>> {
    http::Request::get("http://a/v1/snapshot").body(Default::default()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_slow_head_or_body_gets_408_at_its_timeout() {
    for (settings, input) in [
        (Settings { read_header_timeout: LIMIT, ..Settings::default() }, "GET / HT".to_owned()),
        (Settings { read_timeout: LIMIT, ..Settings::default() }, "GET / HT".to_owned()),
        (Settings { read_timeout: LIMIT, ..Settings::default() }, put("a", 10)),
    ] {
        let mut client = Api::with(settings).await.connect();
        let started = Instant::now();
        client.send(&input).await;
        assert!(client.response().await.starts_with("408"));
        assert_eq!(started.elapsed().as_secs(), LIMIT.as_secs());
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_write_timeout_ends_a_blocking_query_or_a_stream() {
    let api = Api::with(Settings { read_timeout: LIMIT, idle_timeout: LIMIT, ..Settings::default() }).await;
    let (mut client, mut sender) = (api.connect(), http2(api.socket(1 << 20)).await);
    client.send(&get("a", "&index=1")).await;
    let query = sender.send_request(http2_request("GET", "a?index=1"));
    let stream = sender.send_request(snapshot_request()).await.unwrap();
    sleep(Duration::from_secs(24 * 3600)).await;
    api.server.until_waiting(3).await;
    api.server.release();
    assert_eq!(client.response().await, "200 a by default");
    assert_eq!(query.await.unwrap().status(), 200);

    drop(stream);
    sleep(2 * LIMIT).await;
    assert_eq!(client.response().await, "");
    assert!(sender.is_closed());
}

#[tokio::test(start_paused = true)]
async fn the_write_timeout_ends_reads_and_spares_writes() {
    let api = Api::with(Settings { write_timeout: LIMIT, ..Settings::default() }).await;
    let (mut reader, mut writer) = (api.connect(), api.connect());
    writer.send(&put("slow", 0)).await;
    reader.send(&get("a", "&index=1")).await;
    assert_eq!(reader.response().await, "503 The request took longer than http_config.write_timeout");
    assert_eq!(reader.read_key("b").await, "200 b by default");
    let stream = http2(api.socket(1 << 20)).await.send_request(snapshot_request()).await.unwrap();
    assert!(stream.collect().await.is_err());
    api.server.release();
    assert_eq!(writer.response().await, "200 true");
}
