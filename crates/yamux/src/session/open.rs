//! Opens streams and allocates their IDs, and sends the first frame of a stream that either side has started.

use super::{Session, StreamKey, waits_for_ack};
use crate::error::{OpenError, SessionError};
use crate::frame::{Flags, Kind};
use crate::stream::{ReadMode, Stream, StreamId, StreamState};
use crate::window::{INITIAL_WINDOW_BYTES, RecvWindow, SendWindow};
use std::num::NonZeroU32;
use std::time::Instant;

impl<T> Session<T> {
    /// Starts a stream. SYN is sent at once; data may follow before the peer acknowledges it
    /// ([`Event::Acked`](super::Event::Acked)).
    ///
    /// # Errors
    /// See [`OpenError`]; `data` is dropped then.
    pub fn open(&mut self, now: Instant, data: T) -> Result<StreamKey, OpenError> {
        self.open_as(now, data, false)
    }

    /// Opens a stream and queues its SYN. If `is_unary`, the stream starts with a receive window that has grown to suit earlier RPC replies
    /// on this connection, instead of the configured window.
    pub(crate) fn open_as(&mut self, now: Instant, data: T, is_unary: bool) -> Result<StreamKey, OpenError> {
        self.clock = now;
        let id = self.next_stream_id()?;
        let key = self.insert(id, StreamState::SynSent, data);
        self.unacked += 1;
        let window = if is_unary { self.reply_window() } else { self.config.window() };
        if let Some(stream) = self.stream_mut(key) {
            stream.recv = RecvWindow::new(window);
            stream.reading = if is_unary { ReadMode::Replies } else { ReadMode::Items };
        }
        self.announce(id, Flags::SYN, window);
        if let Some(timeout) = self.config.stream_open_timeout {
            let Self { opens, streams, .. } = self;
            opens.push(now + timeout, key, streams.len(), |key| waits_for_ack(streams, key));
        }
        Ok(key)
    }

    /// Returns the number of streams that may be opened before the peer acknowledges another.
    #[cfg(feature = "tokio")]
    pub(crate) fn opens_left(&self) -> usize {
        self.config.accept_backlog.saturating_sub(self.unacked) as usize
    }

    fn next_stream_id(&mut self) -> Result<StreamId, OpenError> {
        match self.over {
            Some(SessionError::GoAway(_)) => return Err(OpenError::RemoteGoAway),
            Some(_) => return Err(OpenError::Over),
            None if self.remote_gone => return Err(OpenError::RemoteGoAway),
            None => {}
        }
        if self.unacked >= self.config.accept_backlog {
            return Err(OpenError::Unacknowledged(self.unacked));
        }
        if self.streams.len() >= self.config.streams_max as usize {
            return Err(OpenError::TooManyStreams(self.config.streams_max));
        }
        // Skip IDs that are in use, because a peer may open streams with this side's parity. The number of streams
        // limits the loop.
        while self.ids.contains_key(&self.next_id) {
            self.next_id = self.next_id.saturating_add(2);
        }
        if self.next_id >= u32::MAX - 1 {
            return Err(OpenError::IdsExhausted);
        }
        let id = StreamId(self.next_id);
        self.next_id += 2;
        Ok(id)
    }

    pub(super) fn insert(&mut self, id: StreamId, state: StreamState, data: T) -> StreamKey {
        let generation = self.next_generation;
        self.next_generation = generation.checked_add(1).unwrap_or(NonZeroU32::MIN);
        let slot = self.streams.insert(Stream {
            id,
            generation,
            send: SendWindow::new(),
            recv: RecvWindow::new(self.config.window()),
            state,
            unacked: state == StreamState::SynSent,
            finishing: false,
            reading: ReadMode::Items,
            backlog: None,
            data,
        });
        #[expect(clippy::expect_used, reason = "cannot fail, as its text says")]
        let slot = u32::try_from(slot).expect("streams_max is a u32, so slots are");
        self.ids.insert(id.0, slot);
        StreamKey { slot, generation }
    }

    /// Sends a stream's first frame. It also grants the part of the receive window beyond the initial one.
    pub(super) fn announce(&mut self, id: StreamId, flag: Flags, window: u32) {
        self.control(Kind::WindowUpdate, flag, id.0, window - INITIAL_WINDOW_BYTES);
    }
}
