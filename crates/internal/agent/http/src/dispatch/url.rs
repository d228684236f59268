//! Paths and queries as Go's `net/url` and `net/http` read them.
use std::borrow::Cow;

use http::StatusCode;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use proconsul_msgpack::GoStr;

/// Number of parameters of one query.
const PARAMS_MAX: usize = 1000;

/// Bytes that Go escapes in a name or value of a query.
pub(crate) const QUERY_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Bytes that are escaped in a path.
pub(super) const PATH_ESCAPES: &AsciiSet = &QUERY_ESCAPES.remove(b'/').remove(b':').remove(b'@');

/// Bytes that are escaped in the path of a redirect. Browsers read `/\host` as the address of another host.
const LOCATION_ESCAPES: &AsciiSet = &CONTROLS.add(b'\\').add(b'"').add(b'{').add(b'}').add(b'|').add(b'^');

/// Reason why a query is rejected. It quotes nothing, because the query may have a token.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum QueryError {
    #[error("invalid URL escape")]
    Escape,
    #[error("invalid semicolon separator in query")]
    Semicolon,
    #[error("more than {PARAMS_MAX} query parameters")]
    TooManyParams,
}

impl QueryError {
    pub(super) fn status(&self) -> StatusCode {
        if *self == Self::TooManyParams { StatusCode::BAD_REQUEST } else { StatusCode::INTERNAL_SERVER_ERROR }
    }

    /// The body of the response. Consul sends none for the faults that it knows.
    pub(super) fn text(&self) -> String {
        if *self == Self::TooManyParams { format!("The request has {self}") } else { String::new() }
    }
}

/// Decodes the percent escapes of a path; `None` if one is malformed.
pub(super) fn decode_path(path: &str) -> Option<GoStr> {
    if !path.contains('%') {
        return Some(path.into());
    }
    let is_escape = |after: &str| after.as_bytes().get(..2).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit));
    path.split('%').skip(1).all(is_escape).then(|| percent_decode(path.as_bytes()).collect::<Vec<u8>>().into())
}

/// Decodes each segment of a path for routing. A slash within a segment stays encoded, so that it matches no pattern's slash.
pub(super) fn decode_segments(path: &str) -> Cow<'_, str> {
    if !path.contains('%') {
        return path.into();
    }
    let decode = |segment: &str| percent_decode(segment.as_bytes()).decode_utf8_lossy().replace('/', "%2F");
    path.split('/').map(decode).collect::<Vec<_>>().join("/").into()
}

/// Resolves `.`, `..` and repeated slashes, and keeps a final slash.
pub(super) fn clean_path(path: &str) -> Cow<'_, str> {
    let may_be_unclean = path.as_bytes().windows(2).any(|pair| matches!(pair, b"//" | b"/."));
    if path.starts_with('/') && !may_be_unclean {
        return path.into();
    }
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    let end = if path.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/")).into()
}

/// True if Go's `unicode.IsPrint` holds for every character. Invalid UTF-8 counts as the replacement character, which is printable.
pub(super) fn is_printable(path: &[u8]) -> bool {
    if path.is_ascii() {
        return !path.iter().any(u8::is_ascii_control);
    }
    String::from_utf8_lossy(path).chars().all(proconsul_bexpr::internal::is_printable)
}

/// Returns the names and values of a query in their order.
pub(super) fn parse_query(query: &str) -> Result<Vec<(GoStr, GoStr)>, QueryError> {
    let decode = |text: &str| {
        let decoded = if text.contains('+') { decode_path(&text.replace('+', " ")) } else { decode_path(text) };
        decoded.ok_or(QueryError::Escape)
    };
    let mut params = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        if pair.contains(';') {
            return Err(QueryError::Semicolon);
        }
        if params.len() == PARAMS_MAX {
            return Err(QueryError::TooManyParams);
        }
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        // In `?dc=east?token=…` the token would become part of a name, which servers log and checks store.
        let hidden = (name != "filter" && value.contains('?')).then(|| hide_tokens(value)).flatten();
        params.push((decode(name)?, decode(hidden.as_deref().unwrap_or(value))?));
    }
    Ok(params)
}

