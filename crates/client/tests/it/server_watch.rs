//! A `ServerWatch` against two fake servers, whose answers each test sets.
use std::{
    collections::VecDeque,
    convert::Infallible,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_client::{
    Backoff,
    grpc::{GrpcOptions, ServerWatch, ServerWatchOptions},
};
use proconsul_proto_public::{
    pbconnectca::{WatchRootsRequest, connect_ca_service_client::ConnectCaServiceClient},
    pbdns::{QueryRequest, dns_service_client::DnsServiceClient},
};
use tokio::{net::TcpListener, sync::watch, time::timeout};
use tonic::{Code, Status, body::Body};

/// Answers of a fake server.
#[derive(Clone, Copy, Debug)]
struct Answers {
    features: Code,
    query: Code,
    /// Code that ends its list of servers; `None`: it goes on.
    list: Option<Code>,
    /// Code that ends a caller's stream of roots; `None`: it goes on.
    roots: Option<Code>,
}

const ALL_GOOD: Answers = Answers { features: Code::Ok, query: Code::Ok, list: None, roots: None };

/// Body with these messages, and the code that ends it.
struct Answer {
    messages: VecDeque<Bytes>,
    end: Option<BoxFuture<'static, Code>>,
}

impl http_body::Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(message) = self.messages.pop_front() {
            return Poll::Ready(Some(Ok(Frame::data(message))));
        }
        let Some(end) = &mut self.end else { return Poll::Ready(None) };
        let code = ready!(end.as_mut().poll(cx));
        self.end = None;
        let mut trailers = HeaderMap::new();
        Status::new(code, "played").add_header(&mut trailers)?;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}

/// A message as it is sent: its length, then its fields.
fn message(fields: &[u8]) -> Bytes {
    [&[0, 0, 0, 0, fields.len() as u8], fields].concat().into()
}

/// Fake server of a cluster whose servers have the addresses 127.0.0.1 and 127.0.0.2 and one port.
struct FakeServer {
    address: String,
    answers: watch::Sender<Answers>,
    open_connections: AtomicUsize,
}

impl FakeServer {
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let answers = *self.answers.borrow();
        let until = |end: fn(&Answers) -> Option<Code>| -> BoxFuture<'static, Code> {
            let mut answers = self.answers.subscribe();
            Box::pin(async move {
                end(&answers.wait_for(|answers| end(answers).is_some()).await.expect("it is here")).expect("a code")
            })
        };
        let (code, fields, end): (_, Vec<u8>, BoxFuture<'static, Code>) = match request.uri().path().rsplit('/').next()
        {
            // The feature is `WATCH_SERVERS`.
            Some("GetSupportedDataplaneFeatures") => {
                (answers.features, b"\x0a\x04\x08\x01\x10\x01".into(), Box::pin(async { Code::Ok }))
            }
            Some("WatchServers") => {
                (Code::Ok, b"\x0a\x0b\x12\x09127.0.0.1\x0a\x0b\x12\x09127.0.0.2".into(), until(|answers| answers.list))
            }
            Some("WatchRoots") => (Code::Ok, Vec::new(), until(|answers| answers.roots)),
            Some("Query") => (answers.query, Vec::new(), Box::pin(async { Code::Ok })),
            other => panic!("{other:?} is not played"),
        };
        if code != Code::Ok {
            return Status::new(code, "played").into_http();
        }
        let body = Body::new(Answer { messages: [message(&fields)].into(), end: Some(end) });
        Response::builder().header("content-type", "application/grpc").body(body).expect("a response")
    }

    async fn start(listener: TcpListener) -> Arc<Self> {
        let address = listener.local_addr().expect("an address").to_string();
        let server = Arc::new(Self { address, answers: watch::Sender::new(ALL_GOOD), open_connections: 0.into() });
        let answering = Arc::clone(&server);
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let (answering, counting) = (Arc::clone(&answering), Arc::clone(&answering));
                let answers = service_fn(move |request| {
                    let answering = Arc::clone(&answering);
                    async move { Ok::<_, Infallible>(answering.answer(request).await) }
                });
                let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(tcp), answers);
                tokio::spawn(async move {
                    counting.open_connections.fetch_add(1, SeqCst);
                    let _closed = connection.await;
                    counting.open_connections.fetch_sub(1, SeqCst);
                });
            }
        });
        server
    }

    fn tell(&self, answers: Answers) {
        self.answers.send_replace(answers);
    }
}

/// Starts a cluster of two servers.
async fn cluster() -> [Arc<FakeServer>; 2] {
    loop {
        let one = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = one.local_addr().expect("an address").port();
        // Another process may have that port on the second address.
        if let Ok(two) = TcpListener::bind(("127.0.0.2", port)).await {
            return [FakeServer::start(one).await, FakeServer::start(two).await];
        }
    }
}

fn watching(cluster: &[Arc<FakeServer>], retries: bool) -> ServerWatch {
    let short = Backoff { first: Duration::from_millis(10), most: Duration::from_millis(20) };
    let channel = GrpcOptions { retries, random: || 0, ..GrpcOptions::default() };
    let options = ServerWatchOptions { backoff: short, channel, ..ServerWatchOptions::default() };
    ServerWatch::start(cluster.iter().map(|server| server.address.clone()), options).expect("no token")
}

/// The server in use, and the other.
async fn in_use<'c>(
    watch: &ServerWatch,
    cluster: &'c [Arc<FakeServer>; 2],
) -> (&'c Arc<FakeServer>, &'c Arc<FakeServer>) {
    let current = timeout(Duration::from_secs(20), watch.current()).await.expect("a server");
    let [one, two] = cluster;
    if *current.server == *one.address { (one, two) } else { (two, one) }
}

