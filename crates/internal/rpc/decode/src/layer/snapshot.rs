//! Decodes a snapshot connection, which has the type byte 5.
//!
//! For a restore, the archive follows the request. For a save, it follows the reply.

use std::time::Duration;

use crate::{
    Body, Direction, EventKind,
    layer::{Broken, EventSink},
    values::Values,
};

/// Consul's name of the request's type.
const REQUEST: &str = "structs.SnapshotRequest";
/// Consul's name for the type of the reply to a snapshot save or restore.
const REPLY: &str = "structs.SnapshotResponse";

/// Decodes one recorded connection that saves or restores a snapshot: a request, a reply, and the archive after either.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    held: [Values; 2],
    archive: [Option<Archive>; 2],
    broken: Broken,
    asked: Option<Duration>,
}

/// Counts the bytes of an archive, and keeps the first few to recognise its format.
#[derive(Debug, Default)]
pub(crate) struct Archive {
    bytes: u64,
    first: Vec<u8>,
}

impl Archive {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        let missing = 4usize.saturating_sub(self.first.len()).min(bytes.len());
        self.first.extend_from_slice(&bytes[..missing]);
    }

    /// Counts bytes that are missing in the recording.
    pub(crate) fn lost(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn summary(&self, of: &'static str) -> EventKind {
        let form = match self.first.as_slice() {
            [0x1f, 0x8b, ..] => "gzip",
            [0x81..=0x8f, ..] => "snapshot records",
            _ => "",
        };
        EventKind::Archive { of, bytes: self.bytes, form }
    }
}

impl Snapshot {
    pub(crate) fn bytes(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        if self.broken.is(direction) {
            return;
        }
        let at = direction.index();
        if let Some(archive) = &mut self.archive[at] {
            return archive.push(bytes);
        }
        self.held[at].push(bytes);
        match self.held[at].value() {
            Ok(None) => {}
            Err(why) => self.broken.report(out, direction, self.held[at].offset(), why),
            Ok(Some(value)) => {
                let reply = direction == Direction::ToClient;
                let took = self.asked.filter(|_| reply).map(|asked| out.at().saturating_sub(asked));
                if !reply {
                    self.asked = Some(out.at());
                }
                let body = Body::msgpack(if reply { REPLY } else { REQUEST }, value);
                out.emit(direction, EventKind::Snapshot { reply, body, took });
                let mut archive = Archive::default();
                archive.push(&self.held[at].up_to(u64::MAX));
                self.archive[at] = Some(archive);
            }
        }
    }

    pub(crate) fn lost(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: u64) {
        match &mut self.archive[direction.index()] {
            Some(archive) => archive.lost(bytes),
            None => {
                let offset = self.held[direction.index()].offset();
                self.broken.report(out, direction, offset, "bytes are missing before the archive");
            }
        }
    }

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        let held = &self.held[direction.index()];
        if !held.is_empty() {
            self.broken.report(
                out,
                direction,
                held.offset(),
                format!("a message ends after {} bytes of it", held.len()),
            );
        }
        let archive = self.archive[direction.index()].as_mut().map(std::mem::take);
        if let Some(archive) = archive.filter(|archive| archive.bytes() > 0) {
            out.emit(direction, archive.summary("snapshot"));
        }
    }

    pub(crate) fn end(&mut self, out: &mut EventSink<'_>) {
        self.half_end(out, Direction::ToServer);
        self.half_end(out, Direction::ToClient);
    }
}
