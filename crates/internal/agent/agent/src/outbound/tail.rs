//! Keeps the last bytes of an output, such as a script's, and counts its total length.
use std::collections::VecDeque;

/// The last bytes of an output, and its total length.
#[derive(Debug)]
pub(crate) struct Tail {
    bytes: VecDeque<u8>,
    bytes_max: usize,
    total: usize,
}

impl Tail {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes: VecDeque::new(), bytes_max, total: 0 }
    }

    pub(crate) fn push(&mut self, chunk: &[u8]) {
        self.total = self.total.saturating_add(chunk.len());
        let (_, chunk) = chunk.split_at(chunk.len().saturating_sub(self.bytes_max));
        self.bytes.drain(..(self.bytes.len() + chunk.len()).saturating_sub(self.bytes_max));
        self.bytes.extend(chunk);
    }

    /// Returns the number of bytes that were pushed.
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes.into()
    }

    /// Returns the bytes after a note that says how many were dropped, if any were.
    pub(crate) fn into_annotated(self) -> Vec<u8> {
        if self.total <= self.bytes_max {
            return self.into_bytes();
        }
        let mut output = format!("Captured {} of {} bytes\n...\n", self.bytes_max, self.total).into_bytes();
        output.extend(self.bytes);
        output
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn the_end_is_kept_wherever_chunks_are_cut(chunks in vec(vec(any::<u8>(), 0..40), 0..8), limit in 0usize..50) {
            let mut tail = Tail::new(limit);
            chunks.iter().for_each(|chunk| tail.push(chunk));
            let whole = chunks.concat();
            prop_assert_eq!(tail.total(), whole.len());
            prop_assert_eq!(&tail.into_bytes()[..], &whole[whole.len().saturating_sub(limit)..]);
        }
    }
}
