//! Allocates and recycles the buffers of large replies in the compact encoding, which declares a message's length at its start.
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

/// A newly allocated buffer is limited to about this multiple of the bytes that have arrived, plus one flow-control window. So a false
/// declared length cannot force a large allocation.
const GROWTH_FACTOR: usize = 4;

/// The [`Read`](super::Read) function for a yamux stream. The stream hands over its receive buffer instead of copying from it, and keeps
/// receiving the response while the call is not polled.
pub(super) fn poll_read(stream: &mut Stream, cx: &mut Context<'_>, into: &mut BytesMut) -> Poll<io::Result<usize>> {
    // One byte beyond the limit lets the client see that a reply is too large.
    let bytes_max = (RESPONSE_HEADER_BYTES_MAX + REPLY_BYTES_MAX + 1).saturating_sub(into.len()) as u32;
    // The callback `make_room` sizes the buffer from the length declared at the start of a reply. So pass it only if `into` is empty, which
    // means that the next bytes are the start of a header or a body.
    let reply_buffer = into.is_empty().then_some(make_room as ReplyBuffer);
    stream.poll_read_reply(cx, into, bytes_max, reply_buffer)
}

/// Reserves space for a large response, given its first bytes in `arrived`, which start at the header or at the body. This is yamux's
/// [`ReplyBuffer`] callback.
///
/// Returns the number of bytes to receive, or `None` if no large length has been declared so far.
pub(super) fn make_room(arrived: &mut BytesMut, window: usize) -> Option<u32> {
    let header = read_usual_response(arrived).or_else(|| read_confirming_response(arrived));
    let header_bytes = header.map_or(0, |(_, length)| length);
    let declared = declared_length(&arrived[header_bytes..]).filter(|bytes| *bytes >= LARGE_REQUEST_BYTES)?;
    if declared > REPLY_BYTES_MAX {
        // The reply is too large. Receive no more of it, because the bytes so far are enough for the client to report that.
        return arrived.len().try_into().ok();
    }
    let length = header_bytes + declared;
    let step = GROWTH_FACTOR * arrived.len() + window;
    if arrived.capacity() < if length <= step { length } else { arrived.len() + window } {
        let mut buffer = Vec::from(std::mem::take(arrived));
        // Drop the returned `Loan` guard, so that the buffer does not count towards the buffer cache's limit. A client holds at most one
        // such buffer for each call that it has chosen to make.
        drop(reserve_declared(&mut buffer, length, step));
        *arrived = Bytes::from(buffer).into();
    }
    length.try_into().ok()
}

/// Converts a body to [`Bytes`]. If the body is large and in the compact encoding, its buffer returns to the buffer cache when the `Bytes`
/// are dropped.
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
        // Clear the buffer first. Otherwise the conversion to a `Vec` would copy the body to the start of the allocation, where the header
        // was.
        self.0.clear();
        drop(Recycled::new(std::mem::take(&mut self.0).into()));
    }
}
