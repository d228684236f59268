//! The buffers of large replies in the compact form, whose envelope declares their length.
use std::{
    io,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use proconsul_budget::{LARGE_REQUEST_BYTES, spare::Recycled};
use proconsul_compact::{declared_length, is_compact};
use proconsul_yamux::{
    Stream,
    internal::{ExchangeExt as _, ReplyBuffer},
};

use super::{REPLY_BYTES_MAX, RESPONSE_HEADER_BYTES_MAX};
use crate::{
    declared_buffer::reserve_declared,
    header::{read_confirming_response, read_usual_response},
};

/// Factor by which a new buffer may be larger than the bytes that have arrived, beyond one window.
const GROWTH_FACTOR: usize = 4;

/// The [`Read`](super::Read) of a yamux stream, which hands over its own buffer, and receives a response while the call is not polled.
pub(super) fn poll_read(stream: &mut Stream, cx: &mut Context<'_>, into: &mut BytesMut) -> Poll<io::Result<usize>> {
    // One byte beyond the limit lets the client see that a reply is too large.
    let bytes_max = (RESPONSE_HEADER_BYTES_MAX + REPLY_BYTES_MAX + 1).saturating_sub(into.len()) as u32;
    // A client's buffer is empty only before a header or a body.
    let reply_buffer = into.is_empty().then_some(make_room as ReplyBuffer);
    stream.poll_read_reply(cx, into, bytes_max, reply_buffer)
}

/// The [`ReplyBuffer`] of a response whose header or body begins with the bytes that have `arrived`.
pub(super) fn make_room(arrived: &mut BytesMut, window: usize) -> Option<u32> {
    let header = read_usual_response(arrived).or_else(|| read_confirming_response(arrived));
    let header_bytes = header.map_or(0, |(_, length)| length);
    let declared = declared_length(&arrived[header_bytes..]).filter(|bytes| *bytes >= LARGE_REQUEST_BYTES)?;
    if declared > REPLY_BYTES_MAX {
        // These bytes are all that the client needs to refuse the reply.
        return arrived.len().try_into().ok();
    }
    let length = header_bytes + declared;
    let step = GROWTH_FACTOR * arrived.len() + window;
    if arrived.capacity() < if length <= step { length } else { arrived.len() + window } {
        let mut buffer = Vec::from(std::mem::take(arrived));
        // The caller's own calls bound the spare buffers that a client holds, so it keeps no loan.
        drop(reserve_declared(&mut buffer, length, step));
        *arrived = Bytes::from(buffer).into();
    }
    length.try_into().ok()
}

/// Turns a body into [`Bytes`]. The buffer of a large one serves a later message once those are dropped.
#[inline]
pub(super) fn freeze(body: BytesMut) -> Bytes {
    if body.len() >= LARGE_REQUEST_BYTES && is_compact(&body) {
        Bytes::from_owner(RecycledBody(body))
    } else {
        body.freeze()
    }
}

struct RecycledBody(BytesMut);

impl AsRef<[u8]> for RecycledBody {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for RecycledBody {
    fn drop(&mut self) {
        // The conversion would move the body to the start of the buffer, where its header was.
        self.0.clear();
        drop(Recycled::new(std::mem::take(&mut self.0).into()));
    }
}
