//! Sends requests: their headers within the server's limit on streams, and their data within its windows.
//!
//! Streams send round-robin, one frame in each turn. With plain round-robin, many requests of a few frames each would
//! all stay incomplete until the last round, and their data would drop out of the CPU caches on both sides in the
//! meantime.
//!
//! So such medium requests pool their turns: each gives its turn to the oldest of them, and they complete one after
//! another. A round still has the same number of frames, so no other stream waits longer for its turn.
use std::{
    mem::{replace, take},
    task::{Context, Poll},
};

use bytes::Bytes;
use http::HeaderMap;

use super::{
    BACKLOG_BYTES_STOP_DATA, BACKLOG_BYTES_STOP_OPENING, Failure, Receiving, Sending, Session, State, Stream, register,
};
use crate::{
    Chunks, Output,
    flow::ReceiveWindow,
    frame::{self, ErrorCode, FLAGS_OFFSET, PAYLOAD_BYTES_MAX, U31_MAX, flag, kind},
    hpack,
};

/// Room that a new request reserves in the output beside its headers, so that a small call allocates once.
const SMALL_REQUEST_BYTES: usize = 512;
/// The maximum size of a medium request, whose few frames are sent together where possible instead of being
/// interleaved. It is the common chunk size of 64 KiB, plus room for the rest of its message.
const MEDIUM_BYTES_MAX: usize = 65 * 1024;
/// While less output than this is unwritten, a request of up to [`MEDIUM_BYTES_MAX`] may be sent in full right after
/// its headers, unless another stream is waiting to send.
const BACKLOG_BYTES_STOP_WHOLE: usize = BACKLOG_BYTES_STOP_OPENING / 2;
/// Size of the largest batch of output: as many full frames as one vectored write takes, with room for other frames.
const LARGE_BATCH_BYTES: usize = 30 * PAYLOAD_BYTES_MAX;

impl Session {
    /// Opens a stream with an encoded header block, and returns its identifier.
    ///
    /// The block must not depend on HPACK's dynamic table, because it is dropped unsent if the stream is cancelled
    /// early.
    ///
    /// # Errors
    /// The connection takes no more streams, and nothing was sent.
    pub fn open(&mut self, block: Vec<u8>) -> Result<u32, Failure> {
        self.open_request(block, true)
    }

