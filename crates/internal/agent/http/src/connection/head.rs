//! Finds the end of an HTTP/1 request's head. Parsing it is left to hyper.

/// What the first bytes of a request amount to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Head {
    Incomplete,
    /// The head is complete, and has this many bytes.
    Complete(usize),
    /// The connection preface of HTTP/2.
    Http2,
    /// The bytes are not HTTP.
    Invalid,
}

/// Scans a head while its bytes arrive, and looks at each byte once.
#[derive(Default)]
pub(super) struct HeadScanner {
    scanned: usize,
    line_start: usize,
    has_request_line: bool,
}

impl HeadScanner {
    /// `input` begins with the bytes of the previous call.
    pub(super) fn scan(&mut self, input: &[u8]) -> Head {
        // A TLS ClientHello may not contain a line end at all.
        if input.first().is_some_and(|byte| !byte.is_ascii_graphic() && !b"\r\n".contains(byte)) {
            return Head::Invalid;
        }
        while let Some(offset) = input.get(self.scanned..).unwrap_or_default().iter().position(|&byte| byte == b'\n') {
            let end = self.scanned + offset;
            let line = input.get(self.line_start..end).unwrap_or_default();
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            (self.scanned, self.line_start) = (end + 1, end + 1);
            match (self.has_request_line, line) {
                (true, b"") => return Head::Complete(end + 1),
                (true, _) | (false, b"") => {}
                (false, b"PRI * HTTP/2.0") => return Head::Http2,
                (false, _) if line.ends_with(b" HTTP/1.1") || line.ends_with(b" HTTP/1.0") => {
                    self.has_request_line = true
                }
                (false, _) => return Head::Invalid,
            }
        }
        self.scanned = input.len();
        Head::Incomplete
    }
}

/// Percent-encodes the characters of a request line that Go accepts in a URL and hyper does not, such as the quotes of
/// `?filter=Node=="a"`. Returns the length of the line and its replacement, or `None` if it needs none.
pub(super) fn escape_request_line(head: &[u8]) -> Option<(usize, Vec<u8>)> {
    let start = head.iter().position(|&byte| byte == b' ')?;
    let end = head.iter().skip(start).position(|&byte| byte == b'\n')? + start;
    let (method, target) = head.get(..end)?.split_at(start);
    Some((end, [method, &escape_target(target)?].concat()))
}

/// Percent-encodes those characters in the target of a request; `None` if it has none.
pub(super) fn escape_target(target: &[u8]) -> Option<Vec<u8>> {
    let needs_escape = |byte: &u8| matches!(byte, b'"' | b'#' | b'<' | b'>' | b'`' | 0x80..);
    if !target.iter().any(needs_escape) {
        return None;
    }
    let mut escaped = Vec::new();
    for byte in target {
        if needs_escape(byte) {
            escaped.extend_from_slice(percent_encoding::percent_encode_byte(*byte).as_bytes());
        } else {
            escaped.push(*byte);
        }
    }
    Some(escaped)
}

/// Checks the scanner on any bytes, for property tests and fuzzing.
///
/// # Panics
/// The result depends on where the reads end, or escaping moves the end of the head.
pub fn check_head(input: &[u8]) {
    let whole = HeadScanner::default().scan(input);
    let mut scanner = HeadScanner::default();
    let mut stepwise = (0..=input.len()).map(|end| scanner.scan(&input[..end]));
    assert_eq!(stepwise.find(|head| *head != Head::Incomplete).unwrap_or(Head::Incomplete), whole);
    if let (Head::Complete(length), Some((replaced, line))) = (whole, escape_request_line(input)) {
        let escaped = [&line, &input[replaced..]].concat();
        assert_eq!(HeadScanner::default().scan(&escaped), Head::Complete(length - replaced + line.len()));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_head_ends_at_its_first_empty_line() {
        for (input, head) in [
            (&b"GET / HTTP/1.1\r\nHost: a\r\n\r\nbody\r\n\r\n"[..], Head::Complete(27)),
            (b"\r\nGET / HTTP/1.0\n\n", Head::Complete(18)),
            (b"GET / HTTP/1.1\r\nHost: a\r\n", Head::Incomplete),
            (b"PRI * HTTP/2.0\r\n\r\nSM", Head::Http2),
            (b"hello\n", Head::Invalid),
            (b"\x16\x03\x01", Head::Invalid),
        ] {
            assert_eq!(HeadScanner::default().scan(input), head, "{}", input.escape_ascii());
        }
    }

    #[test]
    fn only_the_request_line_is_escaped() {
        let (length, line) = escape_request_line(b"GET /a#b?f=\"x\" HTTP/1.1\r\nA: \"b\"\r\n\r\n").unwrap();
        assert_eq!((length, &line[..]), (24, &b"GET /a%23b?f=%22x%22 HTTP/1.1\r"[..]));
        assert_eq!(escape_request_line(b"GET / HTTP/1.1\r\nA: \"b\"\r\n\r\n"), None);
    }

    proptest! {
        #[test]
        fn where_a_read_ends_does_not_matter(input in "(GET /|\"|é| |\r|\n|\r\n| HTTP/1\\.1\r\n|a: b){0,12}") {
            check_head(input.as_bytes());
        }
    }
}
