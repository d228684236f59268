//! Request bodies that can be sent again: what was sent is kept, up to a bound, until an answer begins.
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

/// Bytes of a stream of requests that are kept for another attempt once the server has begun to read it, as in Go's library. Until then,
/// and for a request that is declared repeatable, up to 16 MiB are kept.
pub(crate) const REPLAY_BYTES_MAX: usize = 256 * 1024;

/// Size of the largest message that is sent again. It is the limit of a net/rpc request.
pub(crate) const REPEATABLE_BYTES_MAX: usize = 16 << 20;

/// Largest piece of an upload that has a timer, so that a body of one large piece shows its progress too.
const TIMED_PIECE_BYTES_MAX: usize = 16 << 10;

/// A request body that every attempt sends from its beginning.
pub(crate) struct Replay(Arc<Mutex<Source>>);

struct Source {
    body: Body,
    ended: bool,
    /// Pieces that were sent, from the beginning.
    kept: Vec<Bytes>,
    bytes: usize,
    bytes_max: usize,
    messages: MessageCount,
    /// The caller has not had all of the request ready.
    has_paused: bool,
    /// The time at which such a request has ended.
    ended_late: Option<Instant>,
    is_repeatable: bool,
    error: Option<Status>,
    /// There is no other attempt after this one.
    settled: bool,
    /// The attempt that may take from the body.
    turn: u32,
}

/// The request as one attempt sends it.
pub(crate) struct Attempt {
    source: Arc<Mutex<Source>>,
    turn: u32,
    /// Number of kept pieces that this attempt has sent.
    at: usize,
    /// The progress for a timer, and the rest of the current piece.
    timed: Option<(UploadProgress, Bytes)>,
}

impl Replay {
    pub(crate) fn new(body: Body, is_repeatable: bool) -> Self {
        let ended = body.is_end_stream();
        Self(Arc::new(Mutex::new(Source {
            body,
            ended,
            kept: Vec::new(),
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

    /// Starts an attempt from the beginning of the body; attempts before it go on only if the body is complete.
    pub(crate) fn attempt(&self) -> Attempt {
        let mut source = self.0.lock();
        source.turn += u32::from(!source.ended);
        // The upload of the previous attempt outlives it for a moment, and may have dropped the kept beginning.
        let turn = if source.settled { u32::MAX } else { source.turn };
        Attempt { turn, source: Arc::clone(&self.0), at: 0, timed: None }
    }

    /// Returns whether there can be another attempt.
    pub(crate) fn is_whole(&self) -> bool {
        !self.0.lock().settled
    }

    /// Returns whether all of the body is kept, so that attempts can send it side by side.
    pub(crate) fn is_complete(&self) -> bool {
        let source = self.0.lock();
        source.ended && !source.settled
    }

    /// Returns true if the request has ended after exactly one message.
    pub(crate) fn is_unary(&self) -> bool {
        let source = self.0.lock();
        source.ended && source.messages.is_one()
    }

    /// Returns the time from which the wait for a response is the server's latency, for an attempt that `began`. `None`: the request is an
    /// upload, because it has several messages or a large one, or has not ended.
    pub(crate) fn latency_starts(&self, began: Instant) -> Option<Instant> {
        let source = self.0.lock();
        let is_unary = source.ended && source.messages.is_one() && source.bytes <= REPLAY_BYTES_MAX;
        is_unary.then(|| source.ended_late.map_or(began, |ended| ended.max(began)))
    }

    /// Returns the error with which the body has failed.
    pub(crate) fn error(&self) -> Option<Status> {
        self.0.lock().error.clone()
    }

    /// Rules out another attempt: kept pieces are dropped as soon as they are sent.
    pub(crate) fn settle(&self) {
        self.0.lock().settled = true;
    }
}

impl Attempt {
    pub(crate) fn timed_by(self, timer: Option<&ResponseTimer>) -> Self {
        Self { timed: timer.map(|timer| (timer.upload_progress(), Bytes::new())), ..self }
    }

    /// Notes that the server reads this attempt, and so will hardly refuse it. A long upload then holds no copy of itself.
    pub(crate) fn server_reads(&self) {
        let mut source = self.source.lock();
        if !source.is_repeatable {
            source.bytes_max = REPLAY_BYTES_MAX;
        }
    }
}

impl Source {
    /// Keeps a piece that is being sent. The attempt has sent all that was kept before.
    fn keep(&mut self, piece: &Bytes) {
        self.bytes = self.bytes.saturating_add(piece.len());
        self.messages.count(piece);
        self.settled |= self.bytes > self.bytes_max;
        if self.settled {
            self.kept = Vec::new();
        } else {
            self.kept.push(piece.clone());
        }
    }

    /// Returns a piece that an earlier attempt has sent.
    fn sent(&self, at: usize) -> Option<Bytes> {
        self.kept.get(at).cloned()
    }
}

impl HttpBody for Attempt {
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
        source.turn == self.turn && source.ended && self.at >= source.kept.len() && !has_rest
    }
}

impl Attempt {
    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { source, turn, at, .. } = self;
        let mut source = source.lock();
        if source.turn != *turn {
            // A clean end would let the server take a part of the request for all of it.
            return Poll::Ready(Some(Err(Status::cancelled("another attempt sends the request"))));
        }
        if let Some(piece) = source.sent(*at) {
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
        let frame = frame.transpose().inspect_err(|error| {
            source.settled = true;
            source.error = Some(error.clone());
        })?;
        // Trailers are not kept, so no other attempt could send them.
        source.settled |= frame.as_ref().is_some_and(Frame::is_trailers);
        source.ended = frame.is_none() || source.body.is_end_stream();
        source.ended_late = (source.ended && source.has_paused).then(now);
        if let Some(piece) = frame.as_ref().and_then(Frame::data_ref) {
            source.keep(piece);
            *at += 1;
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
    struct Pieces(VecDeque<Bytes>);

    impl HttpBody for Pieces {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
        }
    }

    fn replay(pieces: &[&'static [u8]]) -> Replay {
        Replay::new(Body::new(Pieces(pieces.iter().map(|piece| Bytes::from_static(piece)).collect())), false)
    }

    fn next(attempt: &mut Attempt) -> Option<Bytes> {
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
