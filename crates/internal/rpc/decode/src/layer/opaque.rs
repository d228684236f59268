//! Protocols that are not decoded: only their bytes are counted.

use crate::{
    Direction, EventKind,
    layer::{Broken, EventSink},
};

/// Counter of bytes in both directions.
#[derive(Debug)]
pub(crate) struct Opaque {
    /// Name of the protocol; `None` if no event is to be emitted.
    of: Option<&'static str>,
    bytes: [u64; 2],
    told: Broken,
}

impl Opaque {
    pub(crate) fn new(of: &'static str) -> Self {
        Self { of: Some(of), bytes: [0; 2], told: Broken::default() }
    }

    /// Creates a decoder that silently discards a connection's bytes, because an error for that connection has already been reported.
    pub(crate) fn silent() -> Self {
        Self { of: None, bytes: [0; 2], told: Broken::default() }
    }

    pub(crate) fn bytes(&mut self, _: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        self.bytes[direction.index()] += bytes.len() as u64;
    }

    pub(crate) fn lost(&mut self, _: &mut EventSink<'_>, _: Direction, _: u64) {}

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        let bytes = self.bytes[direction.index()];
        if let Some(of) = self.of
            && bytes > 0
            && !self.told.is(direction)
        {
            self.told.set(direction);
            out.emit(direction, EventKind::Opaque { of, bytes });
        }
    }

    pub(crate) fn end(&mut self, out: &mut EventSink<'_>) {
        self.half_end(out, Direction::ToServer);
        self.half_end(out, Direction::ToClient);
    }
}
