//! Decodes msgpack values that are not part of any protocol, such as a value that was copied out of a message.

use crate::{
    Body, Direction, EventKind,
    layer::{Broken, EventSink},
    values::Values,
};

/// Decodes a recording that consists of consecutive msgpack values without any protocol around them. It has a buffer for each direction.
#[derive(Debug, Default)]
pub(crate) struct BareValues {
    held: [Values; 2],
    broken: Broken,
}

impl BareValues {
    pub(crate) fn bytes(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        if self.broken.is(direction) {
            return;
        }
        let held = &mut self.held[direction.index()];
        held.push(bytes);
        loop {
            match held.value() {
                Ok(Some(value)) => out.emit(direction, EventKind::Value(Body::msgpack("", value))),
                Ok(None) => return,
                Err(why) => return self.broken.report(out, direction, held.offset(), why),
            }
        }
    }

    pub(crate) fn lost(&mut self, out: &mut EventSink<'_>, direction: Direction, _: u64) {
        self.broken.report(out, direction, self.held[direction.index()].offset(), "bytes are missing within values");
    }

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        let held = &self.held[direction.index()];
        if !held.is_empty() {
            self.broken.report(out, direction, held.offset(), format!("a value ends after {} bytes of it", held.len()));
        }
    }

    pub(crate) fn end(&mut self, out: &mut EventSink<'_>) {
        self.half_end(out, Direction::ToServer);
        self.half_end(out, Direction::ToClient);
    }
}
