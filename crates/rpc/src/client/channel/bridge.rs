//! Wraps this crate's [`Channel`] in a `tonic::transport::Channel`. Requires the feature `tonic-channel`.
//!
//! The only way to customize tonic's channel is a connector, over which it speaks HTTP/2. So the connector returns an in-memory pipe, and a
//! small HTTP/2 server at the other end forwards each call:
//!
//! ```text
//! tonic::transport::Channel ── pipe ── serve ── a task for each call ── Channel ── the servers
//! ```
use std::{
    convert::Infallible,
    future::{poll_fn, ready},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::FutureExt;
use h2::{RecvStream, SendStream, server::SendResponse};
use http::{HeaderMap, Request, Response, Uri, header};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use proconsul_budget::standby;
use proconsul_router::internal::RouterExt as _;
use proconsul_router::internal::may_have_run;
use tokio::io::{DuplexStream, duplex};
use tonic::{Status, body::Body, transport::Endpoint};
use tower_service::Service;

use super::{ABORTED_KEY, Channel};

/// The buffer size of the in-memory pipe, in each direction.
const PIPE_BYTES: usize = 64 * 1024;
/// The flow-control window of each call, in each direction, on the in-memory HTTP/2 connection from tonic's channel to this crate's.
///
/// A call can buffer this much in addition to the windows of the network connection.
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The connection-level flow-control window of the in-memory HTTP/2 connection from tonic's channel to this crate's. It is the HTTP/2
/// maximum, so that an unread stream cannot block other streams.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The limit on the size of headers on the in-memory HTTP/2 connection from tonic's channel to this crate's. It is high on purpose, so that
/// the limits of the network connection apply first.
const HEADER_LIST_BYTES_MAX: u32 = 16 << 20;

impl Channel {
    /// Wraps this channel in a `tonic::transport::Channel`, for libraries that accept only that type. Requires the feature `tonic-channel`.
    ///
    /// Calls keep the client's balancing, failover, layers, token and certificates. But each call also crosses an in-memory HTTP/2
    /// connection, which has these costs:
    ///
    /// - A call takes more CPU time than with tonic alone, and buffers up to 256 KiB more in each direction.
    /// - A request loses its extensions, and does not inherit the deadline or the trace of a calling handler.
    /// - The outcome `NotRun` is reported as `MayHaveRun`.
    ///
    /// ```
    /// # fn example(client: proconsul_rpc::Client) {
    /// let channel: tonic::transport::Channel = client.channel().repeatable().into_tonic();
    /// # }
    /// ```
    pub fn into_tonic(self) -> tonic::transport::Channel {
        let router = self.client.0.servers.router.clone();
        // Enter the client's runtime, because tonic spawns its tasks on the current runtime, and those tasks spawn the in-memory HTTP/2
        // server below.
        let _entered = router.enter_runtime();
        let connect = tower::service_fn(move |_: Uri| {
            let (near, far) = duplex(PIPE_BYTES);
            standby::spawn(serve(self.clone(), far).map(drop));
            ready(Ok::<_, Infallible>(TokioIo::new(near)))
        });
        Endpoint::from_static("http://bridge")
            .executor(StandbyExecutor)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
            .connect_with_connector_lazy(connect)
    }
}

/// An executor that spawns tonic's connection tasks under the watchdog (standby) thread, which moves a task off a blocked worker thread.
///
/// All callers of the channel depend on these tasks, so a blocked worker thread must not stall them.
#[derive(Clone)]
struct StandbyExecutor;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StandbyExecutor {
    fn execute(&self, task: F) {
        standby::spawn(task);
    }
}

/// Runs the HTTP/2 server on the pipe until tonic's channel and all its calls have been dropped. The peer is in this process, so h2's
/// protections against reset floods are disabled.
async fn serve(channel: Channel, pipe: DuplexStream) -> Result<(), h2::Error> {
    let mut connection = h2::server::Builder::new()
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .max_pending_accept_reset_streams(usize::MAX)
        .max_local_error_reset_streams(None)
        .handshake(pipe)
        .await?;
    while let Some((request, respond)) = connection.accept().await.transpose()? {
        tokio::spawn(forward(channel.clone(), request, respond));
    }
    Ok(())
}

/// Forwards one call that tonic's channel has sent over the in-memory HTTP/2 connection to `channel`, and relays the response. Cancels the
/// call if the caller resets the stream.
async fn forward(
    mut channel: Channel,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) -> Result<(), h2::Error> {
    let mut request = request.map(|stream| Body::new(RequestBody(stream)));
    // Remove the authority and the user agent that tonic's channel has set, so that `channel` sets its own. A server reports that it has
    // rejected a call before the handler (`NotRun`) only to callers with this crate's user agent.
    *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
    request.headers_mut().remove(header::USER_AGENT);
    let response = tokio::select! {
        biased;
        reset = poll_fn(|cx| respond.poll_reset(cx)) => return reset.map(drop),
        response = channel.call(request) => response.unwrap_or_else(|status| marked(status).into_http()),
    };
    let (head, mut body) = response.into_parts();
    let is_complete = body.is_end_stream();
    let mut stream = respond.send_response(Response::from_parts(head, ()), is_complete)?;
    if is_complete {
        return Ok(());
    }
    loop {
        let frame = tokio::select! {
            biased;
            reset = poll_fn(|cx| stream.poll_reset(cx)) => return reset.map(drop),
            frame = body.frame() => frame,
        };
        match frame.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => send_data(&mut stream, data).await?,
            Some(Ok(Err(trailers))) => return stream.send_trailers(trailers.into_trailers().unwrap_or_default()),
            Some(Err(status)) => {
                let mut trailers = HeaderMap::new();
                marked(status).add_header(&mut trailers).map_err(|_| h2::Reason::INTERNAL_ERROR)?;
                return stream.send_trailers(trailers);
            }
            None => return stream.send_data(Bytes::new(), true),
        }
    }
}

/// Waits until the stream's flow-control window is open, and then sends `data`. This propagates backpressure from a slow reader to the
/// remote server that produces the data.
async fn send_data(stream: &mut SendStream<Bytes>, data: Bytes) -> Result<(), h2::Error> {
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(h2::Reason::CANCEL)??;
    }
    stream.send_data(data, false)
}

/// Adds the metadata `proconsul-aborted` to a status that did not come from a handler.
///
/// The status loses its source on the in-memory HTTP/2 connection to tonic's channel, so without this metadata `CallError::from` would take
/// the status for a handler's error.
fn marked(mut status: Status) -> Status {
    if may_have_run(&status).is_some() {
        status.metadata_mut().insert(ABORTED_KEY, 1.into());
    }
    status
}

/// The body of a request that tonic's channel sends over the in-memory HTTP/2 connection. A stream reset becomes an error, so that the
/// server does not mistake a truncated request for a complete one.
struct RequestBody(RecvStream);

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(ready!(self.0.poll_data(cx)).map(|data| {
            let data = data.and_then(|data| self.0.flow_control().release_capacity(data.len()).map(|()| data));
            data.map(Frame::data).map_err(|error| Status::cancelled(format!("the request was cancelled: {error}")))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}
