//! Interleaves large responses and streams of items, one frame each in turn, as fast as the socket takes them.
//!
//! A client on a long link grants each call megabytes of window. If such a response went into the output whole, every
//! other call would wait behind it on a narrow link. So its rest is *deferred* to the stream's backlog. There, the
//! responses of blocking queries also share their bytes, and count towards the [limits](super::pressure). Items wait in
//! their call's [own buffer](crate::server::duplex::Duplex).
use std::{future::Future, task::Context, time::Instant};

use bytes::Bytes;
use proconsul_yamux::internal::BatchingExt as _;
use tokio::io::{AsyncRead, AsyncWrite};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{End, RpcService},
};

/// Number of writes of deferred frames, after which the task reads requests and yields to other connections.
pub(super) const WRITES_PER_TURN: usize = 4;

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    #[inline]
    pub(super) fn can_send_deferred(&self) -> bool {
        self.session.has_deferred() && self.session.has_room(self.unsent.len()) && !self.unsent.has_shared()
    }

    /// Sends deferred frames until the socket is full, in at most so many writes.
    #[inline]
    pub(super) fn send_deferred(&mut self, writes_max: usize, now: Instant, cx: &mut Context<'_>) -> Result<(), End> {
        let mut writes = 0;
        while writes < writes_max && self.can_send_deferred() {
            while self.can_send_deferred() {
                let mut payload = Bytes::new();
                let shared = self.io.is_write_vectored().then_some(&mut payload);
                let Some(key) = self.session.send_deferred(shared) else { break };
                self.unsent.push_shared(self.session.output_mut(), key, payload);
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
}
