//! Tracks the boundaries of HTTP/1 messages and HTTP/2 frames on a client connection, to find the points at which the connection can be
//! retired safely. It does no I/O, and only observes the bytes.
//!
//! If the parser meets bytes that it does not understand, it stops for good, and the connection never counts as idle again.

/// The maximum size of an HTTP/1 message head, or of a chunk-size or trailer line, that the parser buffers. At a longer one, it stops
/// tracking the connection.
const HEAD_BYTES_MAX: usize = 64 << 10;

const HTTP2_PREFACE: &str = "PRI * HTTP/2.0";
const FRAME_HEAD_BYTES: usize = 9;

/// The HTTP protocol state of a connection, derived from the bytes that the client has written and read.
#[derive(Debug, Default)]
pub(super) struct Framing {
    requests: Messages,
    responses: Messages,
    /// The last request is a `HEAD`, whose response has no body.
    is_head: bool,
    /// A request has begun, and its response is not complete.
    is_waiting: bool,
    is_used: bool,
    /// The parser of the server's HTTP/2 frames. It is `None` until the client has sent the HTTP/2 connection preface.
    frames: Option<Frames>,
}

/// The states in which an HTTP connection can be retired from its pool without failing a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// The client has not written anything yet.
    Unused,
    /// The connection uses HTTP/1 and has no request in flight, so it can be closed.
    Idle,
    /// The connection uses HTTP/2 and is between two frames from the server, so a GOAWAY frame can be inserted.
    BetweenFrames,
}

impl Framing {
    pub(super) fn exit(&self) -> Option<Exit> {
        match &self.frames {
            Some(frames) => frames.may_go_away().then_some(Exit::BetweenFrames),
            None if self.is_waiting || !self.requests.is_between() || !self.responses.is_between() => None,
            None => Some(if self.is_used { Exit::Idle } else { Exit::Unused }),
        }
    }

    /// Notes that the client has something to write, even if the socket takes none of it yet.
    pub(super) fn begin_write(&mut self) {
        self.is_waiting |= self.requests.is_between();
        self.is_used = true;
    }

    pub(super) fn written(&mut self, bytes: &[u8]) {
        self.requests.follow(bytes, |head| {
            if head.starts_with(HTTP2_PREFACE) {
                self.frames = Some(Frames::default());
            }
            self.is_head = head.starts_with("HEAD ");
            let is_followed = head.lines().next().is_some_and(|line| line.ends_with(" HTTP/1.1"));
            if is_followed && !head.starts_with("CONNECT ") { body_of(head, Part::Head) } else { Part::Unknown }
        });
    }

    pub(super) fn read(&mut self, bytes: &[u8]) {
        if let Some(frames) = &mut self.frames {
            return frames.follow(bytes);
        }
        self.responses.follow(bytes, |head| {
            let status = head.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5)?.parse::<u16>().ok());
            self.is_waiting = status.is_none_or(|status| status < 200);
            match status {
                None | Some(101) => Part::Unknown,
                Some(..200 | 204 | 304) => Part::Head,
                Some(_) if self.is_head => Part::Head,
                // Without a length, a response ends with its connection.
                Some(_) => body_of(head, Part::Unknown),
            }
        });
    }
}

/// An incremental parser that finds the boundaries of the HTTP/1 messages in one direction of a connection (RFC 9112).
#[derive(Debug, Default)]
struct Messages {
    part: Part,
    /// The bytes received so far of an incomplete message head, chunk-size line or trailer line.
    text: Vec<u8>,
}

/// The part of a message that the next byte belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Part {
    #[default]
    Head,
    /// This many bytes of a body remain.
    Body(u64),
    ChunkSize,
    /// This many bytes of a chunk remain, with its line break.
    Chunk(u64),
    Trailers,
    Unknown,
}

impl Messages {
    fn is_between(&self) -> bool {
        self.part == Part::Head && self.text.is_empty()
    }

