//! Makes one attempt of a gRPC call or of a plain HTTP request over HTTP/2, and reports how the attempt ended.
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Version, header, request::Parts};
use http_body::Body as _;
use proconsul_http2::{fields, hpack};
use proconsul_types::internal::token_limit;
use tokio::time::Instant;
use tonic::{Status, body::Body};

use super::{
    answer::{self, AnswerBody},
    connection::{Connection, ResponseReader, Shared},
    connections::Connections,
    deadline,
    replay::Replay,
    timeouts::ResponseTimer,
    trace_headers::InheritedBaggage,
    upload,
};
use crate::{
    Cause,
    cause::Fact,
    pool::{AttemptCallbacks, QueuedHandle, QueuedRequest},
};

/// The header with which a retry or a hedged request tells the server the number of earlier attempts (gRFC A6).
const PREVIOUS_KEY: HeaderName = HeaderName::from_static("grpc-previous-rpc-attempts");
/// This library's `user-agent`. A `proconsul-rpc` server marks a rejected call as "not run" only for this agent, because other clients
/// might forward the mark to their own callers.
const USER_AGENT: &str = concat!("grpc-rust-proconsul/", env!("CARGO_PKG_VERSION"));
/// Initial capacity of a request's header block, in addition to the size of its metadata values.
const USUAL_HEAD_BYTES: usize = 256;

/// A request extension that declares the call idempotent. After a lost connection, the channel retries such a call at once on a new
/// connection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Repeatable;

/// A request that several attempts can send.
pub(crate) struct GrpcRequest {
    pub(crate) parts: Parts,
    pub(crate) body: Replay,
    pub(crate) deadline: Option<Instant>,
    pub(crate) is_repeatable: bool,
    /// The request is plain HTTP: no gRPC headers are added to it, and any response is accepted.
    is_plain_http: bool,
    /// For a plain HTTP request, the caller's timeout for the response headers.
    pub(crate) response_timeout: Option<Duration>,
    /// Number of attempts that a server may have received. It is sent as `grpc-previous-rpc-attempts`.
    sent: AtomicU32,
}

impl GrpcRequest {
    pub(crate) fn new(parts: Parts, body: Body) -> Self {
        let is_repeatable = parts.extensions.get::<Repeatable>().is_some();
        let deadline = deadline::read(&parts.headers).and_then(|limit| Instant::now().checked_add(limit));
        let body = Replay::new(body, is_repeatable);
        Self {
            parts,
            body,
            deadline,
            is_repeatable,
            is_plain_http: false,
            response_timeout: None,
            sent: AtomicU32::new(0),
        }
    }

    pub(crate) fn plain_http(request: Request<Body>, response_timeout: Option<Duration>) -> Self {
        let (parts, body) = request.into_parts();
        Self { deadline: None, is_plain_http: true, response_timeout, ..Self::new(parts, body) }
    }

    /// Returns a copy of the request's head with the header changes and the path rewrite of the attempt's traffic split and route. Returns
    /// `None` if the attempt has neither.
    pub(crate) fn changed_head(&self, progress: &dyn AttemptCallbacks) -> Result<Option<Box<Parts>>, Cause> {
        let (split, route) = (progress.split_headers(), progress.route());
        if split.is_none() && route.is_none() {
            return Ok(None);
        }
        let mut head = Box::new(self.parts.clone());
        if let Some(split) = split {
            split.request.apply(&mut head.headers);
        }
        if let Some(route) = route {
            route.headers.request.apply(&mut head.headers);
            route.rewrite_path(&mut head).map_err(|error| {
                Cause::Grpc(Fact::Unsent, Status::internal(format!("the route's PrefixRewrite is invalid: {error}")))
            })?;
        }
        Ok(Some(head))
    }

    /// Returns the error of the request's own body if that body has failed, because it is then the real reason for the failure. Otherwise
    /// returns `cause`.
    pub(crate) fn blame_body(&self, cause: Cause) -> Cause {
        self.body.error().map_or(cause, |status| Cause::Grpc(Fact::Lost, status))
    }

    /// Sends the request once, and returns the head of the response.
    pub(crate) async fn attempt(
        &self,
        server: &Arc<Connections>,
        progress: &dyn AttemptCallbacks,
    ) -> Result<Response<AnswerBody>, Cause> {
        let changed = self.changed_head(progress)?;
        let head = changed.as_deref().unwrap_or(&self.parts);
        let result = self.send(head, server.get(progress).await?, server, progress).await;
        if let Err(Cause::Grpc(Fact::Unsent, _)) = result {
            self.count_unsent();
        }
        result
    }

    /// Removes an attempt from the count in `grpc-previous-rpc-attempts`, because no server has received it.
    pub(crate) fn count_unsent(&self) {
        self.sent.fetch_sub(1, Relaxed);
    }

