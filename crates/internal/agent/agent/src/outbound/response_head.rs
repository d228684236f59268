//! Reads the head of an HTTP/1 response by Go's rules, and writes it in a form that hyper accepts.
//!
//! Go accepts heads that hyper refuses: any version `HTTP/X.Y`, spaces in a field's name or before the status code, any number of fields,
//! and a `Transfer-Encoding` in HTTP/1.0, which it ignores. The new head has only the status and the fields that a check needs.
use proconsul_types::internal::GoQuoted;

/// Size of a response's status line and header fields, with those of interim responses. It is Go's limit.
pub(super) const HEAD_BYTES_MAX: u32 = 10 << 20;

/// Bytes of a reason phrase that are kept, and of a line that an error quotes.
const TEXT_BYTES_MAX: usize = 128;

/// Reads a head while its bytes arrive.
#[derive(Default)]
pub(super) struct HeadReader {
    read_bytes: usize,
    /// The incomplete line.
    line: Vec<u8>,
    /// `None` before the status line.
    head: Option<Head>,
}

#[derive(Default)]
struct Head {
    code: u16,
    reason: Vec<u8>,
    has_chunks: bool,
    /// The last field, which a folded line may continue.
    field: Vec<u8>,
    location: Option<Vec<u8>>,
    length: Option<u64>,
    is_chunked: bool,
    is_gzip: bool,
}

impl HeadReader {
    /// Takes the next bytes. Once the final head is complete, returns its new form, followed by the rest of `input`.
    pub(super) fn push(&mut self, mut input: &[u8]) -> Result<Option<Vec<u8>>, String> {
        while let Some(piece) = input.split_inclusive(|byte| *byte == b'\n').next() {
            input = &input[piece.len()..];
            self.read_bytes += piece.len();
            if self.read_bytes > HEAD_BYTES_MAX as usize {
                return Err("message head is too large".into());
            }
            self.line.extend_from_slice(piece);
            let Some(line) = self.line.strip_suffix(b"\n") else { break };
            match (&mut self.head, line.strip_suffix(b"\r").unwrap_or(line)) {
                (None, line) => self.head = Some(Head::from_status_line(line)?),
                (Some(head), b"") if matches!(head.code, 100 | 102..200) => self.head = None,
                (Some(head), b"") => return Ok(Some([&head.finish()?, input].concat())),
                (Some(head), line) => head.add_line(line)?,
            }
            self.line.clear();
        }
        Ok(None)
    }
}

impl Head {
    fn from_status_line(line: &[u8]) -> Result<Self, String> {
        let (version, status) = split(line, b' ').ok_or_else(|| fault("malformed HTTP response", line))?;
        let status = status.trim_ascii_start();
        let (digits, reason) = split(status, b' ').unwrap_or((status, b""));
        let code =
            number(digits).and_then(|code| u16::try_from(code).ok()).filter(|code| digits.len() == 3 && *code >= 100);
        let code = code.ok_or_else(|| fault("malformed HTTP status code", digits))?;
        let Some(&[major @ b'0'..=b'9', b'.', minor @ b'0'..=b'9']) = version.strip_prefix(b"HTTP/") else {
            return Err(fault("malformed HTTP version", version));
        };
        let reason = reason.iter().copied().filter(|byte| !byte.is_ascii_control()).take(TEXT_BYTES_MAX).collect();
        Ok(Self { code, reason, has_chunks: (major, minor) >= (b'1', b'1'), ..Self::default() })
    }

    fn add_line(&mut self, line: &[u8]) -> Result<(), String> {
        if !matches!(line, [b' ' | b'\t', ..]) {
            self.end_field()?;
        } else if self.field.is_empty() {
            return Err(fault("malformed MIME header initial line:", line));
        } else {
            self.field.push(b' ');
        }
        self.field.extend_from_slice(line.trim_ascii());
        Ok(())
    }

