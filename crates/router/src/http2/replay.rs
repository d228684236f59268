//! Request bodies that can be replayed for a retry. The data that was sent is buffered, up to a limit, until a response begins.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use tonic::{Status, body::Body};

use super::{
    answer::{MessageCount, PREFIX_BYTES},
    timeouts::{ResponseTimer, UploadProgress},
};
use crate::liveness::now;

/// Size of the retry buffer of a request that is not idempotent, once the server has begun to read it. grpc-go has the same limit.
///
/// Until the server reads the request, and for a request that is declared repeatable, up to 16 MiB are buffered.
pub(crate) const REPLAY_BYTES_MAX: usize = 256 * 1024;

/// Size of the largest message that can be replayed. It equals the size limit of a net/rpc request.
pub(crate) const REPEATABLE_BYTES_MAX: usize = 16 << 20;

/// A request of at most this size is copied out of the buffer in which it was encoded, and its body is dropped as soon as it has ended.
///
/// tonic encodes each request in a buffer of 8 KiB. The call would otherwise hold that buffer until its response, and often free it on
/// another worker, which has to wait for the allocator's lock.
const SMALL_REQUEST_BYTES_MAX: usize = 1024;

/// An upload with a timeout is split into chunks of at most this size, so that its timer sees progress even if the body is one large chunk.
const TIMED_PIECE_BYTES_MAX: usize = 16 << 10;

/// A request body that every attempt sends from its beginning.
pub(crate) struct Replay(Arc<Mutex<ReplayBuffer>>);

struct ReplayBuffer {
    body: Body,
    ended: bool,
    /// The retry buffer: the chunks that were sent so far, from the beginning of the body.
    kept: KeptChunks,
    bytes: usize,
    bytes_max: usize,
    messages: MessageCount,
    /// The body has returned `Pending` at least once, so the caller did not have the whole request ready.
    has_paused: bool,
    /// When the caller finished supplying the request body, if the upload had to wait for the caller at some point. The server's latency is
    /// measured from then, so that it excludes that wait.
    ended_late: Option<Instant>,
    is_repeatable: bool,
    error: Option<Status>,
    /// The call is committed: it cannot have another attempt, so nothing more is buffered.
    settled: bool,
    /// The number of the attempt that may read the body. An attempt with another number has been superseded, and its body fails.
    turn: u32,
}

/// A list of chunks that stores the first chunk inline, so that a unary request needs no allocation.
#[derive(Default)]
struct KeptChunks {
    first: Option<Bytes>,
    later: Vec<Bytes>,
}

/// The request's body for one attempt. It replays the buffered chunks, and then continues with the caller's body.
pub(crate) struct AttemptBody {
    source: Arc<Mutex<ReplayBuffer>>,
    turn: u32,
    /// Number of buffered chunks that this attempt has sent.
    at: usize,
    /// If the attempt has a timeout: the handle that reports progress to its timer, and the unsent rest of the current chunk.
    timed: Option<(UploadProgress, Bytes)>,
}

impl Replay {
    pub(crate) fn new(body: Body, is_repeatable: bool) -> Self {
        let ended = body.is_end_stream();
        Self(Arc::new(Mutex::new(ReplayBuffer {
            body,
            ended,
            kept: KeptChunks::default(),
            bytes: 0,
            bytes_max: REPEATABLE_BYTES_MAX + PREFIX_BYTES,
            messages: MessageCount::default(),
            has_paused: false,
            ended_late: None,
            is_repeatable,
            error: None,
            settled: false,
            turn: 0,
        })))
    }

    /// Returns the body for a new attempt, from its beginning.
    ///
    /// If the caller is still supplying the body, only one attempt can read it, so the bodies of earlier attempts fail from then on. A body
    /// that is completely buffered can be sent by several hedged attempts concurrently.
    pub(crate) fn attempt(&self) -> AttemptBody {
        let mut source = self.0.lock();
        source.turn += u32::from(!source.ended);
        // The previous attempt's upload can run on for a moment after that attempt has failed, and may have overflowed the retry buffer.
        // The start of the request is then gone, so the new attempt must fail. `u32::MAX` achieves that, because only the attempt whose
        // `turn` equals `source.turn` may read the body.
        let turn = if source.settled { u32::MAX } else { source.turn };
        AttemptBody { turn, source: Arc::clone(&self.0), at: 0, timed: None }
    }

