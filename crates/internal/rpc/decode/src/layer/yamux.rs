//! Decodes a yamux session into its frames, and decodes the data of each stream as net/rpc.

use std::collections::HashMap;

use proconsul_yamux::internal::{Flags, HEADER_BYTES, Header, Kind};

use crate::{
    Direction, EventKind,
    layer::{Broken, EventSink, Rpc, STREAMS_MAX, looks_like},
};

/// State of one session.
#[derive(Debug, Default)]
pub(crate) struct Yamux {
    halves: [Half; 2],
    broken: Broken,
    streams: HashMap<u32, Stream>,
    /// True once it has been reported that the session has more streams than are decoded.
    too_many: bool,
}

/// State of one direction.
#[derive(Debug, Default)]
struct Half {
    /// An incomplete header.
    header: Vec<u8>,
    /// The stream whose data follows, and the bytes left of it.
    data: Option<(u32, u32)>,
    offset: u64,
    resync: Option<Resync>,
    /// Number of gaps in which frames were lost.
    gaps: u64,
}

/// The search for the next frame header in bytes that begin in the middle of a frame.
#[derive(Debug, Default)]
struct Resync {
    held: Vec<u8>,
    passed: u64,
    /// True once the very first bytes have been checked, and were not a frame header.
    underway: bool,
}

/// State of one stream.
#[derive(Debug, Default)]
struct Stream {
    rpc: Rpc,
    /// Directions that have ended.
    fin: [bool; 2],
    /// For each direction, how many gaps the session's recording had when this stream last received data. If the session's count has grown
    /// since, some of this stream's data may be missing.
    gaps: [u64; 2],
}

impl Yamux {
    /// Creates the state of a session whose beginning is missing.
    pub(crate) fn midway() -> Self {
        let half = || Half { resync: Some(Resync::default()), ..Half::default() };
        Self { halves: [half(), half()], ..Self::default() }
    }

    pub(crate) fn bytes(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: &[u8]) {
        let half = &mut self.halves[direction.index()];
        let Some(resync) = &mut half.resync else { return self.frames(out, direction, bytes) };
        resync.held.extend_from_slice(bytes);
        if let Some(frame) = resync.frame(false) {
            self.join(out, direction, frame);
        }
    }

    /// Ends the search for a frame, and resumes decoding at the offset `frame` of the search's buffer.
    fn join(&mut self, out: &mut EventSink<'_>, direction: Direction, frame: usize) {
        let half = &mut self.halves[direction.index()];
        let Some(Resync { held, passed, .. }) = half.resync.take() else { return };
        let passed = passed + frame as u64;
        half.offset += passed;
        if passed > 0 {
            out.emit(direction, EventKind::Tail { bytes: passed });
        }
        self.frames(out, direction, &held[frame..]);
    }

    fn frames(&mut self, out: &mut EventSink<'_>, direction: Direction, mut bytes: &[u8]) {
        while !bytes.is_empty() && !self.broken.is(direction) {
            let half = &mut self.halves[direction.index()];
            if let Some((stream, left)) = half.data {
                let here = bytes.len().min(left as usize);
                let (data, rest) = bytes.split_at(here);
                bytes = rest;
                half.offset += here as u64;
                half.data = (here < left as usize).then(|| (stream, left - here as u32));
                let whole = half.data.is_none();
                self.data(out, direction, stream, data);
                if whole {
                    self.after_data(out, direction, stream);
                }
                continue;
            }
            let here = bytes.len().min(HEADER_BYTES - half.header.len());
            let (piece, rest) = bytes.split_at(here);
            bytes = rest;
            half.header.extend_from_slice(piece);
            let Some(&header) = half.header.first_chunk::<HEADER_BYTES>() else { return };
            half.header.clear();
            let at = half.offset;
            half.offset += HEADER_BYTES as u64;
            match Header::decode(&header) {
                Ok(header) => self.frame(out, direction, header),
                Err(error) => self.broken.report(out, direction, at, format!("no yamux frame: {error}")),
            }
        }
    }

    fn frame(&mut self, out: &mut EventSink<'_>, direction: Direction, header: Header) {
        let of_stream = matches!(header.kind, Kind::Data | Kind::WindowUpdate);
        if !of_stream {
            return out.emit(direction, EventKind::Frame(header));
        }
        let mut out = out.of_stream(header.stream);
        out.emit(direction, EventKind::Frame(header));
        let opens = header.flags.intersects(Flags::SYN);
        if opens || header.kind == Kind::Data {
            self.open(&mut out, direction, header.stream, opens);
        }
        if header.kind == Kind::Data && header.length > 0 {
            let half = &mut self.halves[direction.index()];
            half.data = Some((header.stream, header.length));
        }
        let Some(stream) = self.streams.get_mut(&header.stream) else { return };
        if header.flags.intersects(Flags::RST) {
            stream.rpc.end(&mut out);
            self.streams.remove(&header.stream);
        } else if header.flags.intersects(Flags::FIN) {
            stream.fin[direction.index()] = true;
            if self.halves[direction.index()].data.is_none() {
                self.after_data(&mut out, direction, header.stream);
            }
        }
    }

