//! A channel of tonic's own type, which makes its calls on a [`Channel`]. The feature `tonic-channel`.
//!
//! tonic's channel can only be given a connector, and so always speaks HTTP/2. Its connection here is a pipe in memory:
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

/// Bytes that the pipe holds in each direction.
const PIPE_BYTES: usize = 64 * 1024;
/// Unread bytes of a call in each direction, in addition to the windows of the connection to its server.
const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// HTTP/2's largest window, so that an unread stream stops no other.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// Size of the largest metadata. The limits of the client and of its servers are meant to be reached first.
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
        // tonic spawns its tasks on the current runtime, and they spawn the bridge's tasks.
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

/// Spawns tonic's tasks, which all callers of the channel share, as the client's own connections are spawned.
#[derive(Clone)]
struct StandbyExecutor;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StandbyExecutor {
    fn execute(&self, task: F) {
        standby::spawn(task);
    }
}

/// Serves the pipe until tonic's channel and all its calls are gone. The peer is this process, so no limit guards against it.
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

/// Makes one call, and cancels it when its caller resets the stream.
async fn forward(
    mut channel: Channel,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) -> Result<(), h2::Error> {
    let mut request = request.map(|stream| Body::new(RequestBody(stream)));
    // tonic's channel has set the authority and the user agent. Servers mark their refusals only for this crate's agent.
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

/// Sends data once the stream's window has room, so that a caller that does not read slows its server.
async fn send_data(stream: &mut SendStream<Bytes>, data: Bytes) -> Result<(), h2::Error> {
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(h2::Reason::CANCEL)??;
    }
    stream.send_data(data, false)
}

/// Keeps a status that is not a handler's from looking like one at the other end of the pipe.
fn marked(mut status: Status) -> Status {
    if may_have_run(&status).is_some() {
        status.metadata_mut().insert(ABORTED_KEY, 1.into());
    }
    status
}

/// The body of a request. A reset is an error, so that no server takes a part of a request for all of it.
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
