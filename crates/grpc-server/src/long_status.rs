//! Truncates an overlong status message, such as an error that quotes a large request.
//!
//! A status travels in headers, which are exempt from flow control and cannot be interleaved with other frames. A
//! status of 50 MiB would therefore stall the connection's other calls.
use http::{HeaderMap, HeaderValue};
use proconsul_http2::fields;
use tonic::Status;

/// The maximum length of a `grpc-message` that is sent without truncation, in bytes after percent-encoding.
const STATUS_TEXT_BYTES_MAX: usize = 64 * 1024;

/// Truncates an overlong `grpc-message`, and then also removes the status details, because they repeat the message.
pub(crate) fn shorten(headers: &mut HeaderMap) {
    let text = fields::find(headers, "grpc-message").map(HeaderValue::as_bytes).unwrap_or_default();
    if text.len() <= STATUS_TEXT_BYTES_MAX {
        return;
    }
    let end = (2..=STATUS_TEXT_BYTES_MAX).rev().find(|at| begins_character(text, *at)).unwrap_or(0);
    if let Ok(short) = HeaderValue::from_bytes(&[&text[..end], b"..."].concat()) {
        headers.insert(Status::GRPC_MESSAGE, short);
        headers.remove(Status::GRPC_STATUS_DETAILS);
    }
}

/// Returns true unless `at`, which is at least 2, lies within an escape such as `%C3`, or at the escape of a UTF-8 continuation byte.
fn begins_character(text: &[u8], at: usize) -> bool {
    let (before, after) = text.split_at(at);
    !matches!(before, [.., b'%'] | [.., b'%', _]) && !matches!(after, [b'%', b'8' | b'9' | b'A' | b'B', ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(text: &str) -> Status {
        let mut headers = HeaderMap::new();
        Status::not_found(text).add_header(&mut headers).expect("a valid status");
        shorten(&mut headers);
        Status::from_header_map(&headers).expect("a status")
    }

    #[test]
    fn a_long_text_is_cut_between_characters_and_keeps_its_code() {
        let longest = "a".repeat(STATUS_TEXT_BYTES_MAX);
        assert_eq!(sent(&longest).message(), longest);
        for offset in 0..12 {
            let text = "a".repeat(offset) + &"\u{1f600}".repeat(STATUS_TEXT_BYTES_MAX);
            let status = sent(&text);
            let beginning = status.message().strip_suffix("...").expect("the cut is marked");
            assert!(text.starts_with(beginning) && (1000..STATUS_TEXT_BYTES_MAX).contains(&beginning.len()));
            assert_eq!(status.code(), tonic::Code::NotFound);
        }
    }
}