    /// Creates the state of a new stream. `opens`: its beginning is in the recording.
    fn open(&mut self, out: &mut EventSink<'_>, direction: Direction, stream: u32, opens: bool) {
        if self.streams.contains_key(&stream) {
            return;
        }
        if self.streams.len() < STREAMS_MAX {
            let rpc = if opens { Rpc::default() } else { Rpc::midway() };
            let gaps = self.halves.each_ref().map(|half| half.gaps);
            self.streams.insert(stream, Stream { rpc, gaps, ..Stream::default() });
        } else if !self.too_many {
            self.too_many = true;
            let why = format!("more than {STREAMS_MAX} streams at once: what newer ones carry is not followed");
            out.emit(direction, EventKind::Trouble { why, offset: self.halves[direction.index()].offset });
        }
    }

    fn data(&mut self, out: &mut EventSink<'_>, direction: Direction, stream: u32, data: &[u8]) {
        if let Some(state) = self.streams.get_mut(&stream) {
            let gaps = self.halves[direction.index()].gaps;
            if std::mem::replace(&mut state.gaps[direction.index()], gaps) != gaps {
                // The recording has had a gap since this stream's last data, and the gap may have contained data of this stream.
                state.rpc.lost(&mut out.of_stream(stream), direction, 0);
            }
            state.rpc.bytes(&mut out.of_stream(stream), direction, data);
        }
    }

    /// Ends a direction after a FIN, once the data of its frame is complete.
    fn after_data(&mut self, out: &mut EventSink<'_>, direction: Direction, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.fin[direction.index()] {
            stream.rpc.half_end(&mut out.of_stream(id), direction);
        }
        if stream.fin == [true; 2] {
            stream.rpc.end(&mut out.of_stream(id));
            self.streams.remove(&id);
        }
    }

    /// Handles a gap in the recording. A gap within one data frame affects only that stream's current message. Any
    /// other gap loses the framing, so bytes are skipped until the next frame is found.
    pub(crate) fn lost(&mut self, out: &mut EventSink<'_>, direction: Direction, bytes: u64) {
        let half = &mut self.halves[direction.index()];
        half.offset += bytes;
        let within = half.data.filter(|(_, left)| u64::from(*left) >= bytes);
        let Some((stream, left)) = within else {
            half.gaps += 1;
            half.data = None;
            half.header.clear();
            half.resync.get_or_insert_default().give_up();
            return;
        };
        let left = left - bytes as u32; // `bytes` is at most `left`, so it fits
        half.data = (left > 0).then_some((stream, left));
        if let Some(state) = self.streams.get_mut(&stream) {
            state.rpc.lost(&mut out.of_stream(stream), direction, bytes);
        }
        if left == 0 {
            self.after_data(out, direction, stream);
        }
    }

    pub(crate) fn half_end(&mut self, out: &mut EventSink<'_>, direction: Direction) {
        if let Some(resync) = &mut self.halves[direction.index()].resync {
            let frame = resync.frame(true).unwrap_or(resync.held.len());
            self.join(out, direction, frame);
        }
        let half = &self.halves[direction.index()];
        let why = match half.data {
            Some((stream, left)) => format!("a data frame of stream {stream} lacks {left} bytes"),
            None if !half.header.is_empty() => format!("a frame ends after {} bytes of it", half.header.len()),
            None => return,
        };
        self.broken.report(out, direction, half.offset, why);
    }

    pub(crate) fn end(&mut self, out: &mut EventSink<'_>) {
        self.half_end(out, Direction::ToServer);
        self.half_end(out, Direction::ToClient);
        let mut streams: Vec<_> = self.streams.drain().collect();
        streams.sort_by_key(|(id, _)| *id);
        for (id, mut stream) in streams {
            stream.rpc.end(&mut out.of_stream(id));
        }
    }
}

impl Resync {
    /// Returns the position of the next frame in the buffer, and discards bytes in which no frame can begin. `last` is
    /// true if no more bytes will arrive.
    ///
    /// The start of the buffer is accepted if it looks like a frame. Further in, a frame is recognised only by the
    /// net/rpc header that follows it.
    fn frame(&mut self, last: bool) -> Option<usize> {
        if !self.underway {
            if self.held.len() < looks_like::FRAME_BYTES && !last {
                return None;
            }
            if looks_like::yamux(&self.held) && !looks_like::is_misaligned(&self.held) {
                return Some(0);
            }
            self.underway = true;
        }
        let mut from = 0;
        while let Some(at) = looks_like::find_rpc(&self.held[from..]) {
            // A net/rpc header without a frame header right before it belongs to a frame whose beginning was missed.
            let frame = looks_like::frame_before(&self.held, from + at);
            if frame.is_some() {
                return frame;
            }
            from += at + 1;
        }
        let passed = self.held.len().saturating_sub(looks_like::SOUGHT_BYTES - 1);
        self.passed += passed as u64;
        self.held.drain(..passed);
        None
    }

    /// Drops the buffer, because the bytes after it are missing.
    fn give_up(&mut self) {
        self.passed += self.held.len() as u64;
        self.held.clear();
        self.underway = false;
    }
}
