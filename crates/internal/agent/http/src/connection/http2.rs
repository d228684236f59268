//! Serves HTTP/2, with the `h2` crate. hyper's server on top of it cannot send `100 Continue`.
mod input; // the socket as `h2` reads it
mod paths; // escapes the paths that `h2` would refuse

use std::{future::poll_fn, sync::Arc, time::SystemTime};

use bytes::Bytes;
use futures_util::{FutureExt, future::OptionFuture};
use h2::{
    Reason, RecvStream, SendStream,
    server::{Builder, SendResponse},
};
use http::{
    HeaderValue, Method, StatusCode,
    header::{CONTENT_LENGTH, DATE, EXPECT},
};
use http_body::Body;
use http_body_util::BodyExt;
use proconsul_budget::charged_to_connection;
use tokio::{
    sync::oneshot,
    task::JoinSet,
    time::{sleep, timeout},
};

use self::input::EscapedStream;
pub use self::paths::check_http2_frames;
use super::{IncomingBody, Stream};
use crate::{
    clients::{Connection, Peer, count_rejection},
    dispatch::{self, HttpResponse, ResponseFuture},
    request::abandonment::ClientWatch,
    settings::limit,
    state::State,
};

/// Number of streams that a client may have open on one connection. It is Go's default.
const STREAMS_MAX: u32 = 250;

/// Number of requests in flight on one connection. It includes writes that go on after their stream was reset.
const REQUESTS_MAX: usize = 2 * STREAMS_MAX as usize;

/// Number of streams that a client may open and reset in one burst, before the server has looked at them. Beyond it the connection is
/// closed. A client that cancels all its streams at once stays well below it.
const EARLY_RESETS_MAX: usize = 4 * STREAMS_MAX as usize;

/// Bytes of request bodies that a client may send ahead, on a stream and on the connection. It is Go's default.
const WINDOW_BYTES: u32 = 1 << 20;

/// Size up to which a whole body is queued without waiting for the client's window.
const SMALL_BODY_BYTES: usize = 16 << 10;

/// Header fields that HTTP/2 forbids, and that `http_config.response_headers` may have.
const CONNECTION_FIELDS: [&str; 6] =
    ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"];

pub(super) async fn serve(state: &Arc<State>, connection: &Arc<Connection>, stream: Stream) {
    if let Err(error) = serve_streams(state, connection, stream).await {
        tracing::debug!(from = %Peer(connection.peer), %error, "HTTP/2 connection failed");
    }
}

async fn serve_streams(state: &Arc<State>, connection: &Arc<Connection>, stream: Stream) -> Result<(), h2::Error> {
    let header_bytes_max = dispatch::header_bytes_max(&state.settings);
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .max_header_list_size(u32::try_from(header_bytes_max).unwrap_or(u32::MAX))
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .handshake(EscapedStream::new(stream, header_bytes_max));
    let mut http2 =
        timeout(state.settings.head_time_max(), handshake).await.map_err(|_| Reason::SETTINGS_TIMEOUT)??;
    let mut idle_max = limit(state.settings.idle_timeout);
    let mut streams = JoinSet::new();
    loop {
        let idle = OptionFuture::from(idle_max.filter(|_| streams.is_empty()).map(sleep));
        tokio::select! {
            biased;
            Some(_ended) = streams.join_next() => {}
            accepted = http2.accept() => {
                let Some((request, mut sender)) = accepted.transpose()? else { return Ok(()) };
                let is_cancelled = poll_fn(|cx| sender.poll_reset(cx)).now_or_never().is_some();
                if !is_cancelled || request.method() != Method::GET {
                    streams.spawn(charged_to_connection(begin(state, connection, request, sender)));
                }
            }
            Some(()) = idle => {
                idle_max = None;
                http2.abrupt_shutdown(Reason::NO_ERROR);
            }
        }
    }
}

