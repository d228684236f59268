//! Notes the frames of a server that h2 handles without telling its caller: SETTINGS, their acknowledgements, and GOAWAY.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{Io, liveness::now};

const HEADER_BYTES: usize = 9;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;

/// Follows the frame headers in a server's bytes. It skips every payload, and leaves all checks to h2.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FrameCounts {
    header: [u8; HEADER_BYTES],
    filled: usize,
    payload_left: usize,
    pub(super) has_settings: bool,
    pub(super) acknowledgements: u64,
    pub(super) has_go_away: bool,
}

impl FrameCounts {
    /// Takes the next bytes of the connection.
    pub fn feed(&mut self, mut bytes: &[u8]) {
        while let Some((&byte, rest)) = bytes.split_first() {
            if self.filled < HEADER_BYTES {
                self.header[self.filled] = byte;
                self.filled += 1;
                self.payload_left = u32::from_be_bytes([0, self.header[0], self.header[1], self.header[2]]) as usize;
                bytes = rest;
            } else {
                let skipped = self.payload_left.min(bytes.len());
                self.payload_left -= skipped;
                bytes = &bytes[skipped..];
            }
            if self.filled == HEADER_BYTES && self.payload_left == 0 {
                self.filled = 0;
                match (self.header[3], self.header[4] & ACK) {
                    (SETTINGS, ACK) => self.acknowledgements += 1,
                    (SETTINGS, _) => self.has_settings = true,
                    (GOAWAY, _) => self.has_go_away = true,
                    _ => {}
                }
            }
        }
    }
}

/// What has arrived on a connection.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) frames: FrameCounts,
    pub(super) latest: Instant,
}

/// A connection that records its input.
pub(super) struct Observed {
    pub(super) io: Box<dyn Io>,
    pub(super) input: Arc<Mutex<Input>>,
}

impl AsyncRead for Observed {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        let mut input = self.input.lock();
        input.frames.feed(&buffer.filled()[before..]);
        input.latest = now();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Observed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_counted_wherever_reads_end_and_whatever_payloads_contain() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let frames: Vec<_> = (0..random.usize(..12)).map(|_| (random.u8(..10), random.u8(..2))).collect();
            let mut bytes = Vec::new();
            for &(kind, flags) in &frames {
                let length = random.u16(..20).pow(2);
                bytes.extend([0].into_iter().chain(length.to_be_bytes()).chain([kind, flags, 0, 0, 0, 0]));
                bytes.extend((0..length).map(|_| random.u8(..8)));
            }
            let mut counts = FrameCounts::default();
            bytes.chunks(random.usize(1..40)).for_each(|chunk| counts.feed(chunk));
            assert_eq!(
                counts.acknowledgements,
                frames.iter().filter(|frame| **frame == (SETTINGS, ACK)).count() as u64
            );
            assert_eq!(counts.has_settings, frames.contains(&(SETTINGS, 0)));
            assert_eq!(counts.has_go_away, frames.iter().any(|(kind, _)| *kind == GOAWAY));
        }
    }
}
