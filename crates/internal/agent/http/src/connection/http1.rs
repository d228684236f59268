//! Serves HTTP/1 with hyper, but keeps hyper's state only while a request is read or a response is written.
//!
//! A hyper connection holds 16 KiB of buffers, which is several times what a blocking query needs. So this module waits for the head of
//! each request itself, and starts a hyper connection for it. That connection is taken apart when it has flushed its response, or when
//! the request turns out to be a blocking query that has to wait. When the query has its response, a new hyper connection is given a
//! stand-in request with the same version and `Connection` header, and responds to that.
//!
//! hyper is given the bytes of only one request, so a pipelined request passes the same checks and escaping as any other.
//!
//! ```text
//! read_head ──► hyper ──► Idle ──► read_head …
//!                 └─────► Parked ──► wait for the response or the client's close ──► hyper with a stand-in request ──► Idle
//! ```
use std::{
    convert::Infallible,
    future::{Future, poll_fn},
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use http::{Version, header::CONNECTION};
use hyper::{
    body::{Body, Incoming},
    server::conn::http1::Builder,
    service::Service,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, timeout, timeout_at},
};

use super::{
    Stream,
    head::{Head, HeadScanner, escape_request_line},
};
use crate::{
    clients::{BufferReservation, Connection, Peer, count_rejection},
    dispatch::{self, HttpResponse, ResponseFuture},
    request::abandonment::{ClientPresence, ClientWatch},
    settings::limit,
    state::State,
};

/// Bytes that Go allows beyond `max_header_bytes`.
const HEAD_SLACK_BYTES: usize = 4096;

/// Size of hyper's read and write buffers, unless a head needs more.
const BUFFER_BYTES_MAX: usize = 128 << 10;

/// Makes the response with which Go's HTTP server rejects a request that it cannot read.
macro_rules! rejection {
    ($status:literal) => {
        concat!(
            "HTTP/1.1 ",
            $status,
            "\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n",
            $status
        )
    };
}

/// Serves requests until the connection closes. Returns the stream if it begins with the preface of HTTP/2.
pub(super) async fn serve(state: &Arc<State>, connection: &Arc<Connection>, mut stream: Stream) -> Option<Stream> {
    let exchange =
        Arc::new(Exchange { state: Arc::clone(state), connection: Arc::clone(connection), progress: Mutex::default() });
    let last_response = 'requests: loop {
        // The time limit of a head starts with its first byte.
        while stream.is_idle() {
            match limit(state.settings.idle_timeout) {
                None => stream.read_ahead().await.ok()?,
                Some(idle_max) => Box::pin(timeout(idle_max, stream.read_ahead())).await.ok()?.ok()?,
            }
        }
        let mut scanner = HeadScanner::default();
        let head = match scanner.scan(stream.input()) {
            Head::Incomplete => Box::pin(read_rest_of_head(&exchange, &mut stream, scanner)).await,
            head => Ok(head),
        };
        let mut head_bytes = match head {
            Ok(Head::Complete(length)) if length <= exchange.head_bytes_max() => length,
            Ok(Head::Http2) => return Some(stream),
            Ok(Head::Invalid) => break rejection!("400 Bad Request"),
            Ok(_) => {
                count_rejection("header_bytes");
                break rejection!("431 Request Header Fields Too Large");
            }
            Err(response) => break response,
        };
        if let Some((length, line)) = escape_request_line(stream.input()) {
            stream.replace_input(length, &line);
            head_bytes = head_bytes + line.len() - length;
        }
        let mut in_flight = connection.begin()?;
        loop {
            let outcome;
            (stream, outcome) = Box::pin(run_hyper(&exchange, stream, head_bytes)).await;
            match outcome {
                Outcome::Idle => break,
                Outcome::Closed => break 'requests "",
                Outcome::Parked(mut query) => {
                    in_flight.set_blocking();
                    let responded = poll_fn(|cx| match query.response.as_mut().poll(cx) {
                        Poll::Ready(response) => Poll::Ready(Some(Box::new(response))),
                        Poll::Pending => stream.poll_client_gone(cx).map(|()| None),
                    });
                    let response = responded.await?;
                    exchange.progress.lock().resumed = Some(response);
                    stream.replace_input(0, &query.stand_in);
                    head_bytes = query.stand_in.len();
                }
            }
        }
        drop(in_flight);
        if proconsul_budget::connection_turn_is_over() {
            tokio::task::yield_now().await;
        }
    };
    Box::pin(stream.reject(last_response)).await;
    None
}

