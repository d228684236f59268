//! The body of a plain HTTP response. It returns an error if it is truncated, and reports the attempt's final status to the router when it
//! ends.
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderMap, Method, Response, header::CONTENT_LENGTH};
use http_body::{Body, Frame, SizeHint};
use tonic::Status;

use super::Http1Body;
use crate::{
    Cause, Code,
    http2::{answer::AnswerBody, timeouts::ResponseTimer},
    router::OpenCall,
};

/// The body of an [`HttpChannel`](super::HttpChannel)'s response.
pub struct HttpBody {
    source: BodySource,
    /// The bytes that are still to come, if the response has announced its length.
    missing_bytes: Option<u64>,
    /// The handle for reporting the final status to the router. It is `None` once the status has been reported.
    call: Option<OpenCall>,
    /// The status code, initially from the response's head. A `grpc-status` trailer, or a failure of the body, replaces it.
    code: Code,
}

pub(super) enum BodySource {
    Http1(Http1Body, Option<Box<ResponseTimer>>),
    Http2(AnswerBody),
    Failed,
}

impl HttpBody {
    pub(super) fn wrap(response: Response<BodySource>, method: &Method) -> Response<Self> {
        let (status, headers) = (response.status().as_u16(), response.headers());
        let code = grpc_code(headers).unwrap_or(Code::of_http(status));
        let missing_bytes = match response.body() {
            BodySource::Http1(body, _) => body.size_hint().exact(),
            // These responses may announce the length of a body that they do not have (RFC 9113, 8.1.1).
            _ if method == Method::HEAD || matches!(status, 204 | 304) => None,
            _ => headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok()),
        };
        response.map(|source| Self { source, missing_bytes, call: None, code })
    }

    pub(super) fn report_to(&mut self, call: OpenCall) {
        self.call = Some(call);
        if self.code != Code::Ok {
            self.finish();
        }
    }

    /// Reports the final status to the router, once. No latency is reported, because a long download cannot be distinguished from a slow
    /// response.
    fn finish(&mut self) {
        if let Some(mut call) = self.call.take() {
            call.finish_http(self.code);
        }
    }

    fn check_length(&mut self, frame: Option<&Frame<Bytes>>) -> Result<(), Status> {
        let Some(missing) = &mut self.missing_bytes else { return Ok(()) };
        let left = match frame.and_then(Frame::data_ref) {
            Some(data) => missing.checked_sub(data.len() as u64),
            None => (*missing == 0).then_some(0),
        };
        *missing = left.ok_or_else(|| Status::internal("its length differs from its Content-Length"))?;
        Ok(())
    }
}

impl Body for HttpBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match &mut self.source {
            BodySource::Http1(body, timer) => {
                ready!(ResponseTimer::limit(timer, body.as_mut().poll_frame(cx), cx)).and_then(Option::transpose)
            }
            BodySource::Http2(body) => ready!(Pin::new(body).poll_frame(cx)).transpose(),
            BodySource::Failed => return Poll::Ready(None),
        };
        let frame = frame.and_then(|frame| self.check_length(frame.as_ref()).map(|()| frame));
        match &frame {
            Ok(Some(frame)) if frame.is_data() => {}
            Ok(end) => {
                self.code = end.as_ref().and_then(Frame::trailers_ref).and_then(grpc_code).unwrap_or(self.code);
                self.finish();
            }
            Err(status) => {
                (self.code, self.source) = (Cause::code_of_status(status), BodySource::Failed);
                self.finish();
            }
        }
        Poll::Ready(frame.transpose())
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            BodySource::Http1(body, _) => body.is_end_stream(),
            BodySource::Http2(body) => body.is_end_stream() && self.missing_bytes.unwrap_or(0) == 0,
            BodySource::Failed => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.missing_bytes.map(SizeHint::with_exact).unwrap_or_default()
    }
}

/// Reports the status known so far, because many callers read only a response's status and drop its body.
impl Drop for HttpBody {
    fn drop(&mut self) {
        self.finish();
    }
}

/// Returns gRPC's status in the headers or the trailers.
fn grpc_code(fields: &HeaderMap) -> Option<Code> {
    Some(Code::from_number(fields.get("grpc-status")?.to_str().ok()?.parse().ok()?))
}
