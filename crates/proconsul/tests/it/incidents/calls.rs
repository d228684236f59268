//! Calls on the server port as any program may send them, and the audit events that they leave.
use std::{
    fs::File,
    io::{BufRead, BufReader},
    net::TcpStream,
    time::Instant,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_msgpack::{Decoder, Value as Packed, to_vec};
use proconsul_types::RequestSeq;
use serde::Serialize;
use serde_json::Value;

use super::site::Host;
use crate::support::{PROMPTLY, back_off, raw};

/// First bytes of net/rpc and of gRPC on the server port.
const NETRPC: u8 = 0;
const GRPC: u8 = 8;

/// Follows the audit log of a host.
pub(super) struct Events<'a> {
    host: &'a Host,
    file: BufReader<File>,
}

impl Events<'_> {
    /// Returns the payloads of the second events since the last call. A request of its own marks their end.
    pub(super) fn completed(&mut self) -> Vec<Value> {
        let mark = format!("mark-{}", fastrand::u64(..));
        self.host.send("GET", &mark, &[], "");
        let began = Instant::now();
        let mut events = Vec::new();
        loop {
            let mut line = Vec::new();
            while self.file.read_until(b'\n', &mut line).is_ok() && !line.ends_with(b"\n") {
                assert!(began.elapsed() < PROMPTLY, "the audit log has no {mark}");
                back_off(began);
            }
            let line = String::from_utf8(line).unwrap();
            match line.ends_with("\"OperationComplete\"}}\n") {
                true if line.contains(&mark) => return events,
                true if !line.contains("/v1/mark-") => events.push(line.parse::<Value>().unwrap()["payload"].take()),
                _ => {}
            }
        }
    }

    /// Returns the one new event whose endpoint begins so.
    #[track_caller]
    pub(super) fn only(&mut self, endpoint: &str) -> Value {
        let all = self.completed();
        let found: Vec<_> =
            all.iter().filter(|it| it["request"]["endpoint"].as_str().unwrap().starts_with(endpoint)).collect();
        assert_eq!(found.len(), 1, "{endpoint}: {all:?}");
        found[0].clone()
    }
}

impl Host {
    /// Follows the audit log from now on.
    pub(super) fn events(&self) -> Events<'_> {
        let mut events = Events { host: self, file: BufReader::new(File::open(self.path("log/audit.json")).unwrap()) };
        events.completed();
        events
    }

    /// Sends a call of net/rpc on a new connection.
    pub(super) fn begin_rpc(&self, method: &str, body: &impl Serialize) -> TcpStream {
        let mut bytes = vec![NETRPC];
        proconsul_netrpc::internal::write_request_header(&mut bytes, method, RequestSeq(1), None);
        bytes.extend(to_vec(body).unwrap());
        raw::dial(self.listening("rpc").parse().unwrap(), &bytes)
    }

    /// Makes a call of net/rpc, and returns its error and its reply.
    pub(super) fn rpc(&self, method: &str, body: &impl Serialize) -> (String, Packed) {
        let mut connection = BufReader::new(self.begin_rpc(method, body));
        let mut bytes = Vec::new();
        loop {
            let more = connection.fill_buf().unwrap();
            assert!(!more.is_empty(), "{method} has no response");
            bytes.extend_from_slice(more);
            connection.consume(connection.buffer().len());
            let mut decoder = Decoder::new(&bytes);
            if let Ok(header) = decoder.decode::<Packed>()
                && let Ok(reply) = decoder.decode()
            {
                return (header.get("Error").and_then(Packed::as_str).unwrap_or_default().to_owned(), reply);
            }
        }
    }

    /// Makes a unary gRPC call with each of these tokens in its metadata.
    /// Returns the message of an error in the head of the response.
    pub(super) fn grpc(&self, path: &str, tokens: &[&str], message: &[u8]) -> String {
        let (port, first) = if path.contains(".internal.") { ("rpc", &[GRPC][..]) } else { ("grpc", &[][..]) };
        let connection = raw::dial(self.listening(port).parse().unwrap(), first);
        connection.set_nonblocking(true).unwrap();
        let head = hyper::Request::post(format!("http://server{path}")).header("content-type", "application/grpc");
        let head = tokens.iter().fold(head, |head, token| head.header("x-consul-token", *token));
        let framed = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat();
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let io = TokioIo::new(tokio::net::TcpStream::from_std(connection).unwrap());
            let (mut sender, driver) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
            tokio::spawn(driver);
            let response = sender.send_request(head.body(Full::new(Bytes::from(framed))).unwrap()).await.unwrap();
            let error = response.headers().get("grpc-message").map(|text| text.to_str().unwrap().to_owned());
            response.into_body().collect().await.unwrap();
            error.unwrap_or_default()
        })
    }
}

/// Encodes a short protobuf field of bytes.
pub(super) fn proto_field(number: u8, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let length = i8::try_from(bytes.as_ref().len()).unwrap().cast_unsigned();
    [&[number << 3 | 2, length], bytes.as_ref()].concat()
}