    /// Returns true if the body can still be replayed from its beginning.
    pub(crate) fn is_whole(&self) -> bool {
        !self.0.lock().settled
    }

    /// Returns true if the body has ended and is fully buffered, so that several attempts can send it at the same time.
    pub(crate) fn is_complete(&self) -> bool {
        let source = self.0.lock();
        source.ended && !source.settled
    }

    /// Returns true if the request has ended after exactly one message.
    pub(crate) fn is_unary(&self) -> bool {
        let source = self.0.lock();
        source.ended && source.messages.is_one()
    }

    /// Returns the time from which the server's latency is measured, for an attempt that started at `began`.
    ///
    /// Returns `None` if the request is large, has several messages or has not ended, because the time would then mostly measure the
    /// upload.
    pub(crate) fn latency_starts(&self, began: Instant) -> Option<Instant> {
        let source = self.0.lock();
        let is_unary = source.ended && source.messages.is_one() && source.bytes <= REPLAY_BYTES_MAX;
        is_unary.then(|| source.ended_late.map_or(began, |ended| ended.max(began)))
    }

    /// Returns the error with which the body has failed.
    pub(crate) fn error(&self) -> Option<Status> {
        self.0.lock().error.clone()
    }

    /// Commits the call to its current attempt. No further attempt is possible, and the retry buffer is freed when the next chunk is sent.
    pub(crate) fn settle(&self) {
        self.0.lock().settled = true;
    }
}

impl AttemptBody {
    pub(crate) fn timed_by(self, timer: Option<&ResponseTimer>) -> Self {
        Self { timed: timer.map(|timer| (timer.upload_progress(), Bytes::new())), ..self }
    }

    /// Records that the server is reading this request, and so is unlikely to reject it.
    ///
    /// Sent data is buffered so that a retry can resend it. Unless the call is idempotent, this lowers the limit of that buffer to
    /// `REPLAY_BYTES_MAX`, so that a long upload does not keep a copy of itself.
    pub(crate) fn server_reads(&self) {
        let mut source = self.source.lock();
        if !source.is_repeatable {
            source.bytes_max = REPLAY_BYTES_MAX;
        }
    }
}

impl ReplayBuffer {
    /// Buffers a chunk of the request, so that a retry can resend it. If the buffer would exceed its limit, or the call cannot be retried
    /// any more (`settled`), the buffer is freed instead.
    fn keep(&mut self, piece: &Bytes) {
        self.bytes = self.bytes.saturating_add(piece.len());
        self.messages.count(piece);
        self.settled |= self.bytes > self.bytes_max;
        if self.settled {
            self.kept = KeptChunks::default();
        } else {
            self.kept.push(piece.clone());
        }
    }
}

impl KeptChunks {
    fn push(&mut self, chunk: Bytes) {
        match self.first {
            None => self.first = Some(chunk),
            Some(_) => self.later.push(chunk),
        }
    }

    fn get(&self, at: usize) -> Option<&Bytes> {
        at.checked_sub(1).map_or(self.first.as_ref(), |at| self.later.get(at))
    }
}

impl HttpBody for AttemptBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some((progress, mut rest)) = this.timed.take() else { return this.poll_source(cx) };
        let mut polled = if rest.is_empty() {
            this.poll_source(cx)
        } else {
            Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut rest)))))
        };
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(data) = frame.data_mut()
        {
            rest = data.split_off(data.len().min(TIMED_PIECE_BYTES_MAX));
        }
        progress.polled(polled.is_ready());
        this.timed = Some((progress, rest));
        polled
    }

    fn is_end_stream(&self) -> bool {
        let source = self.source.lock();
        let has_rest = self.timed.as_ref().is_some_and(|(_, rest)| !rest.is_empty());
        source.turn == self.turn && source.ended && source.kept.get(self.at).is_none() && !has_rest
    }
}

