//! Moves bytes between a session's streams and the calls that have [taken them over](crate::server::duplex::Duplex).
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

/// Least window of an upload that its window has held back. It is the window with which a gRPC server begins.
const UPLOAD_WINDOW_BYTES: u32 = 1 << 20;

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    /// Gives `input` to the call that has taken over the stream, and sends its output. Returns false if no call has taken it over.
    #[inline]
    pub(super) fn pump(&mut self, key: StreamKey, input: &[u8]) -> bool {
        self.processor.calls.has_pipes() && {
            // Output overtakes no stream that waits for its turn.
            let has_turn = !self.session.has_deferred() && self.session.has_room(self.unsent.len());
            self.pump_pipe(key, input, has_turn).is_some()
        }
    }

    /// As [`pump`](Self::pump). Without a turn, the call's output waits for [one](super::deferred).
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
        // Bytes that came before the response come first. Those that arrived together with the request have been credited already,
        // so the call's first reads must not credit them again.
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
        let is_credited_ahead = flow == Some(Flow::Continue) && !has_window;
        let credit = (entry.uncredited as usize).saturating_sub(if is_credited_ahead { 0 } else { unread });
        entry.uncredited -= credit as u32;
        // A stream that waits only for its window needs no queue: `Event::Writable` resumes it.
        if pumped.has_more && is_behind && !std::mem::replace(&mut entry.blocked_on_peer, true) {
            self.forget_closed_streams();
            self.blocked_on_peer.push_back(key);
        } else if pumped.has_more && !is_behind && room < window && !std::mem::replace(&mut entry.awaits_turn, true) {
            self.session.defer(key);
        }
        // The first ping follows the call's response, so its pong does not wait behind the call's items.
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
