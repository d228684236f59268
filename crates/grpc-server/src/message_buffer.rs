//! Buffering of large requests until they are complete.
//!
//! tonic's decoder allocates as many bytes as a message's length prefix declares. So a large message is passed to the
//! decoder only when it is complete. A client that declares megabytes and sends nothing then uses no memory.
use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::request::Parts;
use http_body::{Body as _, Frame, SizeHint};
use proconsul_budget::{LARGE_REQUEST_BYTES, poll_move_to_pool, spend_on_bytes};
use proconsul_types::internal::GRPC_PREFIX_BYTES;
use tonic::{Status, body::Body};

use crate::{
    Surface,
    driver::BodyReader,
    request_headers::is_grpc_web_text,
    unfinished::{UnfinishedMessage, UnfinishedMessages},
};

/// The longest message, in bytes, that is passed to the decoder piece by piece as it arrives. A longer one is buffered
/// until it is complete.
pub const PASSED_ON_BYTES_MAX: usize = 16 * 1024;

/// Buffers the bytes of one request for a decoder whose limit on a message is `max` bytes.
///
/// Bytes are called released once the decoder is allowed to take them.
#[derive(Debug)]
struct MessageBuffer {
    max: usize,
    /// If true, this buffer rejects a message longer than `max`. Otherwise it passes the message on, and the decoder
    /// rejects it.
    enforces_max: bool,
    pieces: VecDeque<Bytes>,
    /// Length of all pieces.
    len: usize,
    /// How many bytes at the front of `pieces` the decoder may take.
    released: usize,
    /// The number of bytes still to come of the current message, if that message is passed to the decoder as it arrives
    /// instead of being buffered.
    unbuffered: usize,
    /// The total length, including the gRPC prefix, of the message that is being passed to the decoder as it arrives.
    unbuffered_whole: usize,
    /// The number of messages whose bytes have all been made available to the decoder.
    completed: usize,
    /// True for `grpc-web-text`. Such a request is in base64, so its length prefixes cannot be read here. It is passed
    /// to the decoder piece by piece, and is treated as one message of the maximum size.
    is_text: bool,
    /// The decoder has taken bytes.
    has_begun: bool,
    ended: bool,
}

impl MessageBuffer {
    fn new(max: usize) -> Self {
        Self {
            max,
            enforces_max: false,
            pieces: VecDeque::new(),
            len: 0,
            released: 0,
            unbuffered: 0,
            unbuffered_whole: 0,
            completed: 0,
            is_text: false,
            has_begun: false,
            ended: false,
        }
    }

    /// Configures the buffer for a request in base64.
    fn for_text(self) -> Self {
        let whole = (GRPC_PREFIX_BYTES + self.max).div_ceil(3) * 4;
        Self { is_text: true, unbuffered: whole, unbuffered_whole: whole, ..self }
    }

    /// Appends received bytes.
    fn push(&mut self, bytes: Bytes) {
        if bytes.is_empty() {
            return;
        }
        self.len += bytes.len();
        let unbuffered = self.unbuffered.min(bytes.len());
        self.unbuffered -= unbuffered;
        self.released += unbuffered;
        self.completed += usize::from(unbuffered > 0 && self.unbuffered == 0);
        self.pieces.push_back(bytes);
        self.release();
    }

    /// Makes all remaining bytes available to the decoder, because the request has ended.
    fn end(&mut self) {
        self.ended = true;
        self.released = self.len;
    }

    /// Takes the next bytes for the decoder.
    fn next(&mut self) -> Option<Bytes> {
        let first = self.pieces.front_mut()?;
        let mut count = self.released.min(first.len());
        if count == 0 {
            return None;
        }
        // If the request starts with a large message, give tonic's decoder its 5-byte length prefix alone. The decoder grows its buffer
        // when it sees that length, and would have to copy any bytes that came with the prefix a second time.
        if !std::mem::replace(&mut self.has_begun, true) && self.released > PASSED_ON_BYTES_MAX {
            count = count.min(GRPC_PREFIX_BYTES);
        }
        let taken = if count == first.len() { self.pieces.pop_front()? } else { first.split_to(count) };
        self.released -= count;
        self.len -= count;
        Some(taken)
    }

