//! HTTP/1 and HTTP/2 on in-memory sockets, with paused time.
use std::{sync::Arc, time::Duration};

use http_body_util::BodyExt;
use tokio::{
    io::{AsyncWriteExt, DuplexStream},
    time::sleep,
};

use super::fixture::{Client, FakeServer, get, http2, http2_request, put};
use crate::{
    Settings,
    clients::{BufferReservation, Clients},
    connection,
    state::State,
};

/// A write that waits, without the last chunk of its body.
const CHUNKED_WRITE: &str = "PUT /v1/kv/slow HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n";

pub(super) struct Api {
    pub(super) server: Arc<FakeServer>,
    state: Arc<State>,
    clients: Arc<Clients>,
}

impl Api {
    pub(super) async fn start() -> Self {
        Self::with(Settings { max_header_bytes: 200_000, ..Settings::default() }).await
    }

    pub(super) async fn with(settings: Settings) -> Self {
        let (server, agent) = FakeServer::start().await;
        Self { server, state: Arc::new(State::new(agent, settings)), clients: Clients::new(0, 0) }
    }

    /// Opens a connection that holds `capacity` unread bytes in each direction.
    pub(super) fn socket(&self, capacity: usize) -> DuplexStream {
        let (client, server) = tokio::io::duplex(capacity);
        let admission = self.clients.admit(None).unwrap();
        tokio::spawn(connection::serve(Arc::clone(&self.state), admission, connection::Stream::new(server), None));
        client
    }