/// Hides what follows `token=` in a text, in any letter case and also if the `=` is escaped. `None`: there is no such token.
pub(super) fn hide_tokens(text: &str) -> Option<String> {
    let lowercase = text.to_ascii_lowercase();
    let mut shown = String::new();
    let mut copied = 0;
    for (at, name) in lowercase.match_indices("token") {
        let after_name = at + name.len();
        let equals = ["=", "%3d", "%253d"].into_iter().find(|sign| lowercase[after_name..].starts_with(sign));
        let Some(equals) = equals.filter(|_| at >= copied) else { continue };
        let start = after_name + equals.len();
        shown.push_str(&text[copied..start]);
        shown.push_str("<hidden>");
        copied = text[start..].find(['&', '"', ' ', '\n']).map_or(text.len(), |length| start + length);
    }
    (copied > 0).then(|| shown + &text[copied..])
}

/// The `Location` of a redirect to a clean path.
pub(super) fn location(path: &str, query: Option<&str>) -> String {
    let path = utf8_percent_encode(path, LOCATION_ESCAPES);
    match query.filter(|query| !query.is_empty()) {
        Some(query) => format!("{path}?{}", utf8_percent_encode(query, CONTROLS)),
        None => path.to_string(),
    }
}

pub(super) fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&#34;").replace('\'', "&#39;")
}

/// Checks the functions of this module on any URL, for property tests and fuzzing.
///
/// # Panics
/// A cleaned path is not clean, a redirect leaves the host, or the audit log would show a secret.
pub fn check_url(url: &str) {
    proconsul_backend::audit::check_hiding(url);
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let clean = clean_path(path);
    assert_eq!(clean_path(&clean), clean);
    assert!(!clean.contains("//") && !clean.split('/').any(|segment| [".", ".."].contains(&segment)));
    assert_eq!(decode_segments(&clean).matches('/').count(), clean.matches('/').count());
    let location = location(&clean, Some(query));
    assert!(location.starts_with('/') && !location.starts_with("//") && !location.starts_with("/\\"));
    assert!(decode_path(path).is_none_or(|path| is_printable(&path) || !path.iter().all(u8::is_ascii_graphic)));
    assert!(hide_tokens(url).is_none_or(|shown| shown.contains("<hidden>")));
    assert!(parse_query(query).map_or(0, |params| params.len()) <= PARAMS_MAX);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn printable_characters_are_those_of_go() {
        for text in ["/a b", "/é", "/e\u{301}", "/日本\"\\", "/\u{1f600}"] {
            assert!(is_printable(text.as_bytes()), "{text:?}");
        }
        assert!(is_printable(b"/\xff"));
        for text in ["/\0", "/\n", "/\u{7f}", "/é\t", "/\u{85}", "/\u{a0}", "/\u{200b}", "/\u{2028}", "/\u{e000}"] {
            assert!(!is_printable(text.as_bytes()), "{text:?}");
        }
    }

    #[test]
    fn queries_are_parsed_as_in_go() {
        let pairs =
            [("a", "1 2+"), ("b", ""), ("a", "x=y")].map(|(name, value)| (GoStr::from(name), GoStr::from(value)));
        assert_eq!(parse_query("a=1+2%2B&&b&%61=x=y"), Ok(pairs.to_vec()));
        assert_eq!(parse_query("a=%2"), Err(QueryError::Escape));
        assert_eq!(parse_query("a=1;b=2"), Err(QueryError::Semicolon));
        assert_eq!(parse_query(&"a&".repeat(PARAMS_MAX + 1)), Err(QueryError::TooManyParams));
    }

    proptest! {
        #[test]
        fn any_url_is_cleaned_to_a_path_of_this_host(url in r"(/|/|\.|\.\.|a|é|\\|%|%2F|%2e|\?|&|=|;){0,14}") {
            check_url(&url);
        }
    }
}
