//! The buffers of large replies in the compact form, whose envelope declares their length.
use bytes::{Bytes, BytesMut};
use proconsul_budget::{
    LARGE_REQUEST_BYTES,
    spare::{self, Recycled},
};
use proconsul_compact::{declared_length, is_compact};

use crate::{
    declared_buffer::declared_buffer,
    header::{read_confirming_response, read_usual_response},
};

/// Bytes that a reply may send without permission.
const WINDOW_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize;

/// Factor by which a new buffer may be larger than the bytes that have arrived, beyond one window.
const GROWTH_FACTOR: usize = 4;

/// The [`ReplyBuffer`](proconsul_yamux::ReplyBuffer) of a response whose header or body begins with the bytes that have `arrived`.
///
/// A declared length allocates nothing beyond the `window`. A longer reply gets a spare buffer, or its reader lets a buffer [`grow`].
pub(super) fn buffer(arrived: &[u8], window: usize) -> Option<(BytesMut, u32)> {
    let header = read_usual_response(arrived).or_else(|| read_confirming_response(arrived));
    let header_bytes = header.map_or(0, |(_, length)| length);
    let length = declared_length(&arrived[header_bytes..])?.checked_add(header_bytes)?;
    if length < LARGE_REQUEST_BYTES {
        return None;
    }
    let (mut buffer, _) = if length <= window { declared_buffer(&[], length, window) } else { spare::borrow(length)? };
    buffer.extend_from_slice(arrived);
    Some((Bytes::from(buffer).into(), length.try_into().ok()?))
}

/// Gives the beginning of a large body room for its rest once enough of it has arrived, and until then for another window.
pub(super) fn grow(body: &mut BytesMut) {
    let step = GROWTH_FACTOR * body.len() + WINDOW_BYTES;
    if let Some(declared) = declared_length(body).filter(|declared| *declared >= LARGE_REQUEST_BYTES)
        && body.capacity() < if declared <= step { declared } else { body.len() + WINDOW_BYTES }
    {
        let (buffer, _) = declared_buffer(body, declared, step);
        *body = Bytes::from(buffer).into();
    }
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
