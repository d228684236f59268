//! What HTTP/2 needs to equal HTTP/1, with a client that sends frames as they are given.
use http_body_util::BodyExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::{
    connections::Api,
    fixture::{http2, http2_request},
};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const GO_AWAY: u8 = 7;
const END_STREAM: u8 = 1;

struct RawClient {
    socket: DuplexStream,
    encoder: loona_hpack::Encoder<'static>,
    decoder: loona_hpack::Decoder<'static>,
}

impl RawClient {
    async fn connect(api: &Api) -> Self {
        let (encoder, decoder) = (loona_hpack::Encoder::new(), loona_hpack::Decoder::new());
        let mut client = Self { socket: api.socket(1 << 20), encoder, decoder };
        client.socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        client.send(4, 0, 0, b"").await;
        client
    }

    /// It never waits, so the server gets all frames since the last read at once.
    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let frame =
            [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        tokio::task::unconstrained(self.socket.write_all(&frame)).await.unwrap();
    }

    /// A request with further `fields` has a body.
    async fn request(&mut self, stream: u32, method: &str, path: &str, fields: &[(&str, &str)]) {
        let pseudo = [(":method", method), (":scheme", "http"), (":authority", "a"), (":path", path)];
        let block =
            self.encoder.encode(pseudo.iter().chain(fields).map(|(name, value)| (name.as_bytes(), value.as_bytes())));
        self.send(HEADERS, 4 | u8::from(fields.is_empty()), stream, &block).await;
    }

    /// Reads up to the end of a response or of an interim response, and returns the status and the body.
    async fn response(&mut self) -> String {
        let mut text = String::new();
        loop {
            let mut head = [0; 9];
            self.socket.read_exact(&mut head).await.unwrap();
            let mut payload = vec![0; u16::from_be_bytes([head[1], head[2]]).into()];
            self.socket.read_exact(&mut payload).await.unwrap();
            match head[3] {
                HEADERS => text = String::from_utf8(self.decoder.decode(&payload).unwrap().remove(0).1).unwrap() + " ",
                DATA => text += str::from_utf8(&payload).unwrap(),
                GO_AWAY => return format!("go away {}", payload[7]),
                RESET if payload[3] != 0 => return format!("reset {}", payload[3]),
                _ => continue,
            }
            if head[4] & END_STREAM != 0 || text == "100 " {
                return text;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_may_have_the_characters_that_http1_accepts() {
    let mut client = RawClient::connect(&Api::start().await).await;
    for stream in [1, 3] {
        client.request(stream, "GET", "/v1/kv/<é>#`?raw&token=\"t\"", &[]).await;
        assert_eq!(client.response().await, "200 <é>#` by \"t\"");
    }
}

#[tokio::test(start_paused = true)]
async fn the_response_to_head_has_a_length_and_no_body() {
    let api = Api::start().await;
    let mut client = RawClient::connect(&api).await;
    client.request(1, "HEAD", "/", &[]).await;
    assert_eq!(client.response().await, "200 ");
    let response = http2(api.socket(1 << 20)).await.send_request(http2_request("HEAD", "a")).await.unwrap();
    assert_eq!(response.headers()["content-length"], "method HEAD not allowed".len().to_string());
    assert!(response.headers().contains_key("date"));
}

#[tokio::test(start_paused = true)]
async fn a_body_is_asked_for_only_if_the_handler_reads_it() {
    let api = Api::start().await;
    let mut client = RawClient::connect(&api).await;
    let fields = [("expect", "100-Continue"), ("content-length", "1")];
    client.request(1, "PUT", "/v1/kv/a", &fields).await;
    assert_eq!(client.response().await, "100 ");
    client.send(DATA, END_STREAM, 1, b"x").await;
    assert_eq!(client.response().await, "200 true");
    client.request(3, "PUT", "/v1/kv/", &fields).await;
    assert_eq!(client.response().await, "400 Missing key name");
}

#[tokio::test(start_paused = true)]
async fn a_body_that_a_reset_cuts_off_is_not_written() {
    let api = Api::start().await;
    let mut client = RawClient::connect(&api).await;
    client.request(1, "PUT", "/v1/kv/a", &[("a", "b")]).await;
    client.send(DATA, 0, 1, b"half").await;
    client.send(RESET, 0, 1, &[0, 0, 0, 8]).await;
    tokio::time::sleep(std::time::Duration::from_secs(60)).await;
    assert_eq!(*api.server.written.lock(), []);
}

#[tokio::test(start_paused = true)]
async fn cancelled_queries_spare_the_others_and_a_flood_closes_the_connection() {
    for (cancelled, expected) in [(900, "200 b by default"), (3000, "go away 11")] {
        let mut client = RawClient::connect(&Api::start().await).await;
        for stream in (1..).step_by(2).take(cancelled) {
            client.request(stream, "GET", "/v1/kv/a?index=1", &[]).await;
            client.send(RESET, 0, stream, &[0, 0, 0, 8]).await;
        }
        client.request(9999, "GET", "/v1/kv/b?raw", &[]).await;
        assert_eq!(client.response().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn bodies_larger_than_the_windows_arrive() {
    let settings = crate::Settings { kv_max_value_size: 4 << 20, ..Default::default() };
    let api = Api::with(settings).await;
    let mut sender = http2(api.socket(4096)).await;
    let write = http2_request("PUT", "a").map(|_| vec![0; 3 << 20].into());
    assert_eq!(sender.send_request(write).await.unwrap().status(), 200);
    assert_eq!(*api.server.written.lock(), [("a".to_owned(), 3 << 20)]);

    let mut read = http2_request("GET", "a?raw");
    read.headers_mut().insert("x-consul-token", "t".repeat(900_000).parse().unwrap());
    let body = sender.send_request(read).await.unwrap().collect().await.unwrap().to_bytes();
    assert_eq!(body.len(), "a by ".len() + 900_000);
}