impl AttemptBody {
    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { source, turn, at, .. } = self;
        let mut source = source.lock();
        if source.turn != *turn {
            // A newer attempt has taken over the body. Fail rather than end normally, or the server would mistake a part of the request for
            // the whole.
            return Poll::Ready(Some(Err(Status::cancelled("another attempt sends the request"))));
        }
        if let Some(piece) = source.kept.get(*at).cloned() {
            *at += 1;
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if source.ended {
            return Poll::Ready(None);
        }
        let Poll::Ready(frame) = Pin::new(&mut source.body).poll_frame(cx) else {
            source.has_paused = true;
            return Poll::Pending;
        };
        let mut frame = frame.transpose().inspect_err(|error| {
            source.settled = true;
            source.error = Some(error.clone());
        })?;
        // Trailers are not buffered, so a request with trailers cannot be replayed.
        source.settled |= frame.as_ref().is_some_and(Frame::is_trailers);
        source.ended = frame.is_none() || source.body.is_end_stream();
        source.ended_late = (source.ended && source.has_paused).then(now);
        if let Some(piece) = frame.as_mut().and_then(Frame::data_mut) {
            if *at == 0 && piece.len() <= SMALL_REQUEST_BYTES_MAX {
                *piece = Bytes::copy_from_slice(piece);
            }
            source.keep(piece);
            *at += 1;
        }
        if source.ended && source.bytes <= SMALL_REQUEST_BYTES_MAX {
            source.body = Body::empty();
        }
        Poll::Ready(frame.map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use futures_util::{FutureExt, future::poll_fn};

    use super::*;

    /// A body whose pieces are all there.
    #[derive(Default)]
    struct Pieces {
        rest: VecDeque<Bytes>,
        /// Like tonic's encoder, the body keeps its buffer after the last piece.
        _buffer: Bytes,
    }

    impl HttpBody for Pieces {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.rest.pop_front().map(|piece| Ok(Frame::data(piece))))
        }
    }

    fn replay(pieces: &[&'static [u8]]) -> Replay {
        let rest = pieces.iter().map(|piece| Bytes::from_static(piece)).collect();
        Replay::new(Body::new(Pieces { rest, ..Pieces::default() }), false)
    }

    fn next(attempt: &mut AttemptBody) -> Option<Bytes> {
        let frame = poll_fn(|cx| Pin::new(&mut *attempt).poll_frame(cx)).now_or_never().expect("it is there");
        frame.map(|frame| frame.expect("a piece").into_data().expect("data"))
    }

    #[test]
    fn every_attempt_sends_all_of_it() {
        let replay = replay(&[b"a", b"b", b"c"]);
        let mut first = replay.attempt();
        assert_eq!(next(&mut first).as_deref(), Some(&b"a"[..]));
        assert_eq!(next(&mut first).as_deref(), Some(&b"b"[..]));
        let mut second = replay.attempt();
        let superseded = poll_fn(|cx| Pin::new(&mut first).poll_frame(cx)).now_or_never();
        assert!(matches!(superseded, Some(Some(Err(_)))) && !first.is_end_stream(), "a part never looks complete");
        let all: Vec<Bytes> = std::iter::from_fn(|| next(&mut second)).collect();
        assert_eq!(all, ["a", "b", "c"]);
        assert!(second.is_end_stream());
    }

    #[test]
    fn a_small_request_keeps_neither_its_buffer_nor_its_body() {
        let memory = Arc::<[u8]>::from([7; 8192]);
        let buffer = Bytes::from_owner(Arc::clone(&memory));
        let body = Pieces { rest: [buffer.slice(..100)].into(), _buffer: buffer };
        let replay = Replay::new(Body::new(body), false);
        for _ in 0..2 {
            let mut attempt = replay.attempt();
            let sent: Vec<Bytes> = std::iter::from_fn(|| next(&mut attempt)).collect();
            assert_eq!(sent, [&[7; 100][..]]);
            assert_eq!(Arc::strong_count(&memory), 1);
        }
    }

    #[test]
    fn a_long_upload_that_the_server_reads_is_sent_once() {
        static LARGE: [u8; REPLAY_BYTES_MAX] = [7; REPLAY_BYTES_MAX];
        let replay = replay(&[&LARGE, &LARGE, b"more", b"end"]);
        let mut only = replay.attempt();
        next(&mut only);
        next(&mut only);
        only.server_reads();
        assert!(replay.is_whole());
        next(&mut only);
        assert!(!replay.is_whole());
        assert_eq!(next(&mut only).as_deref(), Some(&b"end"[..]));
        assert_eq!(next(&mut only), None);
    }
}