    /// Advances the parser over `bytes`. It calls `after_head` with each complete message head, and that callback returns which part of the
    /// message comes next.
    fn follow(&mut self, mut bytes: &[u8], mut after_head: impl FnMut(&str) -> Part) {
        while !bytes.is_empty() {
            self.part = match self.part {
                Part::Unknown => return,
                Part::Body(left) => skip(&mut bytes, left).map_or(Part::Head, Part::Body),
                Part::Chunk(left) => skip(&mut bytes, left).map_or(Part::ChunkSize, Part::Chunk),
                Part::Head | Part::ChunkSize | Part::Trailers => {
                    let line = bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or(bytes);
                    bytes = &bytes[line.len()..];
                    self.after_line(line, &mut after_head)
                }
            };
        }
    }

    fn after_line(&mut self, line: &[u8], after_head: impl FnOnce(&str) -> Part) -> Part {
        if self.text.len() + line.len() > HEAD_BYTES_MAX {
            self.text = Vec::new();
            return Part::Unknown;
        }
        self.text.extend_from_slice(line);
        let is_complete = match self.part {
            Part::Head => self.text.ends_with(b"\n\r\n") || self.text.ends_with(b"\n\n"),
            _ => line.ends_with(b"\n"),
        };
        if !is_complete {
            return self.part;
        }
        let text = String::from_utf8_lossy(&self.text);
        let next = match self.part {
            Part::Head => after_head(&text),
            Part::ChunkSize => match u64::from_str_radix(text.split(';').next().unwrap_or_default().trim(), 16) {
                Ok(0) => Part::Trailers,
                Ok(size) => Part::Chunk(size.saturating_add(2)),
                Err(_) => Part::Unknown,
            },
            _ if text.trim().is_empty() => Part::Head,
            _ => Part::Trailers,
        };
        self.text.clear();
        next
    }
}

/// Returns the parser state for the start of the body, according to the `Transfer-Encoding` and `Content-Length` headers in `head`. Returns
/// `otherwise` if both are missing.
fn body_of(head: &str, otherwise: Part) -> Part {
    let field = |name: &str| {
        let fields = head.lines().filter_map(|line| line.split_once(':'));
        fields.filter(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim()).next_back()
    };
    match (field("transfer-encoding"), field("content-length").map(str::parse)) {
        (Some(codings), _) if codings.to_ascii_lowercase().ends_with("chunked") => Part::ChunkSize,
        (Some(_), _) | (_, Some(Err(_))) => Part::Unknown,
        (None, Some(Ok(0))) => Part::Head,
        (None, Some(Ok(length))) => Part::Body(length),
        (None, None) => otherwise,
    }
}

/// Removes up to `count` bytes from the front of `bytes`. Returns how many more remain to be skipped, or `None` if all `count` were
/// skipped.
fn skip(bytes: &mut &[u8], count: u64) -> Option<u64> {
    let taken = usize::try_from(count).unwrap_or(usize::MAX).min(bytes.len());
    *bytes = &bytes[taken..];
    Some(count - taken as u64).filter(|left| *left > 0)
}

/// An incremental parser that finds the boundaries of the frames that an HTTP/2 server sends (RFC 9113).
#[derive(Debug, Default)]
struct Frames {
    head: Vec<u8>,
    payload_left: u64,
    /// True if a frame of any type may follow the latest frame. It is false before the server's first frame, and inside a header block that
    /// needs a CONTINUATION frame.
    is_complete: bool,
    has_gone_away: bool,
}

impl Frames {
    /// Returns true if a GOAWAY frame can be inserted at this point. That is not allowed once the server has sent its own GOAWAY, because a
    /// second GOAWAY must not raise the last stream ID.
    fn may_go_away(&self) -> bool {
        self.is_complete && self.head.is_empty() && self.payload_left == 0 && !self.has_gone_away
    }

