//! Interleaves large responses and streams of items, one frame each in turn, as fast as the socket takes them.
//!
//! A client on a long link grants each call megabytes of window. If such a response went into the output whole, every
//! other call would wait behind it on a narrow link. So its rest is *deferred* to the stream's backlog. There, the
//! responses of blocking queries also share their bytes, and count towards the [limits](super::pressure). Items wait in
//! their call's [own buffer](crate::server::Duplex).
use std::{future::Future, task::Context, time::Instant};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{End, RpcService},
};

/// Number of writes of deferred frames, after which the task reads requests and yields to other connections.
const WRITES_PER_TURN: usize = 4;

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    #[inline]
    pub(super) fn can_send_deferred(&self) -> bool {
        self.session.has_deferred() && self.session.has_room(self.unsent.len())
    }

    /// Sends deferred frames until the socket is full or the turn is over.
    #[inline]
    pub(super) fn send_deferred(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<(), End> {
        let mut writes = 0;
        while writes < WRITES_PER_TURN && self.can_send_deferred() {
            let mut payload = Bytes::new();
            while payload.is_empty()
                && self.session.has_room(self.unsent.len())
                && let Some(key) = self.session.send_deferred_with(self.io.is_write_vectored().then_some(&mut payload))
            {
                if !payload.is_empty() {
                    self.flush_with(&payload, now, cx)?;
                }
                let awaited = self.session.get_mut(key).is_some_and(|entry| std::mem::take(&mut entry.awaits_turn));
                if !awaited || self.pump_pipe(key, &[], true).is_none() {
                    self.writable(key, now, cx);
                }
            }
            self.flush(now, cx)?;
            writes += 1;
        }
        Ok(())
    }

    /// Writes the output, and behind it a frame's payload from where it is.
    fn flush_with(&mut self, payload: &[u8], now: Instant, cx: &mut Context<'_>) -> Result<(), End> {
        let before = self.unsent.len() + self.session.output_len() + payload.len();
        self.unsent.write_with(&mut self.io, self.session.output_mut(), payload, now, cx)?;
        self.session.after_write(before - self.unsent.len(), self.unsent.len(), || now);
        Ok(())
    }
}
