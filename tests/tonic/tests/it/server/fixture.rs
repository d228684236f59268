//! A service whose handlers are closures, and clients that reach a server through pipes.
use std::{io, sync::Arc};

use futures_util::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use hyper_util::rt::TokioIo;
use proconsul_rpc::{Listener, Server, ServerBuilder};
use prost::Message;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::{mpsc, watch},
};
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Channel, Endpoint},
};

pub(super) use crate::fixture::{
    ANY_PORT, Echo, EchoClient, EchoServer, HOUR, Http2, SECOND, Text, builder, echo, in_memory, say,
};

type Texts = BoxStream<'static, Result<Text, Status>>;
type Handler<In, Out> = Option<Arc<dyn Fn(In) -> BoxFuture<'static, Out> + Send + Sync>>;

/// `Chat` mirrors its requests.
#[derive(Clone, Default)]
pub(super) struct Handlers {
    say: Handler<String, ()>,
    split: Handler<String, Texts>,
    join: Handler<Streaming<Text>, usize>,
}

impl Handlers {
    pub(super) fn say<F: Future<Output = ()> + Send + 'static>(
        say: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> EchoServer<Self> {
        EchoServer::new(Self { say: Some(Arc::new(move |text| say(text).boxed())), ..Self::default() })
    }

    pub(super) fn split(split: impl Fn(String) -> Texts + Send + Sync + 'static) -> EchoServer<Self> {
        let split = move |text| std::future::ready(split(text)).boxed();
        EchoServer::new(Self { split: Some(Arc::new(split)), ..Self::default() })
    }

    pub(super) fn join<F: Future<Output = usize> + Send + 'static>(
        join: impl Fn(Streaming<Text>) -> F + Send + Sync + 'static,
    ) -> EchoServer<Self> {
        EchoServer::new(Self { join: Some(Arc::new(move |texts| join(texts).boxed())), ..Self::default() })
    }
}

#[tonic::async_trait]
impl Echo for Handlers {
    type SplitStream = Texts;
    type ChatStream = Texts;

    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        if let Some(say) = &self.say {
            say(request.into_inner().text).await;
        }
        Ok(Response::new(Text::from("served")))
    }

    async fn split(&self, request: Request<Text>) -> Result<Response<Texts>, Status> {
        Ok(Response::new(self.split.as_ref().unwrap()(request.into_inner().text).await))
    }

    async fn join(&self, request: Request<Streaming<Text>>) -> Result<Response<Text>, Status> {
        Ok(Response::new(Text { text: self.join.as_ref().unwrap()(request.into_inner()).await.to_string() }))
    }

    async fn chat(&self, request: Request<Streaming<Text>>) -> Result<Response<Texts>, Status> {
        Ok(Response::new(request.into_inner().boxed()))
    }
}

/// Returns a service that counts the calls of `Say`.
pub(super) fn counting() -> (EchoServer<Handlers>, watch::Receiver<usize>) {
    let (counter, count) = watch::channel(0);
    let service = Handlers::say(move |_| {
        counter.send_modify(|count| *count += 1);
        async {}
    });
    (service, count)
}

/// A server whose listener yields pipes.
pub(super) struct Piped {
    pub(super) server: Server,
    arrivals: mpsc::Sender<DuplexStream>,
}

impl Piped {
    pub(super) async fn start(builder: ServerBuilder) -> Self {
        let (arrivals, mut queue) = mpsc::channel(1024);
        let listener = Listener::incoming(stream::poll_fn(move |cx| queue.poll_recv(cx)).map(io::Result::Ok));
        Self { server: builder.listen(listener).await.unwrap(), arrivals }
    }

    /// Opens a connection that holds this many bytes in each direction.
    pub(super) fn pipe(&self, bytes: usize) -> DuplexStream {
        let (near, far) = tokio::io::duplex(bytes);
        self.arrivals.try_send(far).unwrap();
        near
    }