    /// Makes every complete message available to the decoder.
    ///
    /// An incomplete message is made available as it arrives if it is short, or if it exceeds the decoder's limit, so
    /// that the decoder rejects it at once.
    fn release(&mut self) {
        if self.is_text {
            self.released = if self.enforces_max { self.released } else { self.len };
            return;
        }
        while self.unbuffered == 0 && !self.ended {
            let Some(declared) = self.declared() else { return };
            let whole = GRPC_PREFIX_BYTES + declared;
            let here = self.buffered();
            if self.enforces_max && declared > self.max {
                return;
            } else if here >= whole {
                self.released += whole;
                self.completed += 1;
            } else if declared <= PASSED_ON_BYTES_MAX || declared > self.max {
                self.released += here;
                (self.unbuffered, self.unbuffered_whole) = (whole - here, whole);
            } else {
                return;
            }
        }
    }

    /// Fails with `RESOURCE_EXHAUSTED` if the next request message exceeds the server's `max_request_message_size`. Without that setting,
    /// the size check is left to tonic's decoder.
    fn check_size(&self) -> Result<(), Status> {
        if self.is_text && self.buffered() > 0 {
            let text = format!("the request exceeds the server's `max_request_message_size` of {} bytes", self.max);
            return Err(Status::resource_exhausted(text));
        }
        match self.declared().filter(|declared| self.enforces_max && *declared > self.max) {
            Some(declared) => Err(Status::resource_exhausted(format!(
                "the request message has {declared} bytes, and the server's `max_request_message_size` is {}",
                self.max
            ))),
            None => Ok(()),
        }
    }

    /// Counts the bytes that wait for the rest of their message.
    fn buffered(&self) -> usize {
        self.len - self.released
    }

    /// For an incomplete large message, returns how many bytes have arrived and how many are missing. The first number
    /// includes bytes that the decoder has already taken.
    fn unfinished(&self) -> Option<(usize, usize)> {
        let (arrived, whole) = match self.unbuffered {
            0 if self.is_text => return None,
            0 => (self.buffered(), GRPC_PREFIX_BYTES + self.declared()?),
            missing => (self.unbuffered_whole - missing, self.unbuffered_whole),
        };
        let is_large = if self.is_text { arrived } else { whole } > GRPC_PREFIX_BYTES + PASSED_ON_BYTES_MAX;
        (is_large && !self.ended).then(|| (arrived, whole.saturating_sub(arrived)))
    }

    /// Reads the length from the gRPC prefix of the first message that is still held back from the decoder. Returns
    /// `None` if that prefix is incomplete.
    fn declared(&self) -> Option<usize> {
        let mut prefix = [0; GRPC_PREFIX_BYTES];
        let (mut skip, mut got) = (self.released, 0);
        for piece in &self.pieces {
            let skipped = skip.min(piece.len());
            skip -= skipped;
            let piece = &piece[skipped..];
            let count = piece.len().min(GRPC_PREFIX_BYTES - got);
            prefix[got..got + count].copy_from_slice(&piece[..count]);
            got += count;
            if got == GRPC_PREFIX_BYTES {
                let [_, length @ ..] = prefix;
                return Some(u32::from_be_bytes(length) as usize);
            }
        }
        None
    }
}

/// A request body that withholds each large message from the decoder until it is complete, using a [`MessageBuffer`].
pub(crate) struct BufferedBody {
    inner: BodyReader,
    buffer: MessageBuffer,
    /// This call's entry in the connection's limit on incomplete messages, on Consul's ports. It is `None` on any other
    /// server, whose connection buffers the message itself, within the server's memory limit.
    unfinished: Option<UnfinishedMessage>,
    /// The error that has ended the body. Every later poll returns it again, so that a truncated body never looks
    /// complete.
    failure: Option<Status>,
}

impl BufferedBody {
    pub(crate) fn wrap(
        inner: BodyReader,
        head: &Parts,
        surface: &Surface,
        unfinished: &Arc<UnfinishedMessages>,
    ) -> Body {
        let enforces_max = surface.settings.message_bytes_max.is_some();
        let buffer = MessageBuffer { enforces_max, ..MessageBuffer::new(surface.message_bytes_max()) };
        let buffer = if is_grpc_web_text(&head.headers) { buffer.for_text() } else { buffer };
        let unfinished = surface.memory().is_none().then(|| UnfinishedMessage::new(unfinished));
        Body::new(Self { inner, buffer, unfinished, failure: None })
    }

