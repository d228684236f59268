//! A backend and a host that tests control, and a client that speaks HTTP/1 byte by byte.
#[path = "../../../agent/src/host/test_stub.rs"]
mod test_stub;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_agent::{Agent, host::AclFacts};
use proconsul_backend::{CallError, EncodedBackend, EncodedCall, EncodedReply, SharedBackend};
use proconsul_msgpack::{from_bytes, to_vec};
use proconsul_structs::{
    Token,
    kvs::{DirEntry, IndexedDirEntries, KeyRequest, KvsRequest},
    query::QueryMeta,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    sync::watch,
};

use self::test_stub::StubHost;

/// A key/value store in which every key has the value `KEY by TOKEN`.
///
/// Blocking queries, keyring operations and calls for the key `slow` wait until [`FakeServer::release`]. The key `panic` panics. A
/// snapshot never ends.
#[derive(Default)]
pub(super) struct FakeServer {
    /// Has a receiver for each call that waits.
    released: watch::Sender<bool>,
    pub(super) written: Mutex<Vec<(String, usize)>>,
}

impl FakeServer {
    pub(super) async fn start() -> (Arc<Self>, Agent) {
        let server = Arc::new(Self::default());
        let backend = SharedBackend::new(Handle(Arc::clone(&server)));
        let released = server.released.clone();
        let host = Arc::new(StubHost {
            acl: AclFacts::new(true, false),
            token: Box::new(|kind| Token::new(kind.as_str())),
            rights: Box::new(|_| Box::pin(async { Err(CallError::NoLeader) })),
            snapshot: Box::new(move |()| {
                let waiting = released.subscribe();
                let chunks = futures_util::stream::once(async move {
                    let _waiting = waiting;
                    std::future::pending::<std::io::Result<Bytes>>().await
                });
                Box::pin(tokio_util::io::StreamReader::new(chunks))
            }),
            ..StubHost::named("node1")
        });
        (server, Agent::start(Default::default(), backend, host).await.unwrap())
    }

    pub(super) fn release(&self) {
        self.released.send_replace(true);
    }

    /// Returns once this many calls wait.
    pub(super) async fn until_waiting(&self, count: usize) {
        for _ in 0..2000 {
            if self.released.receiver_count() == count {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        panic!("{} calls wait, not {count}", self.released.receiver_count());
    }

    async fn call(&self, call: EncodedCall) -> Result<Bytes, CallError> {
        let wait = async || drop(self.released.subscribe().wait_for(|is_released| *is_released).await);
        let reply = match call.method.name {
            "KVS.Get" => {
                let KeyRequest { key, query_options: options, .. } = from_bytes(&call.body).unwrap();
                assert!(key != "panic", "a test asked for a panic");
                if options.min_query_index > 0 || key == "slow" {
                    wait().await;
                }
                let value = Some(format!("{key} by {}", options.token.reveal()).into());
                let entries = Some(vec![DirEntry { key, value, ..DirEntry::default() }]);
                to_vec(&IndexedDirEntries { entries, query_meta: QueryMeta::default() })
            }
            "KVS.Apply" => {
                let entry = from_bytes::<KvsRequest>(&call.body).unwrap().dir_ent;
                if entry.key == "slow" {
                    wait().await;
                }
                self.written.lock().push((entry.key.to_string(), entry.value.unwrap_or_default().len()));
                to_vec(&true)
            }
            "Internal.KeyringOperation" | "Session.Apply" | "ACL.TokenDelete" => {
                wait().await;
                return Err(CallError::NoLeader);
            }
            _ => return Err(CallError::NoLeader),
        };
        Ok(reply.unwrap().into())
    }
}

struct Handle(Arc<FakeServer>);

impl EncodedBackend for Handle {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        Box::pin(self.0.call(call))
    }
}

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// An HTTP/1 client.
pub(super) struct Client(pub(super) BufReader<Box<dyn Socket>>);

impl Client {
    pub(super) fn new(socket: impl Socket + 'static) -> Self {
        Self(BufReader::new(Box::new(socket)))
    }

    pub(super) async fn send(&mut self, bytes: &str) {
        self.0.write_all(bytes.as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// Reads the head of a response; empty if the connection has ended.
    pub(super) async fn head(&mut self) -> String {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && self.0.read_line(&mut head).await.is_ok_and(|count| count > 0) {}
        head
    }

    /// Reads a response as `STATUS BODY`; empty if the connection has ended.
    pub(super) async fn response(&mut self) -> String {
        let head = self.head().await;
        let Some(status) = head.get(9..12) else { return head };
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
        let mut body = String::new();
        let mut reader = (&mut self.0).take(length.map_or(u64::MAX, |length| length.parse().unwrap()));
        reader.read_to_string(&mut body).await.unwrap();
        format!("{status} {body}")
    }

    /// Reads a key, and returns the response.
    pub(super) async fn read_key(&mut self, key: &str) -> String {
        self.send(&get(key, "")).await;
        self.response().await
    }
}

/// A request for the raw value of a key. `query` begins with `&`.
pub(super) fn get(key: &str, query: &str) -> String {
    format!("GET /v1/kv/{key}?raw{query} HTTP/1.1\r\nHost: a\r\n\r\n")
}

/// The head of a write whose body has `length` bytes.
pub(super) fn put(key: &str, length: usize) -> String {
    format!("PUT /v1/kv/{key} HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n")
}

/// Opens an HTTP/2 connection.
pub(super) async fn http2(
    socket: impl Socket + 'static,
) -> hyper::client::conn::http2::SendRequest<http_body_util::Full<Bytes>> {
    use hyper_util::rt::{TokioExecutor, TokioIo};
    let socket: Box<dyn Socket> = Box::new(socket);
    let (sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
    tokio::spawn(connection);
    sender
}

pub(super) fn http2_request(method: &str, key_and_query: &str) -> http::Request<http_body_util::Full<Bytes>> {
    http::Request::builder()
        .method(method)
        .uri(format!("http://a/v1/kv/{key_and_query}"))
        .body(Default::default())
        .unwrap()
}
