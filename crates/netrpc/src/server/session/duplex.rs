//! Moves bytes between yamux streams and streaming calls, which [use their stream as a byte pipe](crate::server::duplex::Duplex) after the
//! initial response.
use std::future::Future;

use proconsul_yamux::{
    StreamKey,
    internal::{BatchingExt as _, GrowthExt as _},
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Input, SessionServer};
use crate::{
    Answer, Fault,
    server::{
        RpcService,
        memory::{Flow, MemoryAccount},
        now,
    },
};

/// Once flow control has slowed an upload down, its receive window grows to at least this size. A gRPC server starts its streams with the
/// same window.
const UPLOAD_WINDOW_BYTES: u32 = 1 << 20;

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Passes `input` to the stream's streaming call, and sends that call's pending output. Returns false if the stream has no streaming
    /// call.
    #[inline]
    pub(super) fn pump(&mut self, key: StreamKey, input: &[u8]) -> bool {
        self.processor.calls.has_pipes() && {
            // For fairness, send immediately only if no other stream is queued for the socket.
            let has_turn = !self.session.has_deferred() && self.session.has_room(self.unsent.len());
            self.pump_pipe(key, input, has_turn).is_some()
        }
    }

    /// Passes `input` to the streaming call on the stream `key`, and sends that call's buffered output if `has_turn` says that this stream
    /// may write to the socket now.
    ///
    /// Otherwise a stream with output joins the [round-robin queue](super::deferred). Returns `None` if the stream has no streaming call.
    pub(super) fn pump_pipe(&mut self, key: StreamKey, input: &[u8], has_turn: bool) -> Option<()> {
        let is_behind = self.is_behind();
        let window = self.session.send_window(key) as usize;
        let room = if has_turn && !is_behind { window.min(self.session.frame_bytes_max()) } else { 0 };
        let entry = self.session.get_mut(key)?;
        let number = entry.stream.pending()?;
        let pipe = self.processor.calls.pipe(number)?;
        // A half-close cancels the call, because Go's yamux cannot reset a stream.
        if entry.ended {
            self.close(key);
            return Some(());
        }
        // Input that arrived before the handler turned this call into a streaming call is still in the stream's buffer, and has to be
        // delivered first. The peer already got flow-control credit for bytes that arrived together with the request, so reading them must
        // not grant it again.
        let mut early = entry.stream.take_held();
        entry.charge_held(&self.input_bytes);
        entry.uncredited = entry.uncredited.saturating_add(input.len() as u32);
        let mut pipe = pipe.lock();
        let pumped = if early.is_empty() {
            pipe.pump(input, room)
        } else {
            early.extend_from_slice(input);
            pipe.pump(&early, room)
        };
        let has_window = entry.has_window();
        let flow = pipe.pace(self.processor.memory.as_deref_mut(), Some(key), has_window);
        let (unread, charged) = (pipe.unread(), pipe.charged());
        drop(pipe);
        entry.charge.set(&self.input_bytes, Input::Piped, charged);
        // Credit is normally granted only for bytes that the call has read. But if the call waits for an item that is larger than the
        // window, unread bytes have to be credited too, or the item could never arrive.
        let is_credited_ahead = flow == Some(Flow::Continue) && !has_window;
        let credit = (entry.uncredited as usize).saturating_sub(if is_credited_ahead { 0 } else { unread });
        entry.uncredited -= credit as u32;
        // If output remains, queue the stream for when the connection's output has drained, or for its next round-robin turn. A stream that
        // merely lacks flow-control credit is not queued, because `Event::Writable` resumes it.
        if pumped.has_more && is_behind && !std::mem::replace(&mut entry.blocked_on_peer, true) {
            self.forget_closed_streams();
            self.blocked_on_peer.push_back(key);
        } else if pumped.has_more && !is_behind && room < window && !std::mem::replace(&mut entry.awaits_turn, true) {
            self.session.defer(key);
        }
        // Measure the round-trip time, which window sizing needs. The ping is sent right after the call's initial response and before its
        // items, so that those items do not delay the measurement.
        self.session.probe_round_trip(now);
        let account = self.processor.memory.as_deref();
        let circumstances = || (now(), account.map_or(0, MemoryAccount::growth_allowance));
        self.session.consumed_adaptively(key, credit, UPLOAD_WINDOW_BYTES, circumstances);
        if !pumped.output.is_empty() {
            self.session.write(key, &pumped.output);
        }
        if let Some(ok) = pumped.outcome {
            self.processor.end_duplex(number, ok);
            self.close(key);
        }
        Some(())
    }
}
