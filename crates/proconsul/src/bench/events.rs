//! Many subscriptions on one HTTP/2 connection. Frames are read, and messages are counted; neither headers nor events are decoded,
//! so that the load costs little beside the server.
//!
//! A client made of the crate `h2` takes three times the CPU time, which is two thirds of what the measured server takes (10,000
//! subscriptions on 10 connections, both programs without optimisation).
use anyhow::{Result, bail};
use bytes::{Buf, BytesMut};

/// First bytes of an HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Size of a frame's header.
const HEADER_BYTES: usize = 9;
/// Largest payload of a frame, HTTP/2's default.
const PAYLOAD_BYTES_MAX: usize = 16 * 1024;
/// Flow-control window of a connection and of a stream when they open.
const WINDOW_FIRST: u32 = 65_535;
/// Largest flow-control window.
const WINDOW_MAX: u32 = (1 << 31) - 1;
/// Received bytes after which the server gets as much window again.
const WINDOW_RENEWED: u32 = 1 << 28;
/// Largest `EndOfSnapshot` event: an index and a flag. An event with an instance is larger.
const MARK_BYTES_MAX: u32 = 13;
/// Subscriptions without a whole snapshot at a time.
const OPENING_MAX: usize = 256;

// Types of frames, their flags, and settings.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;

/// Events that arrived in one read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Arrived {
    /// Snapshots that are complete.
    pub(super) snapshots: u64,
    /// Events behind a snapshot.
    pub(super) events: u64,
}

/// Client's side of one connection.
pub(super) struct Subscriptions {
    /// Open subscriptions; the first has stream number 1, the next 3.
    open: Vec<Messages>,
    wanted: usize,
    complete: usize,
    /// Payload of the frame that opens a stream.
    headers: Vec<u8>,
    /// Payload of the frame with the request.
    request: Vec<u8>,
    /// Bytes that the server still accepts; `None` before its settings.
    window: Option<u64>,
    /// Bytes received since the server's window was renewed.
    received: u32,
    /// Bytes for the server.
    pub(super) out: Vec<u8>,
}

impl Subscriptions {
    /// Prepares `wanted` subscriptions by a method's path and an encoded request.
    pub(super) fn new(wanted: usize, path: &str, request: &[u8]) -> Self {
        let mut data = vec![0]; // not compressed
        data.extend((request.len() as u32).to_be_bytes());
        data.extend(request);
        let mut subscriptions = Self {
            open: Vec::with_capacity(wanted),
            wanted,
            complete: 0,
            headers: headers(path),
            request: data,
            window: None,
            received: 0,
            out: PREFACE.to_vec(),
        };
        let mut settings = INITIAL_WINDOW_SIZE.to_be_bytes().to_vec();
        settings.extend(WINDOW_MAX.to_be_bytes());
        frame(&mut subscriptions.out, SETTINGS, 0, 0, &settings);
        frame(&mut subscriptions.out, WINDOW_UPDATE, 0, 0, &(WINDOW_MAX - WINDOW_FIRST).to_be_bytes());
        subscriptions
    }

    /// Takes whole frames from the buffer, and writes answers and further subscriptions to `out`.
    ///
    /// # Errors
    /// A subscription ended, or the server refuses so many.
    pub(super) fn receive(&mut self, buffer: &mut BytesMut) -> Result<Arrived> {
        let mut arrived = Arrived::default();
        while let Some(&[a, b, c, kind, flags, s0, s1, s2, s3]) = buffer.first_chunk::<HEADER_BYTES>() {
            let size = u32::from_be_bytes([0, a, b, c]) as usize;
            if size > PAYLOAD_BYTES_MAX {
                bail!("a frame of {size} bytes: is it a server port?");
            }
            if buffer.len() < HEADER_BYTES + size {
                break;
            }
            buffer.advance(HEADER_BYTES);
            let payload = buffer.split_to(size);
            self.frame(kind, flags, u32::from_be_bytes([s0, s1, s2, s3]), &payload, &mut arrived)?;
        }
        self.complete += arrived.snapshots as usize;
        self.subscribe();
        Ok(arrived)
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8], arrived: &mut Arrived) -> Result<()> {
        match kind {
            DATA => self.data(flags, stream, payload, arrived),
            HEADERS if flags & END_STREAM == 0 => {}
            HEADERS | RST_STREAM => bail!("the server closed a subscription"),
            GOAWAY => bail!("the server closed the connection"),
            SETTINGS if flags & ACK == 0 => self.settings(payload)?,
            PING if flags & ACK == 0 => frame(&mut self.out, PING, ACK, 0, payload),
            WINDOW_UPDATE if stream == 0 => {
                let more = payload.first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes));
                self.window = self.window.map(|window| window + u64::from(more));
            }
            _ => {}
        }
        Ok(())
    }

    fn data(&mut self, flags: u8, stream: u32, payload: &[u8], arrived: &mut Arrived) {
        self.received += payload.len() as u32;
        if self.received >= WINDOW_RENEWED {
            frame(&mut self.out, WINDOW_UPDATE, 0, 0, &self.received.to_be_bytes());
            self.received = 0;
        }
        let content = match payload {
            [padding, content @ ..] if flags & PADDED != 0 => {
                &content[..content.len().saturating_sub(usize::from(*padding))]
            }
            content => content,
        };
        if let Some(messages) = self.open.get_mut(stream as usize / 2) {
            messages.read(content, arrived);
        }
    }

    fn settings(&mut self, payload: &[u8]) -> Result<()> {
        for &[n0, n1, value @ ..] in payload.as_chunks::<6>().0 {
            let value = u32::from_be_bytes(value);
            if u16::from_be_bytes([n0, n1]) == MAX_CONCURRENT_STREAMS && (value as usize) < self.wanted {
                bail!("the server allows {value} subscriptions on a connection: a higher -c, or a lower -n?");
            }
        }
        self.window.get_or_insert(u64::from(WINDOW_FIRST));
        frame(&mut self.out, SETTINGS, ACK, 0, &[]);
        Ok(())
    }

    /// Opens as many subscriptions as the server accepts now.
    fn subscribe(&mut self) {
        let Some(window) = &mut self.window else { return };
        let each = self.request.len() as u64;
        while self.open.len() < self.wanted && self.open.len() < self.complete + OPENING_MAX && *window >= each {
            *window -= each;
            let stream = self.open.len() as u32 * 2 + 1;
            frame(&mut self.out, HEADERS, END_HEADERS, stream, &self.headers);
            frame(&mut self.out, DATA, END_STREAM, stream, &self.request);
            self.open.push(Messages::default());
        }
    }
}