    async fn send(
        &self,
        head: &Parts,
        connection: Arc<Connection>,
        server: &Arc<Connections>,
        progress: &dyn AttemptCallbacks,
    ) -> Result<Response<AnswerBody>, Cause> {
        let shared = &connection.shared;
        let mut in_flight = shared.liveness.begin();
        let settings = &server.settings;
        if settings.watches_health && progress.has_choice() {
            let service = self.parts.uri.path().split('/').nth(1).unwrap_or_default();
            if let Some(name) = server.not_serving(service, &connection).await {
                progress.not_serving(name).inspect_err(|_| in_flight.answered())?;
            }
        }
        progress.sending(Some(&shared.liveness))?;
        let attempts_before = self.sent.fetch_add(1, Relaxed);
        let block = self.encode_head(shared, server, head, attempts_before).map_err(|status| {
            in_flight.answered();
            Cause::Grpc(Fact::Refused, status)
        })?;
        // An upload can outlast its response. These guards keep the connection open, and its keepalive running, until the upload ends.
        let hold = || {
            progress.uploading();
            (Arc::clone(&connection), shared.liveness.begin_answered())
        };
        let mut timer = ResponseTimer::start(self.response_timeout, progress.route());
        let (mut head, mut reader) = self.exchange(shared, block, &mut timer, progress.queued(), hold).await?;
        in_flight.answered();
        // Always remove the server's "not run" mark from the headers, so that a handler cannot forward it to its own caller. If the mark
        // can be trusted, report the attempt as refused.
        if answer::take_not_run_mark(head.headers_mut())
            && connection.marks_refusals
            && !self.is_plain_http
            && let Some(status) =
                Status::from_header_map(head.headers()).filter(|status| status.code() != tonic::Code::Ok)
        {
            return Err(Cause::Grpc(Fact::Refused, status));
        }
        self.reject_page(&head)?;
        let awaits_status = self.has_status_in_trailers() && !answer::has_status(head.headers());
        if awaits_status && reader.is_read() {
            return Err(Cause::Grpc(Fact::Lost, answer::missing_status(self.deadline)));
        }
        change_response(progress, head.headers_mut());
        let may_be_proxy = connection.may_be_proxy && !self.is_plain_http;
        if may_be_proxy && let Some(status) = answer::unavailable_of_possible_proxy(head.headers()) {
            return Err(Cause::Grpc(Fact::Answered, status));
        }
        reader.cancels_request = settings.cancels_upload_with_response;
        let body = AnswerBody::new(reader, Some((connection, in_flight)), self.deadline);
        Ok(head.map(|()| body.followed_with(timer, may_be_proxy, awaits_status)))
    }

