//! Sending of one response, at the pace of the client's windows.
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

/// Bytes that a response takes from its body before the connection's other calls have their turn.
const STEP_BYTES: usize = 16 * 1024;
/// Bytes that each piece of a body counts at least, so that a body of empty pieces yields too.
const PIECE_BYTES_MIN: usize = 64;

/// State of a call after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The call waits for its waker, or for the client's windows.
    Waits,
    /// The call can go on after the others.
    Yields,
    /// The response has ended.
    Done,
}

/// Response whose head has been sent.
pub(super) struct ResponseBody {
    body: Body,
    /// Rest of the body's last piece. The body is not polled until it is sent, which is how back pressure reaches the handler.
    unsent: Bytes,
    /// `Some` for a stream of messages.
    end: Option<StreamEnd>,
    pub(super) measured: Measured,
}

impl ResponseBody {
    /// Sends the head of a response. `None`: that was all of the response.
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
            end.take().into_iter().for_each(|end| end.finish(Some(response.headers_mut())));
        }
        let mark = response.extensions().get().copied();
        if session.rules().marks_statuses {
            Mark::write(mark.filter(|_| understands_marks), response.headers_mut());
        }
        measured.head(&response);
        let ends_stream = response.body().is_end_stream();
        session.send_head(stream, response.status(), response.headers(), ends_stream);
        if ends_stream {
            end.into_iter().for_each(|end| end.finish(None));
            if mark.is_some() {
                // The handler has not responded, so it gets no more of the request.
                session.close_answered(stream);
            }
            return None;
        }
        Some(Self { body: response.into_body(), unsent: Bytes::new(), end, measured })
    }

    /// Sends what the body has ready. With `is_stopping`, a stream of messages ends when it has nothing ready.
    pub(super) fn step(
        &mut self,
        stream: u32,
        session: &mut Session,
        is_stopping: bool,
        cx: &mut Context<'_>,
    ) -> Progress {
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
                return Progress::Yields;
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

    /// Waits for the body or for the client's windows, unless the stream has to end.
    fn wait(&mut self, stream: u32, session: &mut Session, is_stopping: bool, cx: &mut Context<'_>) -> Progress {
        match self.end.as_mut().and_then(|end| end.poll_early(is_stopping, cx)) {
            Some(status) => self.abort(&status, stream, session),
            None => Progress::Waits,
        }
    }

    /// Ends the stream before its last message. Trailers need no window, so this works for a client that does not read.
    fn abort(&mut self, status: &Status, stream: u32, session: &mut Session) -> Progress {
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
    ) -> Progress {
        if let Some(trailers) = trailers.as_mut().filter(|_| session.rules().marks_statuses) {
            Mark::write(mark, trailers);
        }
        if let Some(end) = self.end.take() {
            end.finish(trailers.as_mut());
        }
        // This comes last, because the end of a stream shortens a long status.
        if let Some(limit) = trailers.as_ref().and_then(|trailers| session.exceeded_header_limit(trailers)) {
            return self.abort(&metadata_too_large(limit), stream, session);
        }
        self.measured.end(trailers.as_ref());
        session.send_end(stream, trailers.as_ref());
        if mark.is_some() {
            session.close_answered(stream);
        }
        Progress::Done
    }

    fn reset(&mut self, stream: u32, session: &mut Session) -> Progress {
        self.measured.finish(Code::Internal);
        session.send_reset(stream, ErrorCode::Internal);
        Progress::Done
    }
}

fn metadata_too_large(limit: u32) -> Status {
    Status::internal(format!("the response's metadata exceeds the client's `max_header_list_size` of {limit} bytes"))
}