/// Dispatches a request, and returns the task of its stream. The task ends when the client resets the stream.
fn begin(
    state: &Arc<State>,
    connection: &Arc<Connection>,
    request: http::Request<RecvStream>,
    mut sender: SendResponse<Bytes>,
) -> impl Future<Output = ()> + use<> {
    let (head, body) = request.into_parts();
    let is_head = head.method == Method::HEAD;
    let expects = head.headers.get(EXPECT).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    let (wanted, is_wanted) = expects.then(oneshot::channel).unzip();
    let body = IncomingBody::http2(&head.headers, body, wanted);
    let mut response = respond(state, connection, http::Request::from_parts(head, body));
    async move {
        let mut is_wanted = OptionFuture::from(is_wanted).fuse();
        let response = loop {
            tokio::select! {
                biased;
                response = &mut response => break response,
                _ = poll_fn(|cx| sender.poll_reset(cx)) => return,
                Some(Ok(())) = &mut is_wanted => {
                    let mut interim = http::Response::new(());
                    *interim.status_mut() = StatusCode::CONTINUE;
                    let _a_reset_is_seen_above = sender.send_informational(interim);
                }
            }
        };
        if let Err(error) = Box::pin(send(sender, response, is_head)).await {
            tracing::trace!(%error, "an HTTP/2 response was not sent");
        }
    }
}

fn respond(state: &Arc<State>, connection: &Arc<Connection>, request: http::Request<IncomingBody>) -> ResponseFuture {
    if connection.in_flight() >= REQUESTS_MAX {
        count_rejection("requests");
        let text = "Too many requests are in flight on this connection";
        return Box::pin(std::future::ready(dispatch::plain_error(StatusCode::TOO_MANY_REQUESTS, text)));
    }
    let (presence, client) = ClientWatch::of(request.method());
    let (response, _) = dispatch::respond(state, connection, request, client);
    let Some(mut presence) = presence else { return response };
    presence.note_waiting();
    // The future of a stream that is reset is dropped, and the handler of a write must not stop halfway.
    let task = tokio::spawn(charged_to_connection(response));
    let stopped = |_| dispatch::plain_error(StatusCode::SERVICE_UNAVAILABLE, "The server is stopping");
    Box::pin(async move {
        let _dropped_at_a_reset = presence;
        task.await.unwrap_or_else(stopped)
    })
}

async fn send(mut sender: SendResponse<Bytes>, response: HttpResponse, is_head: bool) -> Result<(), h2::Error> {
    let (mut head, mut body) = response.into_parts();
    for name in CONNECTION_FIELDS {
        head.headers.remove(name);
    }
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        head.headers.entry(DATE).or_insert(now);
    }
    let may_have_body = !matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if let Some(length) = body.size_hint().exact().filter(|_| may_have_body) {
        head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    let mut is_finished = is_head || !may_have_body || body.is_end_stream();
    let mut stream = sender.send_response(http::Response::from_parts(head, ()), is_finished)?;
    while !is_finished {
        let frame = tokio::select! {
            biased;
            reason = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reason?.into()),
            frame = body.frame() => frame,
        };
        is_finished = frame.is_none() || body.is_end_stream();
        let Ok(frame) = frame.transpose() else {
            stream.send_reset(Reason::INTERNAL_ERROR);
            break;
        };
        let chunk = frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
        send_chunk(&mut stream, chunk, is_finished).await?;
    }
    Ok(())
}

/// Sends a chunk as fast as the client's window allows.
async fn send_chunk(stream: &mut SendStream<Bytes>, mut chunk: Bytes, is_last: bool) -> Result<(), h2::Error> {
    while chunk.len() > if is_last { SMALL_BODY_BYTES } else { 0 } {
        stream.reserve_capacity(chunk.len());
        while stream.capacity() == 0 {
            poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(Reason::CANCEL)??;
        }
        let piece = chunk.split_to(stream.capacity().min(chunk.len()));
        stream.send_data(piece, false)?;
    }
    if is_last { stream.send_data(chunk, true) } else { Ok(()) }
}
