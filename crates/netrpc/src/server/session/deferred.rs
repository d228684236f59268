//! Sends large responses and the items of streaming calls round-robin, one frame per stream, as fast as the socket accepts them.
//!
//! A client on a high-latency link grants each call megabytes of flow-control window. If a large response were appended to the connection's
//! output all at once, it would cause head-of-line blocking for every other call on a slow link. So the rest of the response is *deferred*:
//! it stays in the stream's send buffer, called its backlog. In the backlogs, identical responses to blocking queries share one allocation,
//! and all bytes count towards the [backpressure limits](super::pressure). The items of a streaming call wait in [that call's
//! buffer](crate::server::duplex::Duplex) instead.
use std::{future::Future, task::Context, time::Instant};

use bytes::Bytes;
use proconsul_yamux::internal::BatchingExt as _;
use tokio::io::{AsyncRead, AsyncWrite};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{End, RpcService},
};

/// Maximum number of socket writes that one poll spends on queued frames of large responses and streaming calls. The task then reads
/// requests and yields to other connections.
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

    /// Sends frames of the queued streams round-robin, until the socket is full or `writes_max` writes have been made.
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
