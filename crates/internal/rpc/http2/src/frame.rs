//! Decodes and encodes HTTP/2 frames, and makes the validity checks that need no connection state.
//!
//! Source: RFC 9113, 4.1, 6 and 7.

/// The connection preface, which every HTTP/2 client sends first.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Length of a frame's header.
pub const HEADER_BYTES: usize = 9;
/// Position of the flags in a frame's header.
pub(crate) const FLAGS_OFFSET: usize = 4;
/// The longest frame payload that this side sends. It is the initial value of `SETTINGS_MAX_FRAME_SIZE`, which every
/// peer accepts.
pub const PAYLOAD_BYTES_MAX: usize = 16 * 1024;
/// Largest stream identifier, window and window increment.
pub const U31_MAX: u32 = (1 << 31) - 1;

/// Frame types.
pub mod kind {
    /// A part of a message's body.
    pub const DATA: u8 = 0;
    /// The beginning of a header block, which may open a stream.
    pub const HEADERS: u8 = 1;
    /// A stream's place in the deprecated tree of priorities.
    pub const PRIORITY: u8 = 2;
    /// Ends one stream at once.
    pub const RST_STREAM: u8 = 3;
    /// The sender's parameters, or the acknowledgement of its peer's.
    pub const SETTINGS: u8 = 4;
    /// Announces a server push, which neither side allows.
    pub const PUSH_PROMISE: u8 = 5;
    /// Eight bytes that the peer repeats.
    pub const PING: u8 = 6;
    /// Refuses further streams, gracefully or with an error.
    pub const GOAWAY: u8 = 7;
    /// Grants flow-control credit to a stream, or on stream 0 to the connection.
    pub const WINDOW_UPDATE: u8 = 8;
    /// The next fragment of a header block.
    pub const CONTINUATION: u8 = 9;
}

/// Frame flags.
pub mod flag {
    /// On `SETTINGS` and `PING`: the frame acknowledges the peer's.
    pub const ACK: u8 = 0x1;
    /// On `DATA` and `HEADERS`: the sender's half of the stream ends.
    pub const END_STREAM: u8 = 0x1;
    /// On `HEADERS` and `CONTINUATION`: the header block is complete.
    pub const END_HEADERS: u8 = 0x4;
    /// On `DATA` and `HEADERS`: the payload's first byte is the length of its padding.
    pub const PADDED: u8 = 0x8;
    /// On `HEADERS`: five bytes of priority precede the fragment.
    pub const HAS_PRIORITY: u8 = 0x20;
}

/// Identifiers of settings.
pub mod setting {
    /// Largest dynamic table of the sender's HPACK decoder, in bytes.
    pub const HEADER_TABLE_SIZE: u16 = 1;
    /// 0 forbids server push.
    pub const ENABLE_PUSH: u16 = 2;
    /// Number of streams that the receiver may have open at once.
    pub const MAX_CONCURRENT_STREAMS: u16 = 3;
    /// The sender's receive window for each stream. A change also applies to open streams.
    pub const INITIAL_WINDOW_SIZE: u16 = 4;
    /// Longest payload that the sender accepts.
    pub const MAX_FRAME_SIZE: u16 = 5;
    /// Largest decoded header list that the sender accepts, with 32 bytes of overhead for each field.
    pub const MAX_HEADER_LIST_SIZE: u16 = 6;
    /// A setting private to proconsul, which other peers ignore.
    ///
    /// With the value [`MARKS_REFUSALS_ON`], the server promises that the metadata `proconsul-not-run` comes only from
    /// the server itself, and never from a handler. The client can then trust that such a call has not run.
    pub const MARKS_REFUSALS: u16 = 0xf0c5;
    /// The value of the private setting [`MARKS_REFUSALS`] by which a server promises that only it, and no handler, marks a call as not
    /// run.
    ///
    /// The value is distinctive, in case another HTTP/2 implementation uses the same setting number for something else.
    pub const MARKS_REFUSALS_ON: u32 = u32::from_be_bytes(*b"mark");
}

/// Error code of a `RST_STREAM` or `GOAWAY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCode {
    /// A graceful end.
    NoError = 0x0,
    /// A violation that has no more specific code.
    Protocol = 0x1,
    /// A fault of the sender itself.
    Internal = 0x2,
    /// A window was exceeded, or has overflowed.
    FlowControl = 0x3,
    /// A frame came after its sender had ended the stream.
    StreamClosed = 0x5,
    /// A frame is too long, or has the wrong length for its type.
    FrameSize = 0x6,
    /// The request was not processed, so a retry is safe.
    RefusedStream = 0x7,
    /// The stream is no longer needed.
    Cancel = 0x8,
    /// A header block cannot be decoded, so the HPACK state is lost.
    Compression = 0x9,
    /// The peer has exceeded a limit, such as the rate of pings.
    EnhanceYourCalm = 0xb,
    /// The TLS parameters are too weak.
    InadequateSecurity = 0xc,
}