    /// Like [`open`](Self::open), but the request need not have a body.
    ///
    /// A request without a body sets `END_STREAM` on its headers, and its writer sends nothing. Otherwise a proxy would
    /// forward it to an HTTP/1 server with a chunked body.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_request(&mut self, block: Vec<u8>, has_body: bool) -> Result<u32, Failure> {
        if self.next_stream > U31_MAX {
            self.shut_down();
        }
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        }
        let id = self.next_stream;
        self.next_stream += 2;
        self.queued.push_back(id);
        let stream = Stream {
            state: State::Queued(block),
            send_window: self.send_flow.open(),
            unsent: Bytes::new(),
            request: if has_body { Sending::FirstPiece } else { Sending::Complete },
            request_trailers: None,
            pools_turns: false,
            is_being_read: false,
            receive_window: ReceiveWindow::new(self.windows.widest),
            response: Receiving::Head,
            head: None,
            data: Chunks::default(),
            trailers: None,
            has_reader: true,
            has_writer: true,
            reader: None,
            writer: None,
        };
        self.streams.insert(id, Box::new(stream));
        Ok(id)
    }

    /// Takes the next piece of a request's body, once the previous piece is in the output. Returns false if the stream
    /// has closed.
    pub fn poll_send(&mut self, id: u32, piece: &mut Bytes, cx: &mut Context<'_>) -> Poll<bool> {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.state != State::Closed) else {
            return Poll::Ready(false);
        };
        if !stream.unsent.is_empty() {
            register(&mut stream.writer, cx.waker());
            return Poll::Pending;
        }
        stream.unsent = take(piece);
        stream.writer = None;
        let is_first = replace(&mut stream.request, Sending::Body) == Sending::FirstPiece;
        match stream.state {
            State::Open if is_first => self.send_first_piece(id),
            State::Open => {
                let backlog_bytes = self.batch_bytes.min(BACKLOG_BYTES_STOP_DATA);
                self.send_frame(id, self.output.len() < backlog_bytes && self.send_flow.senders.is_empty());
                self.give_turns(backlog_bytes);
            }
            State::Queued(_) | State::Closed => {}
        }
        Poll::Ready(true)
    }

    /// Sets the trailers that follow the request's last piece.
    pub fn set_trailers(&mut self, id: u32, trailers: HeaderMap) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.request_trailers = Some(Box::new(trailers));
        }
    }

    /// Returns true if the server has reopened the stream's window, and so has begun to read the request.
    pub fn is_being_read(&self, id: u32) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.is_being_read)
    }

    /// Returns `Ready` when the stream has closed, so that a writer can stop waiting for more data to send.
    pub fn poll_closed(&mut self, id: u32, cx: &mut Context<'_>) -> Poll<()> {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.state != State::Closed) else {
            return Poll::Ready(());
        };
        register(&mut stream.writer, cx.waker());
        Poll::Pending
    }

    /// Releases a stream's writer. If the request is not complete, the stream is cancelled, so that the server cannot
    /// mistake a truncated request for a whole one.
    pub fn release_writer(&mut self, id: u32, is_complete: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.has_writer = false;
        stream.writer = None;
        let has_reader = stream.has_reader;
        if !is_complete {
            self.cancel(id);
        } else if stream.request != Sending::Complete {
            stream.request = Sending::LastPiece;
            if is_medium(&stream.unsent) {
                stream.pools_turns = true;
                self.pooled.push_back(id);
            }
            self.send_frame(id, false);
        }
        if !has_reader {
            self.forget_if_unused(id);
        }
    }

    /// Returns false if there is no reason to call [`take_output`](Self::take_output).
    #[inline]
    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
            || self.send_flow.has_sender()
            || !self.queued.is_empty() && self.can_open()
            || self.is_drained()
    }

    /// Returns true if a stream waits for its headers to be sent.
    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Sets the size of the next batches of output, up to a fixed maximum.
    ///
    /// A new call has to wait until the current batch is written, so batches should be large only while the socket
    /// keeps up.
    #[inline]
    pub fn set_batch_bytes(&mut self, bytes: usize) {
        self.batch_bytes = bytes.min(LARGE_BATCH_BYTES);
    }

    /// Takes the bytes to send to the server. The caller must write all of them to the socket before it takes more.
    pub fn take_output(&mut self) -> Output {
        while self.can_open()
            && let Some(id) = self.queued.pop_front()
        {
            if let Some(stream) = self.streams.get_mut(&id)
                && let State::Queued(block) = &mut stream.state
            {
                let block = take(block);
                stream.state = State::Open;
                let ends_stream = stream.request == Sending::Complete;
                self.put_headers(id, &block, ends_stream);
                self.send_first_piece(id);
            }
        }
        self.give_turns(self.batch_bytes);
        if self.is_drained() {
            self.is_closed = true;
            frame::put_go_away(&mut self.output.frames, 0, ErrorCode::NoError, "");
        }
        self.last_data = None;
        self.reply_bytes = 0;
        take(&mut self.output)
    }

    fn is_drained(&self) -> bool {
        self.refusal.is_some() && self.open_streams == 0 && !self.is_closed
    }

    fn can_open(&self) -> bool {
        self.open_streams as usize + self.resets.held() < self.streams_max as usize
            && self.output.len() < BACKLOG_BYTES_STOP_OPENING
    }

    fn put_headers(&mut self, id: u32, fields: &[u8], ends_stream: bool) {
        self.open_streams += 1;
        self.last_taken = id;
        if self.output.frames.capacity() < fields.len() + SMALL_REQUEST_BYTES {
            // Reserve room for the other queued requests too, which probably have a similar size.
            let expected = (fields.len() + SMALL_REQUEST_BYTES).saturating_mul(1 + self.queued.len());
            self.output.frames.reserve(expected.min(MEDIUM_BYTES_MAX));
        }
        frame::put_block(&mut self.output.frames, id, ends_stream, |block| {
            self.encoder_table.begin_block(block);
            block.extend_from_slice(fields);
        });
    }

    /// Sends a request's first `DATA` frame ahead of the round-robin queue, so that a small call does not wait behind uploads.
    fn send_first_piece(&mut self, id: u32) {
        let goes_whole = self.send_flow.senders.is_empty()
            && self.output.len() < BACKLOG_BYTES_STOP_WHOLE.min(2 * self.batch_bytes)
            && self.streams.get(&id).is_some_and(|stream| is_medium(&stream.unsent));
        self.send_frame(id, self.output.len() < BACKLOG_BYTES_STOP_OPENING);
        if goes_whole {
            self.give_turns(BACKLOG_BYTES_STOP_OPENING);
        }
    }

    /// Lets the waiting streams send round-robin, until the output has `backlog_bytes` or the connection's window is
    /// used up.
    fn give_turns(&mut self, backlog_bytes: usize) {
        while self.send_flow.has_sender()
            && self.output.len() < backlog_bytes
            && let Some(id) = self.send_flow.senders.pop_front()
        {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.send_window.begin_turn();
                let lends_turn = stream.pools_turns && is_medium(&stream.unsent);
                let sender = if lends_turn { self.oldest_pooled().unwrap_or(id) } else { id };
                self.send_frame(sender, true);
                // An older stream has sent a frame in place of the stream `id`. With `false`, `send_frame` sends no data, and only puts
                // `id` back into the round-robin queue.
                if sender != id {
                    self.send_frame(id, false);
                }
            }
        }
    }

    /// Returns the oldest unfinished medium-sized request, to which the other such requests give their round-robin
    /// turns.
    ///
    /// Returns `None` if that stream cannot send now, in which case each stream uses its own turn.
    fn oldest_pooled(&mut self) -> Option<u32> {
        loop {
            let id = *self.pooled.front()?;
            if let Some(stream) = self.streams.get(&id).filter(|stream| !stream.unsent.is_empty()) {
                return (stream.state == State::Open && stream.send_window.has_room()).then_some(id);
            }
            self.pooled.pop_front();
        }
    }

    /// Sends one frame of a stream's data if `has_turn` is set, which means that the stream may send now. If data remains, it puts the
    /// stream into the round-robin queue.
    ///
    /// Once no data remains, the end of the request is sent even without `has_turn`.
    fn send_frame(&mut self, id: u32, has_turn: bool) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.state == State::Open) else { return };
        let turn_bytes = if has_turn { PAYLOAD_BYTES_MAX } else { 0 };
        let count = self.send_flow.grant(id, &mut stream.send_window, stream.unsent.len(), turn_bytes);
        if count > 0 {
            self.last_data = Some((id, self.output.frames.len()));
            self.output.put_data(id, &mut stream.unsent, count);
        }
        if !stream.unsent.is_empty() {
            return;
        }
        // An empty `Bytes` still keeps its buffer alive, so replace it.
        stream.unsent = Bytes::new();
        self.woken.extend(stream.writer.take());
        if stream.request == Sending::LastPiece {
            match (stream.request_trailers.take(), self.last_data) {
                (Some(trailers), _) => frame::put_block(&mut self.output.frames, id, true, |block| {
                    self.encoder_table.begin_block(block);
                    hpack::put_fields(block, &trailers);
                }),
                // The stream's last `DATA` frame has not been taken yet, so set its flag instead of sending an empty
                // frame.
                (None, Some((last, position))) if last == id => {
                    self.output.frames[position + FLAGS_OFFSET] = flag::END_STREAM
                }
                _ => frame::put(&mut self.output.frames, kind::DATA, flag::END_STREAM, id, &[]),
            }
            stream.request = Sending::Complete;
            stream.close_if_complete(&mut self.open_streams);
            if !stream.has_reader {
                self.forget_if_unused(id);
            }
        }
    }
}

/// Returns true for data that takes more than one frame, but only a few.
fn is_medium(unsent: &Bytes) -> bool {
    (PAYLOAD_BYTES_MAX + 1..=MEDIUM_BYTES_MAX).contains(&unsent.len())
}
