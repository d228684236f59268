//! Observes a response's body in order to report the call's final status, which most servers send in the trailers.
use std::time::{Duration, Instant};

use http::{HeaderMap, Response};
use proconsul_http2::fields;
use tonic::Status;

use crate::{
    cause::{Cause, origin::is_of_possible_proxy},
    directory::StatusOrigin,
    http2::answer::{AnswerBody, BodyObserver, MessageCount},
    liveness::now,
    router::OpenCall,
    status::Code,
};

struct StatusObserver {
    call: OpenCall,
    /// The time until the response headers arrived. It is `None` for a large or streaming request, whose time is no measure of latency.
    latency: Option<Duration>,
    messages: MessageCount,
    is_grpc: bool,
    /// The code to report if the response ends without `grpc-status`. That is `INTERNAL` for a gRPC response. A channel may also carry
    /// plain HTTP, whose code follows from the HTTP status.
    code_without_status: Code,
}

/// Arranges for the final status of `response` to be reported to `call`. `latency_starts` is the time from which latency is measured, or
/// `None` for a large or streaming request.
pub(super) fn follow(call: OpenCall, latency_starts: Option<Instant>, response: &mut Response<AnswerBody>) {
    let content_type = fields::find(response.headers(), "content-type");
    let is_grpc = content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let mut observer = StatusObserver {
        call,
        latency: latency_starts.map(|start| now().saturating_duration_since(start)),
        messages: MessageCount::default(),
        is_grpc,
        code_without_status: if is_grpc { Code::Internal } else { Code::of_http(response.status().as_u16()) },
    };
    if fields::find(response.headers(), "grpc-status").is_some() {
        observer.ended(Ok(Some(response.headers())));
    } else {
        response.body_mut().observe(Box::new(observer));
    }
}

impl BodyObserver for StatusObserver {
    fn data(&mut self, data: &[u8]) {
        self.call.received();
        self.messages.count(data);
    }

    fn ended(&mut self, end: Result<Option<&HeaderMap>, &Status>) {
        let trailers = match end {
            Ok(trailers) => trailers,
            Err(failure) => {
                let code = Cause::code_of_status(failure);
                let origin = match code {
                    _ if is_of_possible_proxy(failure) => StatusOrigin::PossibleProxy,
                    Code::Unavailable => StatusOrigin::LostConnection,
                    _ => StatusOrigin::Other,
                };
                return self.call.report(code, failure.message(), None, origin);
            }
        };
        if trailers.and_then(|trailers| fields::find(trailers, "grpc-status")).is_some_and(|code| code == "0") {
            // Record the latency only for a response with exactly one message, because the wire does not say which methods are unary. A
            // stream's headers may arrive at once or only with its first message, so their time means nothing.
            return self.call.report(
                Code::Ok,
                "",
                self.latency.filter(|_| self.messages.is_one()),
                StatusOrigin::Other,
            );
        }
        let Some(status) = trailers.and_then(Status::from_header_map) else {
            return self.call.finish(self.code_without_status);
        };
        let code = Cause::code_of_status(&status);
        self.call.report(code, status.message(), None, StatusOrigin::of_response(code));
    }

    fn server_stops(&mut self) {
        self.call.server_stops();
    }
}

impl Drop for StatusObserver {
    fn drop(&mut self) {
        // Detect a message that exceeds the size limit of tonic's decoder, which does not report this error to the channel. The decoder is
        // given the length prefix of a large first message on its own. If it drops the body right after that prefix, the length has
        // exceeded its limit.
        if self.messages.is_only_prefix() && self.is_grpc {
            self.call.finish(Code::OutOfRange);
        }
    }
}