    fn end_field(&mut self) -> Result<(), String> {
        let field = std::mem::take(&mut self.field);
        if field.is_empty() {
            return Ok(());
        }
        let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b" !#$%&'*+-.^_`|~".contains(byte);
        let is_of_value = |byte: &u8| *byte == b'\t' || !byte.is_ascii_control();
        let (name, value) = split(&field, b':')
            .filter(|(name, value)| !name.is_empty() && name.iter().all(is_of_name) && value.iter().all(is_of_value))
            .ok_or_else(|| fault("malformed MIME header line:", &field))?;
        let value = value.trim_ascii();
        if name.eq_ignore_ascii_case(b"location") && matches!(self.code, 300..400) {
            self.location.get_or_insert_with(|| value.to_vec());
        } else if name.eq_ignore_ascii_case(b"content-encoding") {
            self.is_gzip = value.eq_ignore_ascii_case(b"gzip");
        } else if name.eq_ignore_ascii_case(b"content-length") {
            let length = number(value).ok_or_else(|| fault("bad Content-Length", value))?;
            if self.length.replace(length).is_some_and(|earlier| earlier != length) {
                return Err("http: message cannot contain multiple Content-Length headers".into());
            }
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") && self.has_chunks {
            if self.is_chunked || !value.eq_ignore_ascii_case(b"chunked") {
                return Err(fault("unsupported transfer encoding:", value));
            }
            self.is_chunked = true;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Vec<u8>, String> {
        self.end_field()?;
        let mut head = format!("HTTP/1.1 {} ", self.code).into_bytes();
        head.extend_from_slice(&self.reason);
        if let Some(location) = &self.location {
            head.extend_from_slice(b"\r\nlocation: ");
            head.extend_from_slice(location);
        }
        if self.is_gzip {
            head.extend_from_slice(b"\r\ncontent-encoding: gzip");
        }
        if self.is_chunked {
            head.extend_from_slice(b"\r\ntransfer-encoding: chunked");
        } else if let Some(length) = self.length {
            head.extend_from_slice(format!("\r\ncontent-length: {length}").as_bytes());
        }
        head.extend_from_slice(b"\r\n\r\n");
        Ok(head)
    }
}

fn split(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    bytes.iter().position(|byte| *byte == separator).map(|at| (&bytes[..at], &bytes[at + 1..]))
}

/// Reads a decimal number of up to 63 bits, without a sign.
fn number(digits: &[u8]) -> Option<u64> {
    let text = str::from_utf8(digits).ok().filter(|_| digits.iter().all(u8::is_ascii_digit))?;
    text.parse::<i64>().ok().map(i64::unsigned_abs)
}

fn fault(what: &str, text: &[u8]) -> String {
    format!("{what} {}", GoQuoted(&String::from_utf8_lossy(text.get(..TEXT_BYTES_MAX).unwrap_or(text))))
}

/// Checks the reader of response heads on any bytes, for property tests and fuzzing.
///
/// # Panics
/// The result depends on where the reads end, or the new form of a head is not accepted as it is.
pub fn check_response_head(input: &[u8]) {
    let whole = HeadReader::default().push(input);
    let mut reader = HeadReader::default();
    let stepwise = (0..input.len()).find_map(|at| {
        let pushed = reader.push(&input[at..=at]).transpose()?;
        Some(pushed.map(|head| [&head, &input[at + 1..]].concat()))
    });
    assert_eq!(stepwise.transpose(), whole);
    if let Ok(Some(rewritten)) = &whole {
        assert_eq!(HeadReader::default().push(rewritten), whole);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn where_a_read_ends_does_not_matter(
            input in "(HTTP/1\\.[01] +(100|200|302)( OK)?\r?\n((Location|Content-Length|Transfer-Encoding|a b|): ?(1|chunked|é)\r?\n| x\n){0,4}\r?\n?.{0,3}){1,2}"
        ) {
            super::check_response_head(input.as_bytes());
        }
    }
}
