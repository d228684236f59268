//! Makes one attempt of a gRPC call, and reports what became of it.
use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use h2::{Reason, SendStream};
use http::{HeaderValue, Request, Response, Version, header, request::Parts};
use http_body::Body as _;
use proconsul_types::WireText;
use tokio::time::Instant;
use tonic::{Status, body::Body};

use super::{
    Repeatable,
    answer::{self, AnswerBody, NOT_RUN_KEY},
    connection::{Connection, OwnedTask},
    connections::Connections,
    deadline,
    replay::{Attempt, REPEATABLE_BYTES_MAX, REPLAY_BYTES_MAX, Replay},
};
use crate::{Cause, engine::Fact, pool::Progress};

/// Header of attempts after the first: the number of attempts before.
const PREVIOUS_KEY: &str = "grpc-previous-rpc-attempts";
/// A server marks its refusals only for this agent, because other clients would pass the mark on.
const USER_AGENT: &str = concat!("grpc-rust-proconsul/", env!("CARGO_PKG_VERSION"));

/// A request that several attempts can send.
pub(super) struct GrpcRequest {
    pub(super) parts: Parts,
    pub(super) body: Replay,
    pub(super) deadline: Option<Instant>,
    pub(super) is_repeatable: bool,
    /// Attempts that a server may have received.
    sent: AtomicU32,
}

impl GrpcRequest {
    pub(super) fn new(parts: Parts, body: Body) -> Self {
        let is_repeatable = parts.extensions.get::<Repeatable>().is_some();
        let deadline = deadline::read(&parts.headers).and_then(|limit| Instant::now().checked_add(limit));
        let body = Replay::new(body, if is_repeatable { REPEATABLE_BYTES_MAX } else { REPLAY_BYTES_MAX });
        Self { parts, body, deadline, is_repeatable, sent: AtomicU32::new(0) }
    }

    /// Sends the request, and returns the head of the response. If the server proves that it has not read the request, as when it replaces
    /// an old connection, the request is sent once more.
    pub(super) async fn attempt(
        &self,
        server: &Arc<Connections>,
        progress: &dyn Progress,
    ) -> Result<Response<AnswerBody>, Cause> {
        let mut is_second = false;
        loop {
            match self.send(server.get(progress).await?, server, progress).await {
                Err(cause @ Cause::Grpc(Fact::Unsent, _)) => {
                    self.sent.fetch_sub(1, Relaxed);
                    progress.unsent();
                    if std::mem::replace(&mut is_second, true) || !self.body.is_whole() {
                        return Err(cause);
                    }
                }
                result => return result,
            }
        }
    }

    async fn send(
        &self,
        connection: Arc<Connection>,
        server: &Connections,
        progress: &dyn Progress,
    ) -> Result<Response<AnswerBody>, Cause> {
        let shared = &connection.shared;
        let mut in_flight = shared.liveness.begin();
        if server.settings.watches_health && progress.has_choice() {
            let service = self.parts.uri.path().split('/').nth(1).unwrap_or_default();
            if !shared.health.is_serving(service, &connection, server).await {
                progress.not_serving().inspect_err(|_| in_flight.answered())?;
            }
        }
        progress.sending(Some(&shared.liveness))?;
        let (response, stream) = connection.sender.clone().send_request(self.head(server), false).map_err(|error| {
            shared.retire();
            Cause::Grpc(Fact::Unsent, Status::unavailable(error.to_string()))
        })?;
        let upload = Upload {
            stream,
            body: self.body.attempt(),
            connection: Arc::clone(&connection),
            next: None,
            has_sent: false,
        };
        let upload = upload.start();
        let mut response = response.await.map_err(|error| match self.body.error() {
            Some(status) => Cause::Grpc(Fact::Lost, status),
            None => Cause::Grpc(answer::fact_of(&error), answer::status(&error, shared)),
        })?;
        in_flight.answered();
        // The mark becomes a fact of this attempt, and is no longer in the metadata that a handler may forward.
        if response.headers_mut().remove(NOT_RUN_KEY).is_some()
            && let Some(status) =
                Status::from_header_map(response.headers()).filter(|status| status.code() != tonic::Code::Ok)
        {
            return Err(Cause::Grpc(Fact::Refused, status));
        }
        Ok(response.map(|stream| AnswerBody::new(stream, connection, in_flight, upload, self.deadline)))
    }

    fn head(&self, server: &Connections) -> Request<()> {
        let mut request = Request::new(());
        *request.uri_mut() = server.uri(&self.parts.uri);
        *request.method_mut() = self.parts.method.clone();
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = self.parts.headers.clone();
        let headers = request.headers_mut();
        // HTTP/2 forbids the headers of an HTTP/1 connection, which a gateway may have copied into the metadata.
        for name in ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"] {
            headers.remove(name);
        }
        // A forwarded request keeps its caller's agent.
        headers.entry(header::USER_AGENT).or_insert_with(|| {
            let own =
                server.settings.user_agent.as_ref().map(|own| [own.as_bytes(), b" ", USER_AGENT.as_bytes()].concat());
            own.and_then(|own| own.try_into().ok()).unwrap_or(const { HeaderValue::from_static(USER_AGENT) })
        });
        if let before @ 1.. = self.sent.fetch_add(1, Relaxed) {
            headers.insert(PREVIOUS_KEY, before.into());
        }
        if let Some(at) = self.deadline {
            headers.insert(deadline::TIMEOUT_KEY, deadline::to_header(at.saturating_duration_since(Instant::now())));
        }
        request
    }
}

/// Returns the status of a response that ends with its headers, unless it is a refusal by the token's own limit, which is never retried.
pub(super) fn retryable_status(response: &Response<AnswerBody>) -> Option<Status> {
    Status::from_header_map(response.headers()).filter(|status| !WireText::is_token_limit(status.message().as_bytes()))
}

/// Copies a request's body to its stream, as fast as the server's window allows.
struct Upload {
    stream: SendStream<Bytes>,
    body: Attempt,
    connection: Arc<Connection>,
    /// A piece that waits for the window.
    next: Option<Bytes>,
    has_sent: bool,
}

impl Upload {
    /// Sends what is ready, which for a unary call is everything. The rest gets a task, because it may outlast the response's head.
    fn start(mut self) -> Option<OwnedTask> {
        let is_done = self.poll(&mut Context::from_waker(Waker::noop())).is_ready();
        (!is_done).then(|| OwnedTask::spawn(poll_fn(move |cx| self.poll(cx))))
    }

    /// The response reports a failure of the stream, so errors only end the upload.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        loop {
            if self.next.is_some() && self.has_sent {
                self.stream.reserve_capacity(1);
                while self.stream.capacity() == 0 {
                    ready!(self.stream.poll_capacity(cx)).ok_or(Reason::CANCEL)??;
                }
            }
            if let Some(piece) = self.next.take() {
                let is_last = self.body.is_end_stream();
                self.has_sent = true;
                self.connection.shared.liveness.sending(piece.len());
                self.stream.send_data(piece, is_last)?;
                if is_last {
                    return Poll::Ready(Ok(()));
                }
            }
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Pending => return self.stream.poll_reset(cx).map_ok(drop),
                Poll::Ready(None) => return Poll::Ready(self.stream.send_data(Bytes::new(), true)),
                Poll::Ready(Some(Ok(frame))) => self.next = frame.into_data().ok(),
                Poll::Ready(Some(Err(_))) => {
                    self.stream.send_reset(Reason::CANCEL);
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }
}
