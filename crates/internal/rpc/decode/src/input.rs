//! Reads recordings: detects a file's format, extracts the bytes of its connections, and decodes them.
//!
//! The readers of binary formats and cassettes emit items as they read, and buffer as little as possible. A text dump
//! is read whole.

mod capture; // pcap and pcapng
mod cassette; // a line of JSON per chunk
mod findings; // summary of the events, and the reason for an empty result
mod packet; // parses packets to TCP segments
mod split; // separates the directions of a stream that holds both
mod tcp; // reassembles streams from segments
mod text; // bytes as text, in the formats of many programs

use std::io::{self, Cursor, Read};

use flate2::read::MultiGzDecoder;

pub use capture::{BLOCK_BYTES_MAX, INTERFACES_MAX};
pub use cassette::LINE_BYTES_MAX;
pub use tcp::{EARLY_BYTES_MAX, EARLY_SEGMENTS_MAX};
pub use text::TEXT_BYTES_MAX;

use self::{
    findings::{EmptyReason, Findings},
    split::DirectionSplitter,
};
use crate::{ConnId, Decoder, Direction, Event};

/// Options for reading a recording.
#[derive(Clone, Debug)]
pub struct Options {
    /// The server's ports, for captures.
    pub ports: Vec<u16>,
    /// The direction of the bytes, for a recording that does not state it. With `None`, it is guessed.
    pub direction: Option<Direction>,
}

impl Default for Options {
    fn default() -> Self {
        Self { ports: vec![8300], direction: None }
    }
}

/// One result of reading a recording of network traffic: a decoded event, or a note for the user.
#[derive(Clone, Debug)]
pub enum Item {
    /// An event on a connection.
    Event(Event),
    /// A note about the recording itself, for example on skipped parts, with the reason.
    Note(String),
}

/// Reason why a recording cannot be read, or not to its end.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// Reading the source failed.
    #[error("the recording cannot be read")]
    Io(#[from] io::Error),
    /// The recording is malformed, has an unsupported format, or contains no traffic of a server port.
    #[error("{0}")]
    Form(String),
}

/// Format of a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    /// A text file that shows the recorded bytes, such as a hex dump or tshark's JSON.
    Hex,
    /// A cassette, in which this project's tests record connections: one line of JSON for each chunk of bytes.
    Cassette,
    /// pcap or pcapng.
    Capture,
    /// The bytes themselves, of one connection.
    Raw,
}

/// The number of bytes at the start of a file that [`Form::of`] examines to detect its format.
const SNIFF_BYTES: usize = 4096;

/// Bytes read at once.
const READ_BYTES: usize = 64 * 1024;

/// Largest size of an unpacked recording, against gzip bombs.
pub const UNPACKED_BYTES_MAX: u64 = 64 * 1024 * 1024 * 1024;

const GZIP: &[u8] = &[0x1f, 0x8b];

/// Reason given when a recording has nothing but TLS.
const TLS: &str = "the recorded traffic is TLS, which is not decrypted: record where the port is plain, or let another tool decrypt \
                   it and decode the plain bytes";

/// The magic numbers of unsupported file formats, each with an error text that names the format and a command that
/// handles it.
const OTHERS: [(&[u8], &str); 10] = [
    (b"meta.json\0", "it is a snapshot: `proconsul snapshot inspect` shows what is in it"),
    (b"\x28\xb5\x2f\xfd", "it is compressed: `zstd -d` unpacks it"),
    (b"\x04\x22\x4d\x18", "it is compressed: `lz4 -d` unpacks it"),
    (b"\xfd7zXZ", "it is compressed: `xz -d` unpacks it"),
    (b"BZh", "it is compressed: `bzip2 -d` unpacks it"),
    (b"PK\x03\x04", "it is a zip archive: `unzip` unpacks it"),
    (b"snoop\0", "it is a capture of snoop: `editcap -F pcapng FILE NEW` makes one that can be read"),
    (b"GMBU", "it is a capture of Network Monitor: `editcap -F pcapng FILE NEW` makes one that can be read"),
    (b"\xa1\xb2\xcd\x34", "it is a pcap of an old kind: `editcap -F pcapng FILE NEW` makes one that can be read"),
    (b"\x34\xcd\xb2\xa1", "it is a pcap of an old kind: `editcap -F pcapng FILE NEW` makes one that can be read"),
];