    /// Opens a stream, starts the upload, and waits for the head of the response. Dropping the future cancels the stream at once.
    pub(crate) async fn exchange<T: Send + 'static>(
        &self,
        shared: &Arc<Shared>,
        block: Vec<u8>,
        timer: &mut Option<Box<ResponseTimer>>,
        queued: Option<&QueuedRequest>,
        hold: impl FnOnce() -> T,
    ) -> Result<(Response<()>, ResponseReader), Cause> {
        let body = self.body.attempt().timed_by(timer.as_deref());
        let (writer, mut reader) = shared
            .open(block, !body.is_end_stream())
            .map_err(|failure| Cause::Grpc(Fact::Unsent, Status::unavailable(failure.to_string())))?;
        queued.inspect(|queued| queued.set(QueuedHandle::Http2(Arc::<Shared>::clone(shared), reader.id)));
        upload::start(writer, body, self.deadline, hold);
        let head = ResponseTimer::head(timer, reader.head()).await?;
        let (http_status, headers) = head.map_err(|error| match self.body.error() {
            Some(status) => Cause::Grpc(Fact::Lost, status),
            None if error.is_unprocessed => Cause::Grpc(Fact::Unsent, answer::status(&error.failure, None)),
            None => Cause::Grpc(Fact::Lost, answer::status(&error.failure, self.deadline)),
        })?;
        let mut head = Response::new(());
        *head.status_mut() = http_status;
        *head.version_mut() = Version::HTTP_2;
        *head.headers_mut() = headers;
        Ok((head, reader))
    }

    /// Returns true if the request is a gRPC call, whose response must end with `grpc-status`. gRPC-Web is excluded: its content type has
    /// the same prefix, but its status is in the body.
    fn has_status_in_trailers(&self) -> bool {
        let content_type = fields::find(&self.parts.headers, "content-type");
        let suffix = content_type.and_then(|kind| kind.as_bytes().strip_prefix(b"application/grpc"));
        !self.is_plain_http && matches!(suffix, Some([] | [b'+' | b';', ..]))
    }

    /// Fails if a gRPC call has got a response that is not gRPC, such as a proxy's error page, so that this body never reaches the decoder.
    /// A plain HTTP request accepts any response.
    pub(crate) fn reject_page(&self, head: &Response<()>) -> Result<(), Cause> {
        let is_grpc = |_: &Status| {
            let content_type = self.parts.headers.get(header::CONTENT_TYPE);
            !self.is_plain_http && content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        };
        let status = answer::status_of_page(head.status(), head.headers()).filter(is_grpc);
        status.map_or(Ok(()), |status| Err(Cause::Grpc(Fact::Lost, status)))
    }

    /// Encodes the header block of an attempt. Fails with `INTERNAL`, as grpc-go does, if the block exceeds the server's announced limit.
    ///
    /// Sending a block far above that limit would make the server close the connection, with all its other calls.
    pub(crate) fn encode_head(
        &self,
        shared: &Shared,
        server: &Connections,
        head: &Parts,
        attempts_before: u32,
    ) -> Result<Vec<u8>, Status> {
        let value_bytes: usize = head.headers.values().map(HeaderValue::len).sum();
        let mut block = Vec::with_capacity(USUAL_HEAD_BYTES + value_bytes);
        let limit = shared.request_header_bytes_max.load(Relaxed);
        let mut fits_without = |baggage, limit| {
            block.clear();
            self.put_head(&mut block, server, head, attempts_before, baggage);
            !hpack::exceeds(&block, limit)
        };
        // Baggage that was only inherited from the current trace is never sent to Consul. For other servers it is dropped if it does not
        // fit, because it must not make a call fail.
        let fits = match head.extensions.get::<InheritedBaggage>() {
            None => fits_without(None, limit),
            baggage if server.settings.is_consul_port => fits_without(baggage, limit),
            // First try with the trace's `baggage` header, and then without it. With it, stay one byte below the limit, because h2, and
            // therefore tonic, also rejects headers of exactly the announced size.
            baggage => fits_without(None, limit.saturating_sub(1)) || fits_without(baggage, limit),
        };
        if !fits {
            let text = format!("the request's metadata exceeds the server's `max_header_list_size` of {limit} bytes");
            return Err(Status::internal(text));
        }
        Ok(block)
    }

    /// Appends the header block of an attempt.
    fn put_head(
        &self,
        block: &mut Vec<u8>,
        server: &Connections,
        head: &Parts,
        attempts_before: u32,
        left_out: Option<&InheritedBaggage>,
    ) {
        server.put_target(block, &head.method, &head.uri);
        let fields = head.headers.iter().filter(|(name, value)| !left_out.is_some_and(|it| it.is(name, value)));
        if self.is_plain_http {
            return fields.for_each(|(name, value)| hpack::put_field(block, name, value));
        }
        let mut has_agent = false;
        for (name, value) in fields {
            has_agent |= name == header::USER_AGENT;
            let is_replaced =
                attempts_before > 0 && name == PREVIOUS_KEY || self.deadline.is_some() && name == deadline::TIMEOUT_KEY;
            if !is_replaced && !is_of_rest_request(&head.headers, name) {
                hpack::put_field(block, name, value);
            }
        }
        // Add this library's `user-agent` only if the request has none, so that a forwarded request keeps its original agent.
        if !has_agent {
            let own =
                server.settings.user_agent.as_ref().map(|own| [own.as_bytes(), b" ", USER_AGENT.as_bytes()].concat());
            let agent =
                own.and_then(|own| own.try_into().ok()).unwrap_or(const { HeaderValue::from_static(USER_AGENT) });
            hpack::put_field(block, &header::USER_AGENT, &agent);
        }
        if attempts_before > 0 {
            hpack::put_field(block, &PREVIOUS_KEY, &attempts_before.into());
        }
        if let Some(at) = self.deadline {
            deadline::put_field(block, at.saturating_duration_since(Instant::now()));
        }
    }
}

/// Returns true for `content-length` or `host` in a gRPC call. A REST handler may have copied these from its own request into the metadata,
/// where they would make the call fail.
fn is_of_rest_request(headers: &HeaderMap, name: &HeaderName) -> bool {
    let is_grpc =
        || headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    (name == header::CONTENT_LENGTH || name == header::HOST) && is_grpc()
}

/// Applies the configured changes to the response headers: first the changes of the attempt's traffic split and then its route's, as Envoy
/// does.
pub(crate) fn change_response(progress: &dyn AttemptCallbacks, headers: &mut HeaderMap) {
    for changes in progress.split_headers().into_iter().chain(progress.route().map(|route| &route.headers)) {
        changes.response.apply(headers);
        fields::remove_malformed_details(headers);
    }
}

/// Returns the status of a Trailers-Only response. Returns `None` if there is no status, or if it reports a per-token rate limit, which is
/// never retried.
pub(crate) fn retryable_status(response: &Response<AnswerBody>) -> Option<Status> {
    Status::from_header_map(response.headers()).filter(|status| !token_limit::is_error(status.message().as_bytes()))
}
