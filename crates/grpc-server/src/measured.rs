//! Records the method and the status of each call of an application's server, as gRFC A66 describes. The call's span gets
//! the same status.
//!
//! A caller can make up any path, so using every path as a label would allow an unlimited number of series. But a
//! service that tonic has generated does not list its methods. The status does not show whether a method exists either,
//! because an interceptor rejects real and made-up paths alike.
//!
//! What does show it is that a generated server reads the request only for a method that it has. So a path gets its own
//! label once one of its calls has succeeded, has begun to respond, or has had its request read and has not ended with
//! `UNIMPLEMENTED`. Until then, its calls are labelled `other`.
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, Uri};
use http_body::{Frame, SizeHint};
use proconsul_http2::fields;
use proconsul_layers::internal::{CallTimer, MetricsByMethod, RpcType, server_span, set_server_status};
use proconsul_trace::{Span, internal::SpanExt as _};
use tonic::{Code, Status, body::Body};

use crate::{call::GrpcCall, mark::Mark};

/// Records the metrics and the tracing span of one gRPC call. Dropping it records the call as `CANCELLED`, unless it has a status.
///
/// Calls on Consul's own ports, and requests that are not gRPC calls, get the default value, which records nothing.
#[derive(Default)]
pub(crate) struct Measured {
    stage: LabelStage,
    span: Span,
}

#[derive(Default)]
enum LabelStage {
    #[default]
    Off,
    Labelled(CallTimer),
    Unlabelled(Box<Unlabelled>),
}

/// A call whose method is not yet known to exist, so that its method label for metrics is undecided. The call is
/// counted as started only once that label is decided.
struct Unlabelled {
    methods: Arc<MetricsByMethod>,
    uri: Uri,
    received: Instant,
    was_read: Arc<AtomicBool>,
}

impl Measured {
    /// Begins to measure the call of `uri` with this request body.
    pub(crate) fn begin(methods: &Arc<MetricsByMethod>, uri: &Uri, body: &mut Body) -> Self {
        let received = tokio::time::Instant::now().into_std();
        if let Some(method) = methods.get(uri.path()) {
            method.count_start();
            return Self { stage: LabelStage::Labelled(CallTimer::new(method, received)), span: Span::default() };
        }
        let was_read = Arc::default();
        *body = Body::new(NotingReads { body: std::mem::take(body), was_read: Arc::clone(&was_read) });
        let call = Unlabelled { methods: Arc::clone(methods), uri: uri.clone(), received, was_read };
        Self { stage: LabelStage::Unlabelled(Box::new(call)), span: Span::default() }
    }

    /// Begins the span of a measured call, within which its layers and its handler then run.
    pub(crate) fn begin_span(&mut self, call: &mut GrpcCall) {
        if !matches!(self.stage, LabelStage::Off) {
            self.span = server_span(RpcType::Grpc, call);
            call.trace = self.span.context().cloned();
        }
    }

    /// Observes the head of the response. If the head already has the status, this finishes the measurement.
    pub(crate) fn head(&mut self, response: &Response<Body>) {
        if matches!(self.stage, LabelStage::Off) {
            return;
        }
        match code_in(response.headers()).or_else(|| code_of_page(response.status())) {
            Some(code) => self.finish_as(code, response.extensions().get() == Some(&Mark::NotRun)),
            None if http_body::Body::is_end_stream(response.body()) => self.finish(Code::Ok),
            None => self.decide_label(Code::Ok),
        }
    }

    /// Observes the end of the response, and finishes the measurement. gRPC-Web has its trailers inside the body, so a
    /// response without trailers counts as `OK`.
    pub(crate) fn end(&mut self, trailers: Option<&HeaderMap>) {
        if !matches!(self.stage, LabelStage::Off) {
            self.finish(trailers.map_or(Code::Ok, |trailers| code_in(trailers).unwrap_or(Code::Unknown)));
        }
    }

    /// Records the call. Only the first status counts.
    pub(crate) fn finish(&mut self, code: Code) {
        self.finish_as(code, false);
    }

    fn finish_as(&mut self, code: Code, is_refusal: bool) {
        self.decide_label(code);
        set_server_status(std::mem::take(&mut self.span).context(), code as usize, is_refusal);
        if let LabelStage::Labelled(timer) = &mut self.stage {
            timer.finish(code as usize);
        }
    }

    fn decide_label(&mut self, code: Code) {
        let LabelStage::Unlabelled(call) = &self.stage else { return };
        let exists = code == Code::Ok || call.was_read.load(Relaxed) && code != Code::Unimplemented;
        if !exists {
            self.span.set_unknown_method();
        }
        let method = if exists { call.methods.add(call.uri.path()) } else { call.methods.other() };
        method.count_start();
        self.stage = LabelStage::Labelled(CallTimer::new(method, call.received));
    }
}

impl Drop for Measured {
    fn drop(&mut self) {
        self.finish(Code::Cancelled);
    }
}

fn code_in(metadata: &HeaderMap) -> Option<Code> {
    fields::find(metadata, "grpc-status").map(|code| Code::from_bytes(code.as_bytes()))
}

/// Returns the gRPC code that a client derives from an HTTP error status, which a layer may have returned. Source:
/// gRPC's `http-grpc-status-mapping.md`.
fn code_of_page(status: StatusCode) -> Option<Code> {
    Some(match status.as_u16() {
        200 => return None,
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    })
}

/// A request body that records whether it was ever polled, which shows that the service has the called method.
struct NotingReads {
    body: Body,
    was_read: Arc<AtomicBool>,
}

impl http_body::Body for NotingReads {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.was_read.store(true, Relaxed);
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
