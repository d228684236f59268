//! Frames that wait to be written.
use std::mem::take;

use bytes::{Buf, Bytes};

use crate::frame::{self, kind};

/// A payload of at least this length is referenced instead of copied.
const SHARED_BYTES_MIN: usize = 4 * 1024;

/// Bytes for the peer. Large payloads stay in their sender's memory, and a vectored write gathers them.
#[derive(Debug, Default)]
pub struct Output {
    /// Everything but the large payloads. Callers append whole frames.
    pub frames: Vec<u8>,
    /// The large payloads, each with the offset in `frames` at which it is inserted when the output is written.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl Output {
    /// Returns the number of unwritten bytes.
    #[inline]
    pub fn len(&self) -> usize {
        self.frames.len() + self.shared_bytes
    }

    /// Returns true if everything has been written.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Moves the first `count` bytes of `data` into a `DATA` frame without flags.
    #[inline]
    pub fn put_data(&mut self, stream: u32, data: &mut Bytes, count: usize) {
        if count < SHARED_BYTES_MIN {
            frame::put(&mut self.frames, kind::DATA, 0, stream, &data[..count]);
            data.advance(count);
        } else {
            self.frames.extend_from_slice(&frame::header(kind::DATA, 0, stream, count));
            self.shared.push((self.frames.len(), data.split_to(count)));
            self.shared_bytes += count;
        }
    }

    /// Returns true if there are no separate payloads, so that `frames` holds all of the output.
    #[inline]
    pub fn is_contiguous(&self) -> bool {
        self.shared.is_empty()
    }

    /// Copies the large payloads into `frames`, and returns all bytes.
    pub fn make_contiguous(&mut self) -> &mut Vec<u8> {
        if let Some(&(start, _)) = self.shared.first() {
            let rest = self.frames[start..].to_vec();
            self.frames.truncate(start);
            self.frames.reserve(rest.len() + take(&mut self.shared_bytes));
            let mut copied = 0;
            for (position, payload) in take(&mut self.shared) {
                self.frames.extend_from_slice(&rest[copied..position - start]);
                self.frames.extend_from_slice(&payload);
                copied = position - start;
            }
            self.frames.extend_from_slice(&rest[copied..]);
        }
        &mut self.frames
    }

    /// Returns the unwritten bytes in order. No slice is empty.
    pub fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        let end = self.shared.last().map_or(0, |(position, _)| *position);
        let pairs = self.shared.iter().flat_map(move |(position, payload)| {
            [&self.frames[std::mem::replace(&mut start, *position)..*position], payload]
        });
        pairs.chain([&self.frames[end..]]).filter(|slice| !slice.is_empty())
    }

    /// Removes the first `count` bytes, which have been written.
    pub fn advance(&mut self, mut count: usize) {
        // The `count` written bytes came partly from `frames`, and partly from the large payloads that `shared` holds separately. Advance
        // those payloads first, and subtract their bytes, so that `count` is then the number of bytes written from `frames`.
        self.shared.retain_mut(|(position, payload)| {
            let written = count.saturating_sub(*position).min(payload.len());
            payload.advance(written);
            count -= written;
            self.shared_bytes -= written;
            !payload.is_empty()
        });
        self.frames.drain(..count);
        self.shared.iter_mut().for_each(|(position, _)| *position -= count);
        if self.shared.is_empty() {
            self.shared = Vec::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_bytes_stay_in_order_wherever_writes_end(steps in vec((0..9000_usize, prop_oneof![0..12_usize, 0..12_000_usize]), 1..12)) {
            let source = Bytes::from_iter((0..9000).map(|position| (position % 251) as u8));
            let mut output = Output::default();
            let mut expected = Vec::new();
            for (length, written) in steps {
                output.put_data(1, &mut source.clone(), length);
                frame::put(&mut expected, kind::DATA, 0, 1, &source[..length]);
                let written = written.min(expected.len());
                output.advance(written);
                expected.drain(..written);
                prop_assert_eq!(output.len(), expected.len());
                prop_assert!(Vec::from_iter(output.slices()).concat() == expected);
            }
            prop_assert!(*output.make_contiguous() == expected);
        }
    }
}