/// Connection error: the peer gets a `GOAWAY` with the code, and with the reason as debug data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The code of the `GOAWAY`.
    pub code: ErrorCode,
    /// What the peer has done, for logs on both sides.
    pub reason: &'static str,
}

impl Violation {
    /// The client has sent too many pings. grpc-go's clients match on this reason, and ping less often after it.
    pub const TOO_MANY_PINGS: Self = Self::new(ErrorCode::EnhanceYourCalm, "too_many_pings");
    /// An encoded header block exceeds the limit on its buffer.
    pub const BLOCK_TOO_LARGE: Self = Self::new(ErrorCode::EnhanceYourCalm, "a header block is too large");
    /// A frame that needs an opened stream names an idle one (RFC 9113, 5.1).
    pub const IDLE_STREAM: Self = Self::protocol("a frame names a stream that was never opened");
    /// The peer has sent more data than the connection's window allows.
    pub const WINDOW_EXCEEDED: Self = Self::new(ErrorCode::FlowControl, "data exceeds the connection's window");

    /// Creates a connection error.
    pub const fn new(code: ErrorCode, reason: &'static str) -> Self {
        Self { code, reason }
    }

    /// Creates a connection error with the code `PROTOCOL_ERROR`.
    pub const fn protocol(reason: &'static str) -> Self {
        Self::new(ErrorCode::Protocol, reason)
    }
}

/// A frame from the peer, without its padding.
#[derive(Clone, Copy, Debug)]
pub enum Frame<'a> {
    /// A part of a body.
    Data {
        /// The stream's identifier, never 0.
        stream: u32,
        /// The data.
        bytes: &'a [u8],
        /// The length that counts for flow control, which includes the padding.
        flow_bytes: u32,
        /// The body ends with this frame.
        ends_stream: bool,
    },
    /// The beginning of a header block.
    Headers {
        /// The stream ID and the flags that apply to the whole header block.
        start: BlockStart,
        /// The block's first bytes, in HPACK.
        fragment: &'a [u8],
        /// No `CONTINUATION` follows.
        ends_block: bool,
    },
    /// More of a header block. See [`Frame::continuing`].
    Continuation {
        /// The stream's identifier, never 0.
        stream: u32,
        /// The block's next bytes.
        fragment: &'a [u8],
        /// This fragment is the last.
        ends_block: bool,
    },
    /// Priorities are ignored, but an invalid frame is a stream error.
    Priority {
        /// The stream's identifier, never 0.
        stream: u32,
        /// The stream error, if the frame has the wrong length or the stream depends on itself.
        error: Option<ErrorCode>,
    },
    /// `RST_STREAM`.
    Reset {
        /// The stream's identifier, never 0.
        stream: u32,
        /// The error code: an [`ErrorCode`], or a number for which that enum has no variant.
        code: u32,
    },
    /// The peer's settings, each an identifier of two bytes and a value of four.
    Settings(&'a [[u8; 6]]),
    /// A ping, whose payload the acknowledgement has to repeat.
    Ping([u8; 8]),
    /// The acknowledgement of the ping with this payload.
    PingAck([u8; 8]),
    /// The peer accepts no further streams.
    GoAway {
        /// The highest stream that the peer may have processed.
        last_stream: u32,
        /// The error code: an [`ErrorCode`], or a number for which that enum has no variant.
        code: u32,
        /// The frame's debug data, which may be any bytes.
        debug: &'a [u8],
    },
    /// More credit for sending.
    WindowUpdate {
        /// The stream's identifier, or 0 for the connection.
        stream: u32,
        /// The bytes that are added to the window.
        increment: u32,
    },
    /// The peer has applied this side's settings.
    SettingsAck,
    /// A frame of an unknown type, which has to be ignored.
    Unknown,
}

impl<'a> Frame<'a> {
    /// Returns the next fragment of an unfinished header block, and whether it is the last.
    pub fn continuing(self, block: BlockStart) -> Result<(&'a [u8], bool), Violation> {
        match self {
            Self::Continuation { stream, fragment, ends_block } if stream == block.stream => Ok((fragment, ends_block)),
            _ => Err(Violation::protocol("another frame interrupts a header block")),
        }
    }
}