    fn follow(&mut self, mut bytes: &[u8]) {
        const HEADERS: u8 = 1;
        const PUSH_PROMISE: u8 = 5;
        const GOAWAY: u8 = 7;
        const CONTINUATION: u8 = 9;
        const END_HEADERS: u8 = 4;
        loop {
            self.payload_left = skip(&mut bytes, self.payload_left).unwrap_or(0);
            let (taken, rest) = bytes.split_at(bytes.len().min(FRAME_HEAD_BYTES - self.head.len()));
            self.head.extend_from_slice(taken);
            bytes = rest;
            let [high, middle, low, kind, flags, _, _, _, _] = self.head[..] else { return };
            self.payload_left = u32::from_be_bytes([0, high, middle, low]).into();
            self.is_complete = !matches!(kind, HEADERS | PUSH_PROMISE | CONTINUATION) || flags & END_HEADERS != 0;
            self.has_gone_away |= kind == GOAWAY;
            self.head.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GET: &str = "GET / HTTP/1.1\r\nhost: a\r\n\r\n";

    /// Feeds a request and its response to the parser, in pieces of every size. Checks that `exit` returns `None` during the exchange, and
    /// `expected` after its last byte.
    fn check(request: &str, response: &str, expected: Option<Exit>) {
        for size in 1..=request.len().max(response.len()) {
            let mut framing = Framing::default();
            assert_eq!(framing.exit(), Some(Exit::Unused));
            for _ in 0..if expected.is_some() { 2 } else { 1 } {
                for piece in request.as_bytes().chunks(size) {
                    framing.begin_write();
                    assert_eq!(framing.exit(), None);
                    framing.written(piece);
                }
                for piece in response.as_bytes().chunks(size) {
                    assert_eq!(framing.exit(), None, "{response:?} by {size}");
                    framing.read(piece);
                }
                assert_eq!(framing.exit(), expected, "{request:?} {response:?} by {size}");
            }
        }
    }

    #[test]
    fn http1_is_idle_exactly_after_a_complete_exchange() {
        let idle = Some(Exit::Idle);
        let chunks = "Transfer-Encoding: gzip, Chunked\r\n\r\nA;x=1\r\n0\r\n\r\n56789\r\n0\r\nsum: 1\r\n\r\n";
        check(GET, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n\r\n\r\n", idle);
        check(GET, "HTTP/1.1 404 \ncontent-length: 0\n\n", idle);
        check(GET, "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 304 Same\r\ncontent-length: 9\r\n\r\n", idle);
        check("HEAD / HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n", idle);
        check(&format!("PUT / HTTP/1.1\r\n{chunks}"), &format!("HTTP/1.1 200 OK\r\n{chunks}"), idle);

        check("PUT / HTTP/1.1\r\ncontent-length: 9\r\n\r\nhalf", "HTTP/1.1 204 Early\r\n\r\n", None);
        check(GET, "HTTP/1.1 200 OK\r\n\r\n", None);
        check(GET, "HTTP/1.1 101 Switching\r\n\r\n", None);
        check(GET, "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nno size\r\n\r\n", None);
        check("CONNECT a:1 HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n", None);
        check("PING\r\n\r\n", "+PONG\r\n\r\n", None);
    }

    #[test]
    fn a_head_without_an_end_is_not_kept() {
        let mut framing = Framing::default();
        (0..100).for_each(|_| framing.read(&[b'a'; 1000]));
        assert_eq!((framing.exit(), framing.responses.text.len()), (None, 0));
    }

    #[test]
    fn a_goaway_fits_between_frames_but_not_into_headers_or_after_another() {
        let mut framing = Framing::default();
        framing.begin_write();
        framing.written(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        assert_eq!(framing.exit(), None);
        // SETTINGS, HEADERS without END_HEADERS, CONTINUATION, DATA, GOAWAY and PING.
        for (kind, flags, length, fits) in
            [(4, 0, 0, true), (1, 0, 3, false), (9, 4, 1, true), (0, 0, 20, true), (7, 0, 8, false), (6, 0, 8, false)]
        {
            let mut frame = vec![0, 0, length, kind, flags, 0, 0, 0, 1];
            frame.resize(FRAME_HEAD_BYTES + usize::from(length), 7);
            for (at, byte) in frame.iter().enumerate() {
                framing.read(&[*byte]);
                assert_eq!(framing.exit().is_some(), fits && at == frame.len() - 1, "frame {kind}, byte {at}");
            }
        }
    }
}