impl Form {
    /// Detects the format by the first bytes.
    pub fn of(first: &[u8]) -> Self {
        const CAPTURES: [[u8; 4]; 5] = [
            [0xa1, 0xb2, 0xc3, 0xd4],
            [0xd4, 0xc3, 0xb2, 0xa1],
            [0xa1, 0xb2, 0x3c, 0x4d],
            [0x4d, 0x3c, 0xb2, 0xa1],
            [0x0a, 0x0d, 0x0d, 0x0a],
        ];
        if CAPTURES.iter().any(|magic| first.starts_with(magic)) {
            return Self::Capture;
        }
        let (text, ..) = encoding_rs::UTF_8.decode(first);
        match text.bytes().find(|byte| !byte.is_ascii_whitespace()) {
            Some(b'{') if !text::is_of_tshark(text.as_bytes()) => Self::Cassette,
            _ if text::is_text(&text) => Self::Hex,
            _ => Self::Raw,
        }
    }
}

/// Reads a recording of any format, compressed with gzip or not, to its end, and passes its events to `each`.
///
/// # Errors
/// The recording cannot be read to its end, or has no traffic of a server port; the text gives the reason. Items emitted before
/// remain valid.
pub fn read(source: impl Read + Send, options: &Options, each: &mut dyn FnMut(Item)) -> Result<(), InputError> {
    let mut found = Findings::default();
    let why = open(Box::new(source), true, options, &mut |item| {
        found.note(&item);
        each(item);
    })?;
    found.or(why).map_err(InputError::Form)
}

/// Reads a recording, and returns the explanation to give if it has produced no frame, call or message. If `packed` is set, gzip is
/// unpacked.
fn open(
    mut source: Box<dyn Read + Send + '_>,
    packed: bool,
    options: &Options,
    each: &mut dyn FnMut(Item),
) -> Result<EmptyReason, InputError> {
    let mut first = Vec::with_capacity(SNIFF_BYTES);
    source.by_ref().take(SNIFF_BYTES as u64).read_to_end(&mut first)?;
    if first.is_empty() {
        return Ok(EmptyReason::Certain("it is empty".to_owned()));
    }
    if let Some((_, what)) = OTHERS.iter().find(|(magic, _)| first.starts_with(magic)) {
        return Err(InputError::Form((*what).to_owned()));
    }
    let (form, unpacks) = (Form::of(&first), first.starts_with(GZIP) && packed);
    if let Some(obstacle) = text::obstacle(&first).filter(|_| form == Form::Raw) {
        return Err(InputError::Form(obstacle.to_owned()));
    }
    let whole = Cursor::new(first).chain(source);
    match form {
        _ if unpacks => open(Box::new(MultiGzDecoder::new(whole).take(UNPACKED_BYTES_MAX)), false, options, each),
        Form::Hex => text::read(whole, options, each),
        Form::Cassette => cassette::read(whole, each),
        Form::Capture => capture::read(whole, options, each),
        Form::Raw => raw(whole, options, each),
    }
}

/// Reads raw bytes of one connection, from one side or from both.
fn raw(mut source: impl Read, options: &Options, each: &mut dyn FnMut(Item)) -> Result<EmptyReason, InputError> {
    let (mut decoder, mut piece) = (Decoder::default(), vec![0; READ_BYTES]);
    let mut splitter = DirectionSplitter::new(options.direction);
    let (conn, at) = (ConnId(1), Default::default());
    decoder.open_excerpt(conn, at);
    loop {
        let length = source.read(&mut piece)?;
        splitter.push(&piece[..length], &mut |direction, bytes| decoder.bytes(conn, at, direction, bytes));
        drain(&mut decoder, each);
        if length == 0 {
            break;
        }
    }
    splitter.finish(&mut |direction, bytes| decoder.bytes(conn, at, direction, bytes));
    decoder.finish();
    drain(&mut decoder, each);
    Ok(EmptyReason::Fallback(
        "its bytes are no message of a server port, and no capture of a form that is known".to_owned(),
    ))
}

fn drain(decoder: &mut Decoder, each: &mut dyn FnMut(Item)) {
    while let Some(event) = decoder.next_event() {
        each(Item::Event(event));
    }
}
