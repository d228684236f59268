//! Sending of one response, at the pace of the client's windows.
use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf, Bytes};
use http::{HeaderMap, Response};
use http_body::Body as _;
use tonic::body::Body;

use crate::{
    answer::StreamEnd,
    http2::{ErrorCode, Session},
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
    /// The stream is closed.
    Done,
}

/// Response whose head has been sent.
pub(super) struct ResponseBody {
    body: Body,
    /// Rest of the body's last piece. The body is not polled until it is sent, which is how back pressure reaches the handler.
    unsent: Bytes,
    /// `Some` for a stream of messages.
    end: Option<StreamEnd>,
}

impl ResponseBody {
    /// Sends the head of a response. `None`: that was all of the response.
    pub(super) fn begin(
        response: Response<Body>,
        end: Option<StreamEnd>,
        stream: u32,
        session: &mut Session,
    ) -> Option<Self> {
        let ends_stream = response.body().is_end_stream();
        session.send_head(stream, response.status(), response.headers(), ends_stream);
        (!ends_stream).then(|| Self { body: response.into_body(), unsent: Bytes::new(), end })
    }

    /// Sends what the body has ready. With `is_stopping`, a stream of messages ends when it has nothing ready.
    pub(super) fn step(
        &mut self,
        stream: u32,
        session: &mut Session,
        is_stopping: bool,
        cx: &mut Context<'_>,
    ) -> Progress {
        let mut taken = 0;
        loop {
            if !self.unsent.is_empty() {
                let sent = session.send_data(stream, &self.unsent);
                if sent < self.unsent.len() {
                    self.unsent.advance(sent);
                    return Progress::Waits;
                }
                self.unsent = Bytes::new();
            }
            if taken >= STEP_BYTES {
                return Progress::Yields;
            }
            let trailers = match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => {
                        taken += data.len().max(PIECE_BYTES_MIN);
                        self.unsent = data;
                        continue;
                    }
                    Err(frame) => Ok(frame.into_trailers().ok()),
                },
                Poll::Ready(Some(Err(status))) => Err(status),
                Poll::Ready(None) => Ok(None),
                Poll::Pending => match self.end.as_mut().and_then(|end| end.poll_early(is_stopping, cx)) {
                    Some(status) => {
                        let mut trailers = HeaderMap::new();
                        status.add_header(&mut trailers).map(|()| Some(trailers))
                    }
                    None => return Progress::Waits,
                },
            };
            match trailers {
                Ok(mut trailers) => {
                    if let (Some(end), Some(trailers)) = (self.end.take(), &mut trailers) {
                        end.finish(trailers);
                    }
                    session.send_end(stream, trailers.as_ref());
                }
                Err(_) => session.send_reset(stream, ErrorCode::Internal),
            }
            return Progress::Done;
        }
    }
}