/// Reads until the head is complete or too large. The error is the response with which the connection is closed.
async fn read_rest_of_head(
    exchange: &Exchange,
    stream: &mut Stream,
    mut scanner: HeadScanner,
) -> Result<Head, &'static str> {
    let deadline = Instant::now() + exchange.state.settings.head_time_max();
    let mut reservation = BufferReservation::new(&exchange.connection);
    loop {
        let Ok(read) = timeout_at(deadline, stream.read_ahead()).await else {
            count_rejection("header_time");
            return Err(rejection!("408 Request Timeout"));
        };
        read.map_err(|_| "")?;
        let head = scanner.scan(stream.input());
        if head != Head::Incomplete || stream.input().len() > exchange.head_bytes_max() {
            return Ok(head);
        }
        if !reservation.grow_to(stream.input().len()) {
            return Err(rejection!("429 Too Many Requests"));
        }
    }
}

/// Reason why a hyper connection was taken apart.
enum Outcome {
    /// Every request has its response. What remains of the input begins with a request.
    Idle,
    Parked(ParkedQuery),
    /// No further request may be read.
    Closed,
}

/// A blocking query that waits.
struct ParkedQuery {
    response: ResponseFuture,
    /// A request to which hyper responds as it would have to the original.
    stand_in: Vec<u8>,
}

/// Runs a hyper connection until it has nothing to do. Bytes that it has read and not used are put back into the stream.
async fn run_hyper(exchange: &Arc<Exchange>, stream: Stream, head_bytes: usize) -> (Stream, Outcome) {
    let head_bytes_max = exchange.head_bytes_max();
    let mut builder = Builder::new();
    // With `half_close`, hyper does not drop a handler when the client closes its side, so the handler of a write runs to its end.
    builder.half_close(true).title_case_headers(true).header_read_timeout(None);
    builder.max_header_size(head_bytes_max).max_buf_size(BUFFER_BYTES_MAX.max(stream.input().len()));
    let io = TokioIo::new(WatchedStream { stream, exchange: Arc::clone(exchange) });
    let mut hyper = builder.serve_connection(io, Responder(Arc::clone(exchange)));
    exchange.progress.lock().restart(head_bytes);
    let outcome = poll_fn(|cx| {
        // `poll_without_shutdown` would end with output that the socket has not taken yet.
        if let Poll::Ready(result) = Pin::new(&mut hyper).poll(cx) {
            if let Err(error) = result {
                tracing::debug!(from = %Peer(exchange.connection.peer), %error, "HTTP connection failed");
            }
            return Poll::Ready(Outcome::Closed);
        }
        let progress = &mut *exchange.progress.lock();
        match progress.is_settled {
            false => Poll::Pending,
            true if exchange.connection.is_closing() => Poll::Ready(Outcome::Closed),
            true => Poll::Ready(progress.parked.take().map_or(Outcome::Idle, Outcome::Parked)),
        }
    })
    .await;
    let parts = hyper.into_parts();
    let mut stream = parts.io.into_inner().stream;
    if !parts.read_buf.is_empty() {
        stream.replace_input(0, &parts.read_buf);
    }
    (stream, outcome)
}

/// What the connection's task shares with the service and the stream that hyper owns.
struct Exchange {
    state: Arc<State>,
    connection: Arc<Connection>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// True if hyper has flushed all its output, and has no request in flight other than the parked one.
    is_settled: bool,
    /// True once the current hyper connection has called the service.
    has_request: bool,
    /// Bytes that hyper has yet to read of the head, and after that of the body. `None`: the body is chunked.
    unread_bytes: Option<u64>,
    /// True if the last response has a body of unknown length.
    is_streaming: bool,
    /// `Some` from the start of a write until its client closes its side.
    presence: Option<ClientPresence>,
    parked: Option<ParkedQuery>,
    /// The response for the stand-in request.
    resumed: Option<Box<HttpResponse>>,
}

impl Progress {
    fn restart(&mut self, head_bytes: usize) {
        self.unread_bytes = Some(head_bytes as u64);
        (self.is_settled, self.has_request) = (false, false);
    }
}

impl Exchange {
    /// True from a request until hyper has taken its whole response. One guard is the connection task's own. The request has another,
    /// which its response body drops.
    fn has_open_response(&self) -> bool {
        self.connection.in_flight() > 1
    }

    fn head_bytes_max(&self) -> usize {
        dispatch::header_bytes_max(&self.state.settings).saturating_add(HEAD_SLACK_BYTES)
    }
}

struct Responder(Arc<Exchange>);

impl Service<http::Request<Incoming>> for Responder {
    type Response = HttpResponse;
    type Error = Infallible;
    type Future = Responding;