async fn moved_to(watch: &ServerWatch, server: &FakeServer) {
    let mut changes = watch.changes();
    let is_there = changes.wait_for(|now| now.as_ref().is_some_and(|now| *now.server == *server.address));
    drop(timeout(Duration::from_secs(20), is_there).await.expect("it moves").expect("the watch goes on"));
}

async fn stays(watch: &ServerWatch) {
    let mut changes = watch.changes();
    changes.mark_unchanged();
    assert!(timeout(Duration::from_millis(200), changes.changed()).await.is_err(), "it stays where it is");
}

async fn ask(watch: &ServerWatch) -> Code {
    let asked = DnsServiceClient::new(watch.channel()).query(QueryRequest::default()).await;
    asked.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test]
async fn a_call_that_a_server_has_no_room_for_is_answered_by_another() {
    let cluster = cluster().await;
    let watch = watching(&cluster, true);
    let (first, second) = in_use(&watch, &cluster).await;
    first.tell(Answers { query: Code::ResourceExhausted, ..ALL_GOOD });
    assert_eq!(ask(&watch).await, Code::Ok);
    moved_to(&watch, second).await;
    // The caller gets the error where no server has room.
    second.tell(Answers { query: Code::ResourceExhausted, ..ALL_GOOD });
    assert_eq!(ask(&watch).await, Code::ResourceExhausted);
}

#[tokio::test]
async fn without_retries_the_caller_is_told_and_the_watch_moves() {
    let cluster = cluster().await;
    let watch = watching(&cluster, false);
    let (first, second) = in_use(&watch, &cluster).await;
    for code in [Code::Unavailable, Code::Internal, Code::PermissionDenied, Code::Unauthenticated, Code::Aborted] {
        first.tell(Answers { query: code, ..ALL_GOOD });
        assert_eq!(ask(&watch).await, code);
        stays(&watch).await;
    }
    first.tell(Answers { query: Code::ResourceExhausted, ..ALL_GOOD });
    assert_eq!(ask(&watch).await, Code::ResourceExhausted);
    moved_to(&watch, second).await;
    assert_eq!(ask(&watch).await, Code::Ok);
}

#[tokio::test]
async fn a_stream_that_is_ended_for_want_of_room_moves_the_watch_once() {
    let cluster = cluster().await;
    let watch = watching(&cluster, true);
    let (first, second) = in_use(&watch, &cluster).await;
    let mut streams = Vec::new();
    for _ in 0..2 {
        let opened = ConnectCaServiceClient::new(watch.channel()).watch_roots(WatchRootsRequest::default()).await;
        let mut stream = opened.expect("a stream").into_inner();
        assert!(stream.message().await.expect("a message").is_some());
        streams.push(stream);
    }
    first.tell(Answers { roots: Some(Code::ResourceExhausted), ..ALL_GOOD });
    for (turn, stream) in streams.iter_mut().enumerate() {
        assert_eq!(stream.message().await.expect_err("its end").code(), Code::ResourceExhausted);
        moved_to(&watch, second).await;
        if turn == 1 {
            // The other server has nothing to do with it.
            stays(&watch).await;
        }
    }
}

#[tokio::test]
async fn a_server_that_refuses_or_ends_the_watch_is_left_whatever_it_says() {
    for code in
        [Code::ResourceExhausted, Code::Unavailable, Code::PermissionDenied, Code::Unimplemented, Code::Internal]
    {
        let cluster = cluster().await;
        cluster[0].tell(Answers { features: code, ..ALL_GOOD });
        let watch = watching(&cluster, true);
        moved_to(&watch, &cluster[1]).await;
        cluster[0].tell(ALL_GOOD);
        cluster[1].tell(Answers { list: Some(code), ..ALL_GOOD });
        moved_to(&watch, &cluster[0]).await;
    }
    let cluster = cluster().await;
    let watch = watching(&cluster, true);
    let (first, second) = in_use(&watch, &cluster).await;
    first.tell(Answers { list: Some(Code::Ok), ..ALL_GOOD });
    moved_to(&watch, second).await;
}

#[tokio::test]
async fn calls_share_the_connection_of_the_watch_which_closes_when_its_server_sheds_load() {
    let cluster = cluster().await;
    // The watch does not get to another server.
    let backoff = Backoff { first: Duration::from_secs(3600), most: Duration::from_secs(3600) };
    let channel = GrpcOptions { retries: false, ..GrpcOptions::default() };
    let options = ServerWatchOptions { backoff, channel, ..ServerWatchOptions::default() };
    let watch = ServerWatch::start([cluster[0].address.clone()], options).expect("no token");
    assert_eq!(ask(&watch).await, Code::Ok);
    assert_eq!(cluster[0].open_connections.load(SeqCst), 1);
    cluster[0].tell(Answers { query: Code::ResourceExhausted, ..ALL_GOOD });
    assert_eq!(ask(&watch).await, Code::ResourceExhausted);
    proconsul_testkit::until("the connection closes", async || cluster[0].open_connections.load(SeqCst) == 0).await;
}

#[tokio::test]
async fn no_call_goes_to_a_server_that_has_not_passed_the_check_of_its_features() {
    let cluster = cluster().await;
    for server in &cluster {
        server.tell(Answers { features: Code::PermissionDenied, ..ALL_GOOD });
    }
    let watch = watching(&cluster, true);
    let mut request = tonic::Request::new(QueryRequest::default());
    request.set_timeout(Duration::from_millis(200));
    let status = DnsServiceClient::new(watch.channel()).query(request).await.expect_err("no server is in use");
    assert_eq!(status.code(), Code::DeadlineExceeded);
    cluster[1].tell(ALL_GOOD);
    assert_eq!(ask(&watch).await, Code::Ok);
}
