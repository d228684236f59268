//! Bodies of requests, which handlers may read on any thread.
use std::{
    mem::take,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::Mutex;
use proconsul_http2::Chunks;
use tonic::Status;

use super::Wakeups;

/// Body that had arrived completely when its call began.
pub(super) struct WholeBody(pub(super) Chunks);

impl http_body::Body for WholeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.0.pop().map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }
}

/// Bytes on their way from the connection to a handler. The stream's window limits them.
struct Pipe {
    bytes: Chunks,
    state: State,
    reader: Option<Waker>,
    has_reader: bool,
    /// Waits for the reader to be dropped.
    writer: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Complete,
    /// The stream or the connection was closed before the request's end.
    Aborted,
}

/// Makes the two ends of a body that begins with `bytes`.
pub(super) fn pipe(stream: u32, bytes: Chunks, is_complete: bool, wakeups: &Arc<Wakeups>) -> (BodyWriter, BodyReader) {
    let state = if is_complete { State::Complete } else { State::Open };
    let pipe = Arc::new(Mutex::new(Pipe { bytes, state, reader: None, has_reader: true, writer: None }));
    (BodyWriter(Arc::clone(&pipe)), BodyReader { pipe, stream, wakeups: Arc::clone(wakeups) })
}

/// The connection's end of a body. Dropping it aborts an incomplete body.
pub(super) struct BodyWriter(Arc<Mutex<Pipe>>);

impl BodyWriter {
    /// Appends bytes. Returns false if they were dropped, because the reader is gone.
    pub(super) fn write(&self, bytes: &[u8], is_last: bool) -> bool {
        self.update(bytes, if is_last { State::Complete } else { State::Open })
    }

    /// Is ready once the reader is gone.
    pub(super) fn poll_abandoned(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut pipe = self.0.lock();
        if !pipe.has_reader {
            return Poll::Ready(());
        }
        pipe.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    fn update(&self, bytes: &[u8], state: State) -> bool {
        let mut pipe = self.0.lock();
        if !pipe.has_reader || pipe.state != State::Open {
            return false;
        }
        pipe.bytes.push(bytes);
        pipe.state = state;
        let reader = pipe.reader.take();
        drop(pipe);
        if let Some(reader) = reader {
            reader.wake();
        }
        true
    }
}

impl Drop for BodyWriter {
    fn drop(&mut self) {
        self.update(&[], State::Aborted);
    }
}

/// The handler's end of a body. The client may send more only as this end is read.
pub(super) struct BodyReader {
    pipe: Arc<Mutex<Pipe>>,
    stream: u32,
    wakeups: Arc<Wakeups>,
}

impl http_body::Body for BodyReader {
    type Data = Bytes;
    type Error = Status;

    /// Bytes that arrived before an abort come before its error.
    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut pipe = self.pipe.lock();
        if let Some(bytes) = pipe.bytes.pop() {
            drop(pipe);
            self.wakeups.report_read(self.stream, bytes.len());
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        match pipe.state {
            State::Open => {
                pipe.reader = Some(cx.waker().clone());
                Poll::Pending
            }
            State::Complete => Poll::Ready(None),
            // Not `CANCELLED`, which tonic's decoder takes for the regular end of a request.
            State::Aborted => Poll::Ready(Some(Err(Status::unknown("the stream was closed before the request ended")))),
        }
    }

    fn is_end_stream(&self) -> bool {
        let pipe = self.pipe.lock();
        pipe.state == State::Complete && pipe.bytes.is_empty()
    }
}

impl Drop for BodyReader {
    fn drop(&mut self) {
        let mut pipe = self.pipe.lock();
        pipe.has_reader = false;
        let (unread, _waker, writer) = (take(&mut pipe.bytes), pipe.reader.take(), pipe.writer.take());
        drop(pipe);
        writer.into_iter().for_each(Waker::wake);
        if !unread.is_empty() {
            self.wakeups.report_read(self.stream, unread.len());
        }
    }
}