/// Splits the peer's bytes into frames. Only a frame that spans two reads is copied.
#[derive(Debug, Default)]
pub struct Reader {
    /// Beginning of a frame whose rest is still to come.
    partial: Vec<u8>,
}

impl Reader {
    /// Consumes bytes from the front of `bytes`, up to the end of one frame, and calls `handle` if that frame is then
    /// complete.
    pub fn next(
        &mut self,
        bytes: &mut &[u8],
        payload_bytes_max: usize,
        handle: impl FnOnce(Frame<'_>) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        if self.partial.is_empty()
            && let Some((frame, rest)) = decode(bytes, payload_bytes_max)?
        {
            *bytes = rest;
            return handle(frame);
        }
        let (part, rest) = bytes.split_at((length(&self.partial) - self.partial.len()).min(bytes.len()));
        self.partial.extend_from_slice(part);
        *bytes = rest;
        if let Some((frame, _)) = decode(&self.partial, payload_bytes_max)? {
            handle(frame)?;
            self.partial = Vec::new();
        }
        Ok(())
    }
}

/// Facts of the `HEADERS` frame that begins a header block.
#[derive(Clone, Copy, Debug)]
pub struct BlockStart {
    /// The stream's identifier, never 0.
    pub stream: u32,
    /// No body follows the block.
    pub ends_stream: bool,
    /// The frame's priority names its own stream, which is a stream error.
    pub depends_on_itself: bool,
}

/// Returns the length of the frame that `bytes` begin with, header included, or the header's length while the header is incomplete.
pub fn length(bytes: &[u8]) -> usize {
    let payload = |&[a, b, c, ..]: &[u8; HEADER_BYTES]| u32::from_be_bytes([0, a, b, c]) as usize;
    HEADER_BYTES + bytes.first_chunk().map_or(0, payload)
}

/// Decodes the first frame, and returns it with the bytes after it. `None`: the frame is incomplete.
fn decode(bytes: &[u8], payload_bytes_max: usize) -> Result<Option<(Frame<'_>, &[u8])>, Violation> {
    let Some((&[_, _, _, kind, flags, stream @ ..], rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };
    let payload_bytes = length(bytes) - HEADER_BYTES;
    if payload_bytes > payload_bytes_max {
        return Err(Violation::new(ErrorCode::FrameSize, "a frame exceeds SETTINGS_MAX_FRAME_SIZE"));
    }
    let Some((payload, rest)) = rest.split_at_checked(payload_bytes) else { return Ok(None) };
    Ok(Some((decode_payload(kind, flags, u31(stream), payload)?, rest)))
}

const WRONG_SIZE: Violation = Violation::new(ErrorCode::FrameSize, "a frame has the wrong length for its type");

fn decode_payload(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Result<Frame<'_>, Violation> {
    use kind::*;
    let has = |flag: u8| flags & flag != 0;
    Ok(match kind {
        DATA | HEADERS | PRIORITY | RST_STREAM | CONTINUATION if stream == 0 => {
            return Err(Violation::protocol("a frame that needs a stream has none"));
        }
        SETTINGS | PING | GOAWAY if stream != 0 => {
            return Err(Violation::protocol("a frame of the connection names a stream"));
        }
        DATA => {
            let (_, bytes) = unpad(payload, has(flag::PADDED), 0)?;
            Frame::Data { stream, bytes, flow_bytes: payload.len() as u32, ends_stream: has(flag::END_STREAM) }
        }
        HEADERS => {
            let (priority, fragment) = unpad(payload, has(flag::PADDED), if has(flag::HAS_PRIORITY) { 5 } else { 0 })?;
            let depends_on_itself = priority.first_chunk().is_some_and(|parent| u31(*parent) == stream);
            let start = BlockStart { stream, ends_stream: has(flag::END_STREAM), depends_on_itself };
            Frame::Headers { start, fragment, ends_block: has(flag::END_HEADERS) }
        }
        CONTINUATION => Frame::Continuation { stream, fragment: payload, ends_block: has(flag::END_HEADERS) },
        PRIORITY => {
            let error = match exactly::<5>(payload) {
                Ok([parent @ .., _weight]) => (u31(parent) == stream).then_some(ErrorCode::Protocol),
                Err(_) => Some(ErrorCode::FrameSize),
            };
            Frame::Priority { stream, error }
        }
        RST_STREAM => Frame::Reset { stream, code: u32::from_be_bytes(exactly(payload)?) },
        SETTINGS if has(flag::ACK) => exactly::<0>(payload).map(|_| Frame::SettingsAck)?,
        SETTINGS => match payload.as_chunks() {
            (settings, []) => Frame::Settings(settings),
            _ => return Err(WRONG_SIZE),
        },
        PUSH_PROMISE => return Err(Violation::protocol("PUSH_PROMISE is not allowed")),
        PING if has(flag::ACK) => Frame::PingAck(exactly(payload)?),
        PING => Frame::Ping(exactly(payload)?),
        GOAWAY => {
            let (&[a, b, c, d, code @ ..], debug) = payload.split_first_chunk::<8>().ok_or(WRONG_SIZE)?;
            Frame::GoAway { last_stream: u31([a, b, c, d]), code: u32::from_be_bytes(code), debug }
        }
        WINDOW_UPDATE => Frame::WindowUpdate { stream, increment: u31(exactly(payload)?) },
        _ => Frame::Unknown,
    })
}

/// Removes the padding, and splits the rest after `fixed_bytes`.
fn unpad(payload: &[u8], is_padded: bool, fixed_bytes: usize) -> Result<(&[u8], &[u8]), Violation> {
    let (&padding, payload) = if is_padded { payload.split_first().ok_or(WRONG_SIZE)? } else { (&0, payload) };
    let (fixed, rest) = payload.split_at_checked(fixed_bytes).ok_or(WRONG_SIZE)?;
    let length = rest.len().checked_sub(padding.into()).ok_or(Violation::protocol("padding exceeds its frame"))?;
    Ok((fixed, &rest[..length]))
}

fn exactly<const N: usize>(payload: &[u8]) -> Result<[u8; N], Violation> {
    payload.try_into().map_err(|_| WRONG_SIZE)
}

/// Decodes a number without its reserved bit.
fn u31(bytes: [u8; 4]) -> u32 {
    u32::from_be_bytes(bytes) & U31_MAX
}

/// Encodes the header of a frame.
#[inline]
pub fn header(kind: u8, flags: u8, stream: u32, payload_bytes: usize) -> [u8; HEADER_BYTES] {
    let ([_, a, b, c], [s0, s1, s2, s3]) = ((payload_bytes as u32).to_be_bytes(), stream.to_be_bytes());
    [a, b, c, kind, flags, s0, s1, s2, s3]
}

/// Appends a frame.
#[inline]
pub fn put(output: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    output.reserve(HEADER_BYTES + payload.len());
    output.extend_from_slice(&header(kind, flags, stream, payload.len()));
    output.extend_from_slice(payload);
}

/// Appends a `SETTINGS` frame.
pub fn put_settings(output: &mut Vec<u8>, settings: &[(u16, u32)]) {
    output.extend_from_slice(&header(kind::SETTINGS, 0, 0, 6 * settings.len()));
    for (id, value) in settings {
        output.extend_from_slice(&id.to_be_bytes());
        output.extend_from_slice(&value.to_be_bytes());
    }
}

/// Appends a `GOAWAY` frame.
pub fn put_go_away(output: &mut Vec<u8>, last_stream: u32, code: ErrorCode, debug: &str) {
    let payload = [&last_stream.to_be_bytes(), &(code as u32).to_be_bytes(), debug.as_bytes()].concat();
    put(output, kind::GOAWAY, 0, 0, &payload);
}

/// Appends the header block that `encode` writes, as a `HEADERS` frame and as many `CONTINUATION` frames as it needs.
pub fn put_block(output: &mut Vec<u8>, stream: u32, ends_stream: bool, encode: impl FnOnce(&mut Vec<u8>)) {
    let start = output.len();
    // The block's length is not known yet. Encode it in place after a placeholder, and fill in the header afterwards.
    output.extend_from_slice(&[0; HEADER_BYTES]);
    encode(output);
    let first_bytes = (output.len() - start - HEADER_BYTES).min(PAYLOAD_BYTES_MAX);
    let rest = output.split_off(start + HEADER_BYTES + first_bytes);
    let flags = if ends_stream { flag::END_STREAM } else { 0 } | if rest.is_empty() { flag::END_HEADERS } else { 0 };
    output[start..start + HEADER_BYTES].copy_from_slice(&header(kind::HEADERS, flags, stream, first_bytes));
    let mut fragments = rest.chunks(PAYLOAD_BYTES_MAX).peekable();
    while let Some(fragment) = fragments.next() {
        let flags = if fragments.peek().is_none() { flag::END_HEADERS } else { 0 };
        put(output, kind::CONTINUATION, flags, stream, fragment);
    }
}
