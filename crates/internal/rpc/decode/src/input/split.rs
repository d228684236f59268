//! Separates the two directions of a byte stream that contains both, as when Wireshark saves a whole conversation as
//! Raw.
//!
//! The sender of each message is inferred from its content. A stream that has only one direction is emitted unchanged.

use std::collections::HashMap;

use proconsul_msgpack::{Scan, Scanner};
use proconsul_yamux::internal::{Flags, HEADER_BYTES, Header, Kind};

use crate::{Direction, STREAMS_MAX, layer::looks_like};

/// The number of bytes at the start of a message that are needed to tell whether the client or the server sent it.
const SENDER_BYTES: usize = 6;

/// Assigns a direction to the bytes of a stream.
#[derive(Debug, Default)]
pub(super) struct DirectionSplitter {
    /// Bytes whose sender is not known yet.
    held: Vec<u8>,
    protocol: SplitMode,
}

/// The protocol of the bytes.
#[derive(Debug, Default)]
enum SplitMode {
    #[default]
    Unknown,
    /// The stream is not split: all its bytes are attributed to this one direction of the connection.
    One(Direction),
    /// Messages of net/rpc, one after another.
    Messages(MessageSplitter),
    /// Frames of yamux.
    Frames(FrameSplitter),
}

/// Assigns directions to headers and bodies of net/rpc.
#[derive(Debug)]
struct MessageSplitter {
    by: Direction,
    scanner: Scanner,
    within: bool,
    /// True if the current value, or the last complete one, is a net/rpc header and not a body.
    header: bool,
}

impl Default for MessageSplitter {
    fn default() -> Self {
        Self { by: Direction::ToServer, scanner: Scanner::new(), within: false, header: false }
    }
}

/// Assigns directions to frames of yamux, by the messages in them.
#[derive(Debug, Default)]
struct FrameSplitter {
    streams: HashMap<u32, MessageSplitter>,
    /// The stream whose data follows, and the number of its remaining bytes.
    data: Option<(u32, usize)>,
    pinged: Option<Direction>,
}

impl DirectionSplitter {
    /// Creates a splitter. `said`: the direction of all bytes, if it is known.
    pub(super) fn new(said: Option<Direction>) -> Self {
        Self { protocol: said.map_or(SplitMode::Unknown, SplitMode::One), ..Self::default() }
    }

    /// Emits the next bytes with their directions, as far as those are known.
    pub(super) fn push(&mut self, bytes: &[u8], each: &mut dyn FnMut(Direction, &[u8])) {
        self.held.extend_from_slice(bytes);
        self.advance(each, false);
    }

    /// Emits the remaining bytes.
    pub(super) fn finish(&mut self, each: &mut dyn FnMut(Direction, &[u8])) {
        self.advance(each, true);
    }

    fn advance(&mut self, each: &mut dyn FnMut(Direction, &[u8]), last: bool) {
        let mut done = 0;
        while done < self.held.len() {
            let Some((direction, length)) = self.next(done, last) else { break };
            each(direction, &self.held[done..done + length]);
            done += length;
        }
        self.held.drain(..done);
    }

    /// Returns the sender and the length of the next run of bytes, which starts at offset `at` of the buffer.
    fn next(&mut self, at: usize, last: bool) -> Option<(Direction, usize)> {
        let rest = &self.held[at..];
        let next = match &mut self.protocol {
            SplitMode::One(direction) => return Some((*direction, rest.len())),
            SplitMode::Unknown if rest.len() <= HEADER_BYTES && !last => return None,
            SplitMode::Unknown => {
                self.protocol = detect(rest);
                // If the protocol was recognised only after the first byte, that byte is the type byte, which the
                // client has sent.
                let chooses = matches!(self.protocol, SplitMode::Messages(_) | SplitMode::Frames(_))
                    && detect_content(rest).is_none();
                return if chooses { Some((Direction::ToServer, 1)) } else { self.next(at, last) };
            }
            SplitMode::Messages(messages) => messages.next(rest, last),
            SplitMode::Frames(frames) => frames.next(rest, last),
        };
        match next {
            Ok(next) => next,
            Err(by) => {
                // The bytes are invalid, which the decoder will report.
                self.protocol = SplitMode::One(by);
                Some((by, rest.len()))
            }
        }
    }
}

