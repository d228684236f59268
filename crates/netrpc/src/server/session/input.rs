//! Reads from the socket: into the thread's read buffer or, within a large frame, straight into the buffer of its request.
use std::{
    future::Future,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Instant,
};

use bytes::BufMut;
use proconsul_yamux::{
    StreamKey,
    internal::{HEADER_BYTES, InPlaceExt as _, NextRead},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::SessionServer;
use crate::{
    Answer, Fault,
    server::{RpcService, unbudgeted},
};

/// The result of one read.
pub(super) struct Read {
    /// The number of bytes read. 0 means that the peer has closed the connection.
    pub(super) bytes: usize,
    /// The size of the buffer that was offered to the read. If the read filled it, the socket may have more bytes.
    pub(super) wanted: usize,
    /// The number of bytes at the start of the read buffer that still have to be passed to the yamux session. Any other bytes were read
    /// directly into a request's buffer.
    pub(super) in_input: usize,
}

impl<IO, S, F> SessionServer<IO, S, F>
where
    IO: AsyncRead + AsyncWrite + Unpin,
    S: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    #[inline]
    pub(super) fn poll_read(&mut self, input: &mut [u8], now: Instant, cx: &mut Context<'_>) -> Poll<io::Result<Read>> {
        let wanted = match self.session.next_read() {
            Some(NextRead::Header) => HEADER_BYTES,
            Some(NextRead::Payload(key, wanted)) => match self.poll_read_in_place(key, wanted, input, now, cx) {
                Some(polled) => return polled,
                None => input.len(),
            },
            None => input.len(),
        };
        let mut buffer = ReadBuf::new(&mut input[..wanted]);
        ready!(unbudgeted(cx, |cx| Pin::new(&mut self.io).poll_read(cx, &mut buffer)))?;
        let bytes = buffer.filled().len();
        Poll::Ready(Ok(Read { bytes, wanted, in_input: bytes }))
    }

    /// Reads up to `wanted` bytes from the socket directly into the stream's request buffer, which saves a copy. Returns `None` if the
    /// stream has no buffer with that much room.
    fn poll_read_in_place(
        &mut self,
        key: StreamKey,
        wanted: usize,
        input: &mut [u8],
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Option<Poll<io::Result<Read>>> {
        let mut request = self.session.get_mut(key)?.stream.take_buffer(wanted)?;
        let before = request.len();
        let polled = unbudgeted(cx, |cx| pin!(self.io.read_buf(&mut (&mut request).limit(wanted))).poll(cx));
        let in_place = self.session.receive_in_place(request.len() - before, now);
        let rest = request.drain(before + in_place..);
        let in_input = rest.len();
        input[..in_input].copy_from_slice(rest.as_slice());
        drop(rest);
        self.session.get_mut(key)?.stream.return_buffer(request);
        if in_place > 0 {
            self.count_kept(key, in_place, now);
        }
        Some(polled.map_ok(|bytes| Read { bytes, wanted, in_input }))
    }

    /// Buffers a part of a yamux data frame without parsing it. The stream's window limits the buffered bytes.
    ///
    /// Parsing normally waits for the whole frame, to match Consul, whose yamux library passes only complete frames to net/rpc.
    pub(super) fn keep(&mut self, key: StreamKey, bytes: &[u8], now: Instant) {
        let Some(entry) = self.session.get_mut(key) else { return };
        if entry.stream.is_closed() {
            self.session.consumed(key, bytes.len());
            return;
        }
        entry.stream.hold(bytes);
        self.count_kept(key, bytes.len(), now);
    }

    /// Does the bookkeeping after a stream has buffered `bytes` of an incomplete frame: starts the read timeout, and applies the memory
    /// limits.
    fn count_kept(&mut self, key: StreamKey, bytes: usize, now: Instant) {
        let last_data_ms = self.millis(now);
        let Some(entry) = self.session.get_mut(key) else { return };
        entry.stream.begin(now);
        entry.last_data_ms = last_data_ms;
        entry.charge_held(&self.input_bytes);
        entry.uncredited = entry.uncredited.saturating_add(bytes as u32);
        if !std::mem::replace(&mut entry.in_slow, true) {
            self.forget_closed_streams();
            self.slow.push_back((now, key));
        }
        self.pace_request(key, now);
        self.refuse_unfinished(now);
    }
}
