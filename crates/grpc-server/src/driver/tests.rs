//! Whole connections, with a service whose methods show what the driver does.
mod against_hyper; // the same calls to hyper's server
mod scripted; // a scripted byte stream: system calls, buffers and back pressure
mod with_h2; // the h2 crate as the client

use std::{
    convert::Infallible,
    future::poll_fn,
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use proconsul_types::{GrpcListener::External, GrpcRow};
use tokio::sync::mpsc;
use tonic::{Status, body::Body, codegen::BoxFuture, server::NamedService};

use super::*;
use crate::Handler;

const fn streaming(name: &'static str, path: &'static str) -> GrpcRow {
    GrpcRow { server_streaming: true, ..GrpcRow::bare(name, path, &[External]) }
}

static ROWS: [GrpcRow; 6] = [
    // Responds with the whole request, its metadata included.
    GrpcRow::bare("t.T.Unary", "/t.T/Unary", &[External]),
    // Never reads its request, and never responds.
    GrpcRow::bare("t.T.Deaf", "/t.T/Deaf", &[External]),
    // Returns each piece of the request, from another task.
    streaming("t.T.Echo", "/t.T/Echo"),
    // Sends what the test puts into `Probe::feeds`.
    streaming("t.T.Feed", "/t.T/Feed"),
    streaming("t.T.Endless", "/t.T/Endless"),
    streaming("t.T.Panic", "/t.T/Panic"),
];

const ENDLESS_PIECE: &[u8] = &[7; 1000];

#[derive(Default)]
struct Probe {
    feeds: Mutex<Vec<mpsc::Sender<Frame<Bytes>>>>,
    /// Bytes taken from the bodies of `Endless`.
    produced: AtomicUsize,
}

struct TestService(Arc<Probe>);

impl NamedService for TestService {
    const NAME: &'static str = "t.T";
}

struct BodyFn<F>(F);

impl<F: FnMut(&mut Context<'_>) -> Poll<Option<Frame<Bytes>>> + Unpin> http_body::Body for BodyFn<F> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        (self.0)(cx).map(|frame| frame.map(Ok))
    }
}

fn body_fn(poll: impl FnMut(&mut Context<'_>) -> Poll<Option<Frame<Bytes>>> + Send + Unpin + 'static) -> Body {
    Body::new(BodyFn(poll))
}

fn ok() -> Frame<Bytes> {
    Frame::trailers(HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]))
}

impl Handler for TestService {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let probe = Arc::clone(&self.0);
        Box::pin(async move {
            let (head, mut body) = request.into_parts();
            let (frames, mut queued) = mpsc::channel(2);
            let from_queue = body_fn(move |cx| queued.poll_recv(cx));
            let mut response = Response::new(match head.uri.path() {
                "/t.T/Unary" => {
                    let all = body.collect().await.expect("a whole request").to_bytes();
                    [Frame::data(all), ok()].into_iter().for_each(|frame| frames.try_send(frame).expect("room"));
                    from_queue
                }
                "/t.T/Echo" => {
                    tokio::spawn(async move {
                        while let Some(Ok(frame)) = body.frame().await {
                            let _gone = frames.send(frame).await;
                        }
                        let _gone = frames.send(ok()).await;
                    });
                    from_queue
                }
                "/t.T/Feed" => {
                    probe.feeds.lock().push(frames);
                    from_queue
                }
                "/t.T/Endless" => body_fn(move |_| {
                    probe.produced.fetch_add(ENDLESS_PIECE.len(), SeqCst);
                    Poll::Ready(Some(Frame::data(Bytes::from_static(ENDLESS_PIECE))))
                }),
                "/t.T/Panic" => body_fn(|_| panic!("this call alone")),
                _ => std::future::pending().await,
            });
            *response.headers_mut() = head.headers;
            Ok(response)
        })
    }
}

fn server() -> (Arc<Connection>, Arc<Surface>, Arc<Probe>) {
    let probe = Arc::new(Probe::default());
    let surface = Surface::without_rate_limits(&ROWS, External).with(TestService(Arc::clone(&probe)));
    (Connection::new(([127, 0, 0, 1], 0).into(), ()), Arc::new(surface), probe)
}

/// Frames bytes as a gRPC message.
fn message(bytes: &[u8]) -> Bytes {
    [&[0], &(bytes.len() as u32).to_be_bytes()[..], bytes].concat().into()
}