/// Detects the protocol, with or without the type byte before it.
fn detect(bytes: &[u8]) -> SplitMode {
    let routed = || match bytes {
        [0 | 4, rest @ ..] => detect_content(rest),
        _ => None,
    };
    detect_content(bytes)
        .or_else(routed)
        .unwrap_or_else(|| SplitMode::One(looks_like::sender(bytes).unwrap_or(Direction::ToServer)))
}

fn detect_content(bytes: &[u8]) -> Option<SplitMode> {
    if looks_like::rpc(bytes).is_some() {
        return Some(SplitMode::Messages(MessageSplitter::default()));
    }
    looks_like::yamux(bytes).then(|| SplitMode::Frames(FrameSplitter::default()))
}

/// The direction and length of the next run of bytes, or `None` if more bytes are needed. The error stands for invalid
/// bytes, and has their likely direction.
type NextRun = Result<Option<(Direction, usize)>, Direction>;

impl MessageSplitter {
    /// Returns the direction of the current msgpack value, and how many of `bytes` belong to it.
    fn next(&mut self, bytes: &[u8], last: bool) -> NextRun {
        if !self.within {
            self.header = !self.header;
            if self.header {
                if bytes.len() < SENDER_BYTES && !last {
                    self.header = false;
                    return Ok(None);
                }
                self.by = looks_like::rpc(bytes).unwrap_or(self.by);
            }
            self.within = true;
        }
        match self.scanner.feed(bytes) {
            Ok(Scan::Complete { used }) => {
                self.within = false;
                Ok(Some((self.by, used)))
            }
            Ok(Scan::More) => Ok(Some((self.by, bytes.len()))),
            Err(_) => Err(self.by),
        }
    }
}

impl FrameSplitter {
    fn next(&mut self, bytes: &[u8], last: bool) -> NextRun {
        if let Some((stream, left)) = self.data {
            let content = &bytes[..bytes.len().min(left)];
            let whole = last || content.len() == left;
            let messages = self.streams.entry(stream).or_default();
            let Some((by, length)) = messages.next(content, whole).or_else(|by| Ok(Some((by, content.len()))))? else {
                return Ok(None);
            };
            self.data = (length < left).then(|| (stream, left - length));
            return Ok(Some((by, length)));
        }
        let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
            return if last { Ok(Some((Direction::ToServer, bytes.len()))) } else { Ok(None) };
        };
        let header = Header::decode(header).map_err(|_| Direction::ToServer)?;
        let content = &bytes[HEADER_BYTES..];
        let has_data = header.kind == Kind::Data && header.length > 0;
        if has_data && content.len() < SENDER_BYTES.min(header.length as usize) && !last {
            return Ok(None);
        }
        let by = self.sender(header, content);
        if self.streams.len() >= STREAMS_MAX {
            self.streams.retain(|_, messages| messages.within || messages.header);
        }
        if has_data && (self.streams.len() < STREAMS_MAX || self.streams.contains_key(&header.stream)) {
            self.data = Some((header.stream, header.length as usize));
        } else if has_data {
            return Err(by);
        }
        Ok(Some((by, HEADER_BYTES)))
    }

    /// Infers the sender of a frame. In yamux, the client opens the streams with odd IDs, and the other side
    /// acknowledges a stream.
    fn sender(&mut self, header: Header, content: &[u8]) -> Direction {
        let other = |direction| match direction {
            Direction::ToServer => Direction::ToClient,
            Direction::ToClient => Direction::ToServer,
        };
        if header.kind == Kind::Ping {
            let asks = header.flags.intersects(Flags::SYN);
            let by = if asks { Direction::ToServer } else { self.pinged.take().map_or(Direction::ToClient, other) };
            self.pinged = asks.then_some(by);
            return by;
        }
        let messages = self.streams.get(&header.stream);
        if header.kind == Kind::Data && header.length > 0 {
            let underway = messages.filter(|messages| messages.within || messages.header).map(|messages| messages.by);
            return underway.or_else(|| looks_like::rpc(content)).unwrap_or(Direction::ToServer);
        }
        let by_client =
            |opens: bool| if opens == (header.stream % 2 == 1) { Direction::ToServer } else { Direction::ToClient };
        if header.flags.intersects(Flags::SYN) {
            by_client(true)
        } else if header.flags.intersects(Flags::ACK) {
            by_client(false)
        } else if header.kind == Kind::WindowUpdate && header.length > 0 {
            // A window update comes from the side that has received the data.
            messages.map_or(Direction::ToServer, |messages| other(messages.by))
        } else {
            Direction::ToServer
        }
    }
}

#[cfg(test)]
mod tests;