/// Position in the messages of one subscription.
#[derive(Default)]
struct Messages {
    /// Flag and size in front of a message.
    prefix: [u8; 5],
    /// Bytes of the prefix that are there.
    prefixed: u8,
    /// Bytes of the message that are missing.
    missing: u32,
    /// True behind the snapshot.
    is_complete: bool,
}

impl Messages {
    fn read(&mut self, mut data: &[u8], arrived: &mut Arrived) {
        while let [first, rest @ ..] = data {
            if let Some(next) = self.prefix.get_mut(usize::from(self.prefixed)) {
                *next = *first;
                self.prefixed += 1;
                self.missing = self.size();
                data = rest;
            } else {
                let taken = data.len().min(self.missing as usize);
                self.missing -= taken as u32;
                data = &data[taken..];
            }
            if usize::from(self.prefixed) == self.prefix.len() && self.missing == 0 {
                self.count(arrived);
            }
        }
    }

    fn size(&self) -> u32 {
        let [_, size @ ..] = self.prefix;
        u32::from_be_bytes(size)
    }

    /// Counts the message that has just ended.
    fn count(&mut self, arrived: &mut Arrived) {
        if self.is_complete {
            arrived.events += 1;
        } else if self.size() <= MARK_BYTES_MAX {
            self.is_complete = true;
            arrived.snapshots += 1;
        }
        self.prefixed = 0;
    }
}

fn frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.extend(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend([kind, flags]);
    out.extend(stream.to_be_bytes());
    out.extend(payload);
}

/// Encodes the headers of a gRPC call as literals that are not indexed. All are shorter than 127 bytes.
fn headers(path: &str) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "server"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    let text = |text: &str| [&[text.len() as u8][..], text.as_bytes()].concat();
    fields.iter().flat_map(|(name, value)| [vec![0], text(name), text(value)].concat()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame of the server with messages of these sizes.
    fn messages(stream: u32, sizes: &[u32]) -> Vec<u8> {
        let mut data = Vec::new();
        for size in sizes {
            data.push(0);
            data.extend(size.to_be_bytes());
            data.resize(data.len() + *size as usize, 7);
        }
        let mut out = Vec::new();
        frame(&mut out, DATA, 0, stream, &data);
        out
    }

    fn settings(streams_max: u32) -> Vec<u8> {
        let (name, value) = (MAX_CONCURRENT_STREAMS.to_be_bytes(), streams_max.to_be_bytes());
        let mut out = Vec::new();
        frame(&mut out, SETTINGS, 0, 0, &[&name[..], &value].concat());
        out
    }

    #[test]
    fn events_behind_a_snapshot_are_counted_however_the_bytes_come() {
        let sent =
            [messages(1, &[300, 400, 4]), messages(3, &[300]), messages(1, &[300]), messages(3, &[6, 0, 500])].concat();
        for piece in [1, 2, 7, 1000, sent.len()] {
            let mut subscriptions = Subscriptions::new(2, "/a.B/C", b"request");
            let (mut buffer, mut all) = (BytesMut::from(&settings(100)[..]), Arrived::default());
            subscriptions.receive(&mut buffer).expect("two are allowed");
            for bytes in sent.chunks(piece) {
                buffer.extend_from_slice(bytes);
                let arrived = subscriptions.receive(&mut buffer).expect("the server ends nothing");
                all = Arrived { snapshots: all.snapshots + arrived.snapshots, events: all.events + arrived.events };
            }
            assert_eq!(all, Arrived { snapshots: 2, events: 3 }, "in pieces of {piece}");
        }
    }

    #[test]
    fn no_more_is_sent_than_the_server_accepts() {
        let mut subscriptions = Subscriptions::new(200, "/a.B/C", &[7; 995]);
        let mut buffer = BytesMut::from(&settings(1000)[..]);
        subscriptions.receive(&mut buffer).expect("200 are allowed");
        assert_eq!(subscriptions.open.len(), 65);
        let mut more = Vec::new();
        frame(&mut more, WINDOW_UPDATE, 0, 0, &10_000_u32.to_be_bytes());
        subscriptions.receive(&mut BytesMut::from(&more[..])).expect("a wider window");
        assert_eq!(subscriptions.open.len(), 75);
    }

    #[test]
    fn an_end_is_an_error() {
        let received = |bytes: Vec<u8>| Subscriptions::new(2, "/a.B/C", b"").receive(&mut BytesMut::from(&bytes[..]));
        let mut trailers = Vec::new();
        frame(&mut trailers, HEADERS, END_STREAM | END_HEADERS, 1, &[]);
        for (bytes, text) in [(trailers, "closed"), (settings(1), "allows 1 "), (b"HTTP/1.1 400".to_vec(), "a frame")] {
            let error = received(bytes).expect_err(text).to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}
