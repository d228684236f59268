//! Frames of a client, and the decoding of the server's frames, for tests.
pub(crate) use super::frame::{flag::*, kind::*, setting::*};
use super::{PREFACE, frame, hpack};

pub(crate) const BDP_PING: [u8; 8] = super::liveness::BDP_PING;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&frame::header(kind, flags, stream, payload.len()), payload].concat()
}

pub(crate) fn settings(settings: &[(u16, u32)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::put_settings(&mut bytes, settings);
    bytes
}

/// Returns a client's connection preface, followed by a `SETTINGS` frame with these settings.
pub(crate) fn hello(of: &[(u16, u32)]) -> Vec<u8> {
    [PREFACE, &settings(of)].concat()
}

pub(crate) fn window_update(stream: u32, increment: u32) -> Vec<u8> {
    frame(WINDOW_UPDATE, 0, stream, &increment.to_be_bytes())
}

pub(crate) fn cancel(stream: u32) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])
}

/// Literal field that is not added to the dynamic table.
pub(crate) fn field(name: &str, value: &str) -> Vec<u8> {
    let mut bytes = vec![0];
    hpack::put_string(&mut bytes, name.as_bytes());
    hpack::put_string(&mut bytes, value.as_bytes());
    bytes
}

/// Returns the HPACK-encoded headers of a minimal gRPC request to `path` for tests: `POST`, `http`, the path and the content type.
pub(crate) fn block(path: &str) -> Vec<u8> {
    [vec![0x83, 0x86], field(":path", path), field("content-type", "application/grpc")].concat()
}

/// Frames of a header block of any size.
pub(crate) fn headers(stream: u32, block: &[u8], ends_stream: bool) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::put_block(&mut bytes, stream, ends_stream, |bytes| bytes.extend_from_slice(block));
    bytes
}

/// Frame of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
    pub(crate) payload: Vec<u8>,
}

impl Sent {
    /// Decodes the number at this offset of the payload.
    pub(crate) fn number(&self, offset: usize) -> u32 {
        u32::from_be_bytes(*self.payload[offset..].first_chunk().expect("four bytes"))
    }
}

/// Splits bytes into whole frames.
pub(crate) fn split(mut bytes: &[u8]) -> Vec<Sent> {
    let mut frames = Vec::new();
    while let Some(&[_, _, _, kind, flags, stream @ ..]) = bytes.first_chunk::<9>() {
        let whole = bytes.split_off(..frame::length(bytes)).expect("a whole frame");
        frames.push(Sent { kind, flags, stream: u32::from_be_bytes(stream), payload: whole[9..].to_vec() });
    }
    assert!(bytes.is_empty(), "a whole header");
    frames
}
