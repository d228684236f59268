//! Sends one response, as fast as the client's flow-control windows allow.
use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::Body as _;
use tonic::{Code, Status, body::Body};

use crate::{
    answer::StreamEnd,
    http2::{ErrorCode, Session},
    mark::Mark,
    measured::Measured,
};

/// A response that is being sent yields to the connection's other calls after it has taken this many bytes from its
/// body.
const STEP_BYTES: usize = 16 * 1024;
/// Each chunk of a body counts as at least this many bytes, so that an endless body of empty chunks yields too.
const PIECE_BYTES_MIN: usize = 64;

/// The result of polling a call once, which tells the connection when to poll it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallReadiness {
    /// The call cannot continue until it is woken, or until flow control or the connection's output buffer lets it send more.
    Waits,
    /// The call can continue at once, but lets the connection's other calls run first.
    Yields,
    /// The response has ended.
    Done,
}

/// Response whose head has been sent.
pub(super) struct ResponseBody {
    body: Body,
    /// The unsent rest of the body's last chunk. The body is not polled again until this is sent, which gives the
    /// handler backpressure.
    unsent: Bytes,
    /// `Some` for a streaming response.
    end: Option<StreamEnd>,
    pub(super) measured: Measured,
}

impl ResponseBody {
    /// Sends the head of a response. Returns `None` if the response has no body, and is therefore complete.
    pub(super) fn begin(
        mut response: Response<Body>,
        mut end: Option<StreamEnd>,
        mut measured: Measured,
        understands_marks: bool,
        stream: u32,
        session: &mut Session,
    ) -> Option<Self> {
        if let Some(limit) = session.exceeded_header_limit(response.headers()) {
            response = Mark::Aborted.on(metadata_too_large(limit).into_http());
            if let Some(end) = end.take() {
                end.finish(Some(response.headers_mut()));
            }
        }
        let mark = response.extensions().get().copied();
        if session.rules().marks_statuses {
            Mark::write(mark.filter(|_| understands_marks), response.headers_mut());
        }
        measured.head(&response);
        let ends_stream = response.body().is_end_stream();
        session.send_head(stream, response.status(), response.headers(), ends_stream);
        if ends_stream {
            if let Some(end) = end {
                end.finish(None);
            }
            if mark.is_some() {
                // This error status comes from the server itself (for example after a deadline), so no handler will read the rest of the
                // request.
                session.close_answered(stream);
            }
            return None;
        }
        Some(Self { body: response.into_body(), unsent: Bytes::new(), end, measured })
    }

    /// Sends the data that the body has ready. If `is_stopping` is set, a streaming response ends with `UNAVAILABLE` as
    /// soon as its body returns `Pending`.
    pub(super) fn step(
        &mut self,
        stream: u32,
        session: &mut Session,
        is_stopping: bool,
        cx: &mut Context<'_>,
    ) -> CallReadiness {
        if let Some(status) = self.end.as_ref().and_then(StreamEnd::expired) {
            return self.abort(&status, stream, session);
        }
        let _entered = self.end.as_ref().and_then(|end| end.trace.enter());
        let mut taken = 0;
        loop {
            if !self.unsent.is_empty() {
                session.send_data(stream, &mut self.unsent);
                if !self.unsent.is_empty() {
                    return self.wait(stream, session, false, cx);
                }
                self.unsent = Bytes::new();
            }
            if taken >= STEP_BYTES {
                return CallReadiness::Yields;
            }
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => {
                        taken += data.len().max(PIECE_BYTES_MIN);
                        self.unsent = data;
                    }
                    Err(frame) => return self.finish(frame.into_trailers().ok(), None, stream, session),
                },
                Poll::Ready(Some(Err(_))) => return self.reset(stream, session),
                Poll::Ready(None) => return self.finish(None, None, stream, session),
                Poll::Pending => return self.wait(stream, session, is_stopping, cx),
            }
        }
    }

    /// Called when the response cannot send more yet. Returns `Waits`, unless a streaming response has passed its deadline or `is_stopping`
    /// is set, in which case it is ended with an error status.
    fn wait(&mut self, stream: u32, session: &mut Session, is_stopping: bool, cx: &mut Context<'_>) -> CallReadiness {
        match self.end.as_mut().and_then(|end| end.poll_early(is_stopping, cx)) {
            Some(status) => self.abort(&status, stream, session),
            None => CallReadiness::Waits,
        }
    }

    /// Ends the stream early with `status`. Trailers are not subject to flow control, so this works even if the client
    /// has granted no window.
    fn abort(&mut self, status: &Status, stream: u32, session: &mut Session) -> CallReadiness {
        let mut trailers = HeaderMap::new();
        match status.add_header(&mut trailers) {
            Ok(()) => self.finish(Some(trailers), Some(Mark::Aborted), stream, session),
            Err(_) => self.reset(stream, session),
        }
    }

    fn finish(
        &mut self,
        mut trailers: Option<HeaderMap>,
        mark: Option<Mark>,
        stream: u32,
        session: &mut Session,
    ) -> CallReadiness {
        if let Some(trailers) = trailers.as_mut().filter(|_| session.rules().marks_statuses) {
            Mark::write(mark, trailers);
        }
        if let Some(end) = self.end.take() {
            end.finish(trailers.as_mut());
        }
        // Check the size only now, because `end.finish` may have truncated a long status message.
        if let Some(limit) = trailers.as_ref().and_then(|trailers| session.exceeded_header_limit(trailers)) {
            return self.abort(&metadata_too_large(limit), stream, session);
        }
        self.measured.end(trailers.as_ref());
        session.send_end(stream, trailers.as_ref());
        if mark.is_some() {
            session.close_answered(stream);
        }
        CallReadiness::Done
    }

    fn reset(&mut self, stream: u32, session: &mut Session) -> CallReadiness {
        self.measured.finish(Code::Internal);
        session.send_reset(stream, ErrorCode::Internal);
        CallReadiness::Done
    }
}

fn metadata_too_large(limit: u32) -> Status {
    Status::internal(format!("the response's metadata exceeds the client's `max_header_list_size` of {limit} bytes"))
}