    /// Returns a channel of tonic that has one connection, and cannot open another.
    pub(super) async fn channel(&self) -> Channel {
        let mut pipe = Some(TokioIo::new(self.pipe(1 << 16)));
        let connector = tower::service_fn(move |_| std::future::ready(pipe.take().ok_or("a second connection")));
        Endpoint::from_static("http://echo").connect_with_connector(connector).await.unwrap()
    }

    /// Sends one request over HTTP/1.1, and returns the whole response.
    pub(super) async fn http1(&self, line: &str, headers: &str, body: &[u8]) -> String {
        let mut pipe = self.pipe(1 << 20);
        let head = format!(
            "{line} HTTP/1.1\r\nhost: echo\r\nconnection: close\r\n{headers}content-length: {}\r\n\r\n",
            body.len()
        );
        pipe.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        let mut response = Vec::new();
        pipe.read_to_end(&mut response).await.unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }
}

pub(super) fn sized(bytes: usize) -> Text {
    Text { text: "x".repeat(bytes) }
}

/// Returns a message with its prefix.
pub(super) fn framed(text: &Text) -> Vec<u8> {
    [&[0][..], &(text.encoded_len() as u32).to_be_bytes(), &text.encode_to_vec()].concat()
}

pub(super) fn post(method: &str) -> http::Request<()> {
    let request = http::Request::post(format!("http://echo/echo.Echo/{method}"));
    request.header("content-type", "application/grpc").body(()).unwrap()
}

/// Frames of HTTP/2, for what no client library sends on request.
pub(super) mod frames {
    use super::*;

    pub(crate) const DATA: u8 = 0;
    pub(crate) const HEADERS: u8 = 1;
    pub(crate) const RESET: u8 = 3;
    pub(crate) const SETTINGS: u8 = 4;
    pub(crate) const PING: u8 = 6;
    pub(crate) const GOAWAY: u8 = 7;
    pub(crate) const WINDOW_UPDATE: u8 = 8;
    pub(crate) const CONTINUATION: u8 = 9;
    pub(crate) const END_STREAM: u8 = 1;
    pub(crate) const END_HEADERS: u8 = 4;

    pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    /// Returns the preface of a client that grants the largest windows, as nginx does.
    pub(crate) fn hello() -> Vec<u8> {
        let settings = frame(SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]);
        let window = frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0, 0, 0]);
        [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings, &window].concat()
    }

    /// Returns the header block of a call, in HPACK's literals without indexing.
    pub(crate) fn block(method: &str) -> Vec<u8> {
        let path = format!("/echo.Echo/{method}");
        [&[0x83, 0x86, 4, path.len() as u8], path.as_bytes(), b"\x0f\x10\x10application/grpc"].concat()
    }

    pub(crate) fn call(stream: u32, method: &str, text: &str) -> Vec<u8> {
        let head = frame(HEADERS, END_HEADERS, stream, &block(method));
        [head, frame(DATA, END_STREAM, stream, &framed(&Text::from(text)))].concat()
    }

    pub(crate) fn cancel(stream: u32) -> Vec<u8> {
        frame(RESET, 0, stream, &[0, 0, 0, 8])
    }

    /// Reads a frame's kind, stream and payload. `None`: the connection is closed.
    pub(crate) async fn next(pipe: &mut DuplexStream) -> Option<(u8, u32, Vec<u8>)> {
        let mut head = [0; 9];
        pipe.read_exact(&mut head).await.ok()?;
        let [a, b, c, kind, _, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        pipe.read_exact(&mut payload).await.ok()?;
        Some((kind, u32::from_be_bytes(stream), payload))
    }

    /// Reads up to the next frame of a kind, and returns its stream and payload.
    pub(crate) async fn next_of(pipe: &mut DuplexStream, wanted: u8) -> (u32, Vec<u8>) {
        loop {
            let (kind, stream, payload) = next(pipe).await.expect("the connection stays open");
            if kind == wanted {
                return (stream, payload);
            }
        }
    }
}