    pub(super) fn connect(&self) -> Client {
        Client::new(self.socket(1 << 20))
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_around_a_blocking_query_keep_their_order_however_they_are_cut() {
    let requests =
        [get("a", ""), put("b", 3) + "xyz\r\n", get("c", "&index=1"), get("d", "&index=1&token=t"), get("e", "")]
            .concat();
    for (piece, capacity) in [(1, 1 << 20), (7, 1 << 20), (60, 1 << 20), (1000, 1 << 20), (1000, requests.len())] {
        let api = Api::start().await;
        let mut client = Client::new(api.socket(capacity));
        for bytes in requests.as_bytes().chunks(piece) {
            client.send(str::from_utf8(bytes).unwrap()).await;
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!([client.response().await, client.response().await], ["200 a by default", "200 true"]);
        api.server.until_waiting(1).await;
        api.server.release();
        for expected in ["200 c by default", "200 d by t", "200 e by default"] {
            assert_eq!(client.response().await, expected, "pieces of {piece}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pipelined_request_may_have_raw_quotes_after_any_kind_of_body() {
    let quoted = get("a", "&token=\"t\"");
    let chunked = "PUT /v1/kv/b HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nx\r\n\r\n\r\n0\r\n";
    for (first, response) in [
        (quoted.clone(), "200 a by \"t\""),
        (put("b", quoted.len()) + &quoted, "200 true"),
        (put("b", 5000) + &"x".repeat(5000), "200 true"),
        (format!("{chunked}\r\n"), "200 true"),
        (format!("{chunked}Trailer: a\r\n\r\n"), "200 true"),
    ] {
        let requests = [&*first, &quoted, &quoted].concat();
        let api = Api::start().await;
        for cut in (first.len() - 5..first.len() + 2).chain([0]) {
            let mut client = api.connect();
            client.send(&requests[..cut]).await;
            sleep(Duration::from_millis(1)).await;
            client.send(&requests[cut..]).await;
            for expected in [response, "200 a by \"t\"", "200 a by \"t\""] {
                assert_eq!(client.response().await, expected, "{first:.90} cut at {cut}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_keeps_the_version_and_the_connection_header_of_its_request() {
    for (version, header, stays_open) in [
        ("1.1", "", true),
        ("1.1", "Connection: close\r\n", false),
        ("1.0", "", false),
        ("1.0", "Connection: keep-alive\r\n", true),
    ] {
        let api = Api::start().await;
        let mut client = api.connect();
        client
            .send(&format!("GET /v1/kv/a?raw&index=1 HTTP/{version}\r\nHost: a\r\nX-Consul-Token: t\r\n{header}\r\n"))
            .await;
        api.server.until_waiting(1).await;
        sleep(Duration::from_secs(600)).await;
        api.server.release();
        assert_eq!(client.response().await, "200 a by t");
        assert_eq!(client.read_key("b").await == "200 b by default", stays_open, "{version} {header}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_and_a_stream_are_dropped_when_their_client_goes() {
    let api = Api::start().await;
    for request in
        [get("a", "&index=1"), get("a", "&index=1") + "GET", "GET /v1/snapshot HTTP/1.1\r\nHost: a\r\n\r\n".into()]
    {
        let mut client = api.connect();
        client.send(&request).await;
        api.server.until_waiting(1).await;
        drop(client);
        api.server.until_waiting(0).await;
    }
    let response = http2(api.socket(1 << 20)).await.send_request(http2_request("GET", "a?index=1"));
    api.server.until_waiting(1).await;
    drop(response);
    api.server.until_waiting(0).await;
    sleep(Duration::from_secs(5)).await;
    assert!(api.clients.are_gone());
}

#[tokio::test(start_paused = true)]
async fn a_write_runs_to_its_end_if_its_client_goes_right_after_the_request() {
    let api = Api::start().await;
    let mut client = api.connect();
    client.send(&(put("slow", 1) + "x")).await;
    let response = http2(api.socket(1 << 20)).await.send_request(http2_request("PUT", "slow"));
    api.server.until_waiting(2).await;
    drop((client, response));
    sleep(Duration::from_secs(5)).await;
    api.server.release();
    api.server.until_waiting(0).await;
    assert_eq!(api.server.written.lock().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_its_client_gives_up_is_cancelled() {
    let api = Api::start().await;
    let (mut gone, mut half_closed) = (api.connect(), api.connect());
    gone.send(&(put("slow", 1) + "x\r\n")).await;
    half_closed.send(&format!("{CHUNKED_WRITE}0\r\n\r\n")).await;
    let response = http2(api.socket(1 << 20)).await.send_request(http2_request("PUT", "slow"));
    api.server.until_waiting(3).await;
    sleep(Duration::from_secs(1)).await;
    drop((gone, response));
    half_closed.0.shutdown().await.unwrap();
    api.server.until_waiting(0).await;
    assert!(half_closed.response().await.starts_with("499 the client has closed its connection"));
    assert!(api.server.written.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_write_that_cannot_overwrite_a_later_one_goes_on_although_its_client_gives_up() {
    for request in [
        "POST /v1/operator/keyring",
        "PUT /v1/session/destroy/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "DELETE /v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "PUT /v1/kv/slow?cas=7",
    ] {
        let api = Api::start().await;
        let mut client = api.connect();
        client.send(&format!("{request} HTTP/1.1\r\nHost: a\r\nContent-Length: 11\r\n\r\n{{\"Key\":\"a\"}}")).await;
        api.server.until_waiting(1).await;
        sleep(Duration::from_secs(1)).await;
        drop(client);
        sleep(Duration::from_secs(1)).await;
        api.server.until_waiting(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_close_after_a_slow_body_or_a_further_request_cancels_no_write() {
    for (at_once, later, writes) in [
        (put("slow", 1), "x".into(), 1),
        (CHUNKED_WRITE.into(), "0\r\n\r\n".into(), 1),
        (put("slow", 1) + "x", put("b", 1) + "x", 2),
    ] {
        let api = Api::start().await;
        let mut client = api.connect();
        client.send(&at_once).await;
        sleep(Duration::from_secs(1)).await;
        client.send(&later).await;
        client.0.shutdown().await.unwrap();
        sleep(Duration::from_secs(1)).await;
        api.server.release();
        for _ in 0..writes {
            assert_eq!(client.response().await, "200 true");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_closed_its_side_gets_its_response() {
    let api = Api::start().await;
    let mut client = api.connect();
    client.send(&get("slow", "")).await;
    client.0.shutdown().await.unwrap();
    api.server.until_waiting(1).await;
    api.server.release();
    assert_eq!(client.response().await, "200 slow by default");
}

#[tokio::test(start_paused = true)]
async fn bad_input_gets_its_status_and_writes_nothing() {
    let api = Api::start().await;
    let chunked = "PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    for (input, expected) in [
        ("hello\n".to_owned(), "400 400 Bad Request"),
        ("GET /v1/kv/a HTTP/1.1\r\nHost".into(), "408 408 Request Timeout"),
        (format!("GET / HTTP/1.1\r\nA: {}", "a".repeat(300_000)), "431 431 Request Header Fields Too Large"),
        (format!("GET / HTTP/1.1\r\n{}\r\n", "A: a\r\n".repeat(101)), "431 "),
        ("GET / HTTP/1.1\r\nno colon\r\n\r\n".into(), "400 "),
        (put("a", 10) + "short", "408 The request body arrived too slowly"),
        (format!("{chunked}zz\r\n"), "400 unexpected EOF"),
        (format!("{chunked}80001\r\n{}", "a".repeat(0x80001)), "413 Request body too large, max size: 524288 bytes."),
        (put("a", 1 << 40) + &get("b", ""), "413 Request body(1099511627776 bytes) too large"),
    ] {
        let mut client = api.connect();
        client.send(&input).await;
        let response = client.response().await;
        assert!(response.starts_with(expected), "{response:?} is not {expected:?}");
        assert_eq!(client.response().await, "", "the connection stays open after {expected}");
    }
    let mut client = api.connect();
    client.send(&(put("a", 10) + "cut off")).await;
    client.0.shutdown().await.unwrap();
    assert_eq!(client.response().await, "400 unexpected EOF");
    assert_eq!(*api.server.written.lock(), []);
}

#[tokio::test(start_paused = true)]
async fn a_body_that_trickles_is_rejected() {
    let api = Api::start().await;
    let mut client = api.connect();
    client.send(&put("a", 100)).await;
    for _ in 0..3 {
        sleep(Duration::from_millis(10_500)).await;
        client.send("x").await;
    }
    assert_eq!(client.response().await, "408 The request body arrived too slowly");
}

#[tokio::test(start_paused = true)]
async fn an_unread_body_is_never_taken_for_a_request() {
    let api = Api::start().await;
    let (mut client, body) = (api.connect(), get("smuggled", ""));
    client.send(&put("", body.len())).await;
    sleep(Duration::from_secs(1)).await;
    client.send(&body).await;
    assert_eq!(client.response().await, "400 Missing key name");
    assert_eq!(client.read_key("a").await, "200 a by default");

    client.send(&put("", body.len()).replace("Host", "Expect: 100-continue\r\nHost")).await;
    assert_eq!(client.response().await, "400 Missing key name");
    client.send(&body).await;
    assert_eq!(client.response().await, "");
}

#[tokio::test(start_paused = true)]
async fn large_heads_and_bodies_within_the_limits_are_served_and_idle_connections_stay_open() {
    let api = Api::start().await;
    let mut client = api.connect();
    client.send(&get("a", "").replace("Host", &format!("A: {}\r\nHost", "a".repeat(190_000)))).await;
    assert_eq!(client.response().await, "200 a by default");
    client.send(&put("b", 512 << 10).replace("Host", "Expect: 100-continue\r\nHost")).await;
    assert_eq!(client.head().await, "HTTP/1.1 100 Continue\r\n\r\n");
    client.send(&"v".repeat(512 << 10)).await;
    assert_eq!(client.response().await, "200 true");
    assert_eq!(*api.server.written.lock(), [("b".to_owned(), 512 << 10)]);
    sleep(Duration::from_secs(24 * 3600)).await;
    assert_eq!(client.read_key("\"<é>#").await, "200 \"<é># by default");
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_only_its_request() {
    let api = Api::start().await;
    let mut client = api.connect();
    assert!(client.read_key("panic").await.starts_with("500 Internal error"));
    assert_eq!(client.read_key("a").await, "200 a by default");

    let mut sender = http2(api.socket(1 << 20)).await;
    let waiting = sender.send_request(http2_request("GET", "a?raw&index=1"));
    assert_eq!(sender.send_request(http2_request("GET", "panic")).await.unwrap().status(), 500);
    api.server.release();
    assert_eq!(waiting.await.unwrap().collect().await.unwrap().to_bytes(), "a by default");
}

#[tokio::test(start_paused = true)]
async fn the_query_wins_over_the_header_and_the_header_over_a_bearer_token() {
    let api = Api::start().await;
    let mut client = api.connect();
    for (query, headers, token) in [
        ("&token=q", "X-Consul-Token: h\r\n", "q"),
        ("&token=", "X-Consul-Token: h\r\nAuthorization: Bearer b\r\n", "h"),
        ("", "X-Consul-Token:\r\nAuthorization: bEARER   b c\r\n", "b"),
        ("", "Authorization: Basic b\r\n", "default"),
    ] {
        client.send(&get("a", query).replace("Host", &format!("{headers}Host"))).await;
        assert_eq!(client.response().await, format!("200 a by {token}"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_head_of_a_waiting_request_is_charged_to_its_client() {
    let api = Api::start().await;
    let other_connection = api.clients.admit(None).unwrap();
    let mut other_buffers = BufferReservation::new(&other_connection.connection);
    assert!(other_buffers.grow_to((128 << 20) - 40_000));
    let padding = "a".repeat(40_000);
    let large = |target| {
        let mut request = http2_request("GET", target);
        request.headers_mut().insert("padding", padding.parse().unwrap());
        request
    };
    let mut sender = http2(api.socket(1 << 20)).await;
    let waiting = sender.send_request(large("a?index=1"));
    api.server.until_waiting(1).await;
    assert_eq!(sender.send_request(large("a")).await.unwrap().status(), 429);
    assert_eq!(sender.send_request(http2_request("GET", "a")).await.unwrap().status(), 200);
    api.server.release();
    assert_eq!(waiting.await.unwrap().status(), 200);
    assert_eq!(sender.send_request(large("a")).await.unwrap().status(), 200);
}

#[tokio::test(start_paused = true)]
async fn a_large_service_definition_is_authorised_before_it_is_validated() {
    let api = Api::start().await;
    let mut client = api.connect();
    // The fake host resolves no token.
    for (padding, expected) in [(0, "400 Invalid service address"), (32 << 10, "500 No cluster leader")] {
        let body = format!(r#"{{"Name": "a", "Address": "0.0.0.0"}}{}"#, " ".repeat(padding));
        client.send(&(put("a", body.len()).replace("kv/a", "agent/service/register") + &body)).await;
        let response = client.response().await;
        assert!(response.starts_with(expected), "{response:?} is not {expected:?}");
    }
}