    /// Moves the client's next bytes into the buffer.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let large = self.buffer.unfinished();
        match (&self.unfinished, large) {
            (Some(message), _) => message.check()?,
            (None, Some((arrived, missing))) => ready!(self.inner.poll_whole(arrived, missing, cx)),
            (None, None) => {}
        }
        let completed = self.buffer.completed;
        match ready!(Pin::new(&mut self.inner).poll_frame(cx)?) {
            // gRPC has no request trailers.
            Some(frame) => self.buffer.push(frame.into_data().unwrap_or_default()),
            None => self.buffer.end(),
        }
        if let Some(message) = &mut self.unfinished {
            message.set_bytes(self.buffer.buffered(), cx.waker());
        } else if self.buffer.ended || self.buffer.completed != completed {
            self.inner.end_headers_charge();
            if large.is_some() {
                // Yield once. Reading a large message has woken the connection's task, and tokio has put it into this
                // worker's LIFO slot, from which no other worker can steal it. It must run before the handler, which
                // may compute or block for a long time.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl http_body::Body for BufferedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(status) = &self.failure {
            return Poll::Ready(Some(Err(status.clone())));
        }
        loop {
            // Decoding a large message is costly, so it moves to the thread pool for costly calls. This does nothing
            // for a call that may not use that pool.
            if self.buffer.released >= LARGE_REQUEST_BYTES {
                ready!(poll_move_to_pool(cx));
            }
            if let Some(bytes) = self.buffer.next() {
                spend_on_bytes(bytes.len());
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            if self.buffer.ended {
                return Poll::Ready(None);
            }
            self.buffer.check_size()?;
            if let Err(status) = ready!(self.poll_receive(cx)) {
                // Free the buffer now. The handler may hold on to the failed request, which must not pin this memory.
                self.buffer = MessageBuffer::new(0);
                self.failure = Some(status.clone());
                return Poll::Ready(Some(Err(status)));
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.failure.is_none() && self.buffer.pieces.is_empty() && (self.buffer.ended || self.inner.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 1024 * 1024;

    fn message(length: usize) -> Vec<u8> {
        let mut message = vec![0];
        message.extend(u32::try_from(length).expect("short").to_be_bytes());
        message.resize(GRPC_PREFIX_BYTES + length, 7);
        message
    }

    fn passed(buffer: &mut MessageBuffer) -> usize {
        std::iter::from_fn(|| buffer.next()).map(|bytes| bytes.len()).sum()
    }

    #[test]
    fn a_large_message_goes_on_when_it_is_whole_and_a_small_one_as_it_comes() {
        let mut buffer = MessageBuffer::new(MAX);
        let small = message(100);
        buffer.push(Bytes::copy_from_slice(&small[..3]));
        assert_eq!(passed(&mut buffer), 0, "no prefix, no message");
        buffer.push(Bytes::copy_from_slice(&small[3..50]));
        assert_eq!(passed(&mut buffer), 50);
        let large = message(PASSED_ON_BYTES_MAX + 1);
        let both = [&small[50..], &large[..1000]].concat();
        buffer.push(both.into());
        assert_eq!(passed(&mut buffer), small.len() - 50, "the rest of the small one alone");
        buffer.push(Bytes::copy_from_slice(&large[1000..]));
        assert_eq!(passed(&mut buffer), large.len());
        buffer.push(message(MAX + 1)[..GRPC_PREFIX_BYTES].to_vec().into());
        assert_eq!(passed(&mut buffer), GRPC_PREFIX_BYTES, "one that is too large is refused by who reads it");
    }

    #[test]
    fn in_whatever_pieces_it_comes_it_goes_on_whole_and_in_order() {
        let sent: Vec<u8> = [0, 1, 200, PASSED_ON_BYTES_MAX, PASSED_ON_BYTES_MAX + 1, 70_000, 3]
            .into_iter()
            .flat_map(message)
            .collect();
        for size in [1, 2, 5, 7, 1000, 16_384, 200_000] {
            let mut buffer = MessageBuffer::new(MAX);
            let mut got = Vec::new();
            for piece in sent.chunks(size) {
                buffer.push(Bytes::copy_from_slice(piece));
                got.extend(std::iter::from_fn(|| buffer.next()).flatten());
            }
            buffer.end();
            got.extend(std::iter::from_fn(|| buffer.next()).flatten());
            assert!(got == sent, "pieces of {size}");
        }
    }

    #[test]
    fn only_the_prefix_of_a_large_first_message_comes_alone() {
        for (length, expected) in [(100, 105), (40_000, GRPC_PREFIX_BYTES)] {
            let mut buffer = MessageBuffer::new(MAX);
            message(length).chunks(16_384).for_each(|piece| buffer.push(Bytes::copy_from_slice(piece)));
            assert_eq!(buffer.next().map(|piece| piece.len()), Some(expected));
        }
    }

    #[test]
    fn what_is_cut_short_goes_on_as_it_is() {
        let mut buffer = MessageBuffer::new(MAX);
        buffer.push(message(100_000)[..500].to_vec().into());
        assert_eq!(passed(&mut buffer), 0);
        buffer.end();
        assert_eq!(passed(&mut buffer), 500);
    }
}