    fn call(&self, request: http::Request<Incoming>) -> Responding {
        let (presence, client) = ClientWatch::of(request.method());
        let resumed = {
            let progress = &mut *self.0.progress.lock();
            progress.presence = presence;
            (progress.is_settled, progress.has_request, progress.is_streaming) = (false, true, false);
            progress.unread_bytes = request.body().size_hint().exact();
            progress.resumed.take()
        };
        let exchange = Arc::clone(&self.0);
        if let Some(response) = resumed {
            return Responding { exchange, response: Some(Box::pin(std::future::ready(*response))), stand_in: None };
        }
        let (version, connection_headers) = (request.version(), request.headers().get_all(CONNECTION));
        let connection_headers: Vec<_> = connection_headers.iter().cloned().collect();
        let (response, may_block) = dispatch::respond(&exchange.state, &exchange.connection, request, client);
        let stand_in = may_block.then(|| stand_in_request(version, &connection_headers));
        Responding { exchange, response: Some(response), stand_in }
    }
}

fn stand_in_request(version: Version, connection_headers: &[http::HeaderValue]) -> Vec<u8> {
    let mut request = if version == Version::HTTP_10 { b"GET / HTTP/1.0\n" } else { b"GET / HTTP/1.1\n" }.to_vec();
    for value in connection_headers {
        request.extend([b"connection:", value.as_bytes(), b"\n"].concat());
    }
    request.push(b'\n');
    request
}

/// The future of a response, which parks a blocking query instead of waiting for it.
struct Responding {
    exchange: Arc<Exchange>,
    /// `None` once the query is parked.
    response: Option<ResponseFuture>,
    /// `Some` for a request that may be parked.
    stand_in: Option<Vec<u8>>,
}

impl Future for Responding {
    type Output = Result<HttpResponse, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(mut future) = self.response.take() else { return Poll::Pending };
        if let Poll::Ready(response) = future.as_mut().poll(cx) {
            self.exchange.progress.lock().is_streaming = response.body().is_stream();
            return Poll::Ready(Ok(response));
        }
        match self.stand_in.take() {
            Some(stand_in) => self.exchange.progress.lock().parked = Some(ParkedQuery { response: future, stand_in }),
            None => self.response = Some(future),
        }
        Poll::Pending
    }
}

/// The stream as hyper uses it. hyper flushes it only when its own buffer is empty, and does so at the end of every poll.
struct WatchedStream {
    stream: Stream,
    exchange: Arc<Exchange>,
}

impl AsyncRead for WatchedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, exchange } = &mut *self;
        let progress = &mut *exchange.progress.lock();
        // A read beyond the request needs no waker, because `run_hyper` returns as soon as the response is flushed.
        match &mut progress.unread_bytes {
            Some(0) if progress.has_request => return Poll::Pending,
            // hyper takes the head for incomplete. The end of its input makes it close the connection.
            Some(0) => {}
            Some(unread) => {
                let bytes_max = usize::try_from(*unread).unwrap_or(usize::MAX);
                *unread -= ready!(stream.poll_read_at_most(cx, buffer, bytes_max))? as u64;
            }
            None if !exchange.has_open_response() => return Poll::Pending,
            None => {
                if stream.input().is_empty() {
                    ready!(stream.poll_read_ahead(cx))?;
                }
                ready!(stream.poll_read_at_most(cx, buffer, possible_end_of_chunks(stream.input())))?;
                progress.presence.iter_mut().for_each(ClientPresence::note_sending);
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Returns the length of the input up to its first empty line, which may have begun in an earlier read. A chunked body ends with an empty
/// line. Only hyper knows with which one, but after that line it reads nothing until it has taken the response.
fn possible_end_of_chunks(input: &[u8]) -> usize {
    match input {
        [b'\n', ..] => 1,
        [b'\r', b'\n', ..] => 2,
        _ => input.windows(3).position(|bytes| bytes == b"\n\r\n").map_or(input.len(), |at| at + 3),
    }
}

impl AsyncWrite for WatchedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.exchange.progress.lock().is_settled = false;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, exchange } = &mut *self;
        ready!(Pin::new(&mut *stream).poll_flush(cx))?;
        let progress = &mut *exchange.progress.lock();
        let is_responding = exchange.has_open_response() && progress.parked.is_none();
        progress.is_settled = progress.has_request && !is_responding;
        if is_responding && progress.is_streaming && stream.poll_client_gone(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if is_responding && progress.unread_bytes.is_none_or(|unread| unread == 0) {
            progress.presence.take_if(|_| stream.has_ended(cx));
            progress.presence.iter_mut().for_each(ClientPresence::note_waiting);
        }
        Poll::Ready(Ok(()))
    }

    /// Does nothing, because [`serve`] closes the stream.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
