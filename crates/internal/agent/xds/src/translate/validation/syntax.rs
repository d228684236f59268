//! Envoy's syntax rules for header names and values, regular expressions and format strings.
use std::sync::LazyLock;

use proconsul_entries::compiles_in_envoy;
use proconsul_envoy::{
    matcher::{StringMatcher, string_matcher::MatchPattern},
    route::{HeaderMatcher, header_matcher::HeaderMatchSpecifier},
};
use regex::Regex;

use crate::translate::TranslateError;

const SNI_BYTES_MAX: usize = 255;

/// Envoy's format strings: text, `%%`, and commands such as `%REQ(name):10%`.
///
/// Most releases of Envoy add commands, so the large families are recognized by their first word.
#[expect(clippy::expect_used, reason = "the pattern is constant, and a test uses it")]
static FORMAT: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^(?: [^%] | %% | %(?:
        (?: REQ | RESP | TRAILER | REQ_WITHOUT_QUERY | QUERY_PARAM | ENVIRONMENT | CEL | TYPED_CEL | METADATA | DYNAMIC_METADATA
          | CLUSTER_METADATA | FILTER_STATE | PER_REQUEST_STATE | COMMON_DURATION | COALESCE | SECRET | FILE_CONTENT
        ) \( [^)\x00\r\n]+ \) (?: :[0-9]+ )?
      | (?: DOWNSTREAM | UPSTREAM | REQUEST | REQUESTED | RESPONSE | CONNECTION | BYTES | PACKETS | GRPC | TLS | QUERY | LISTENER
        ) _[A-Z0-9_]+ (?: \( [^)]* \) )? (?: :[0-9]+ )?
      | (?: START_TIME | EMIT_TIME ) (?: _LOCAL )? (?: \( [^)]* \) )?
      | PATH (?: \( [^)]* \) )? (?: :[0-9]+ )?
      | PROTOCOL | DURATION | ROUNDTRIP_DURATION | HOSTNAME | ROUTE_NAME | VIRTUAL_CLUSTER_NAME | FILTER_CHAIN_NAME
      | LOCAL_REPLY_BODY | ACCESS_LOG_TYPE | STREAM_ID | UNIQUE_ID | TRACE_ID | SPAN_ID | CUSTOM_FLAGS
    )% )*$";
    Regex::new(pattern).expect("a valid pattern")
});

/// Returns true if every `%` in a header value or a log format belongs to a command, or is doubled.
pub(crate) fn is_format(text: &str) -> bool {
    !text.contains('%') || FORMAT.is_match(text)
}

/// Returns true if the text may be a part of a header.
pub(crate) fn is_header_text(text: &str) -> bool {
    !text.contains(['\0', '\r', '\n'])
}

pub(crate) fn is_header_name(name: &str) -> bool {
    !name.is_empty() && is_header_text(name)
}

pub(crate) fn is_string_matcher(matcher: &StringMatcher) -> bool {
    match &matcher.match_pattern {
        Some(MatchPattern::SafeRegex(pattern)) => compiles_in_envoy(pattern.regex.as_bytes()),
        _ => true,
    }
}

pub(crate) fn is_header_matcher(header: &HeaderMatcher) -> bool {
    is_header_name(&header.name)
        && match &header.header_match_specifier {
            Some(HeaderMatchSpecifier::StringMatch(matcher)) => is_string_matcher(matcher),
            _ => true,
        }
}

/// Checks the SNI that a cluster sends.
pub(crate) fn check_sni(sni: &str) -> Result<(), TranslateError> {
    if sni.len() > SNI_BYTES_MAX || sni.contains('\0') {
        return Err(TranslateError::Part(format!(
            "an SNI has more than {SNI_BYTES_MAX} bytes, or a zero byte: {sni:?}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percent_sign_needs_a_command() {
        for text in ["", "100%%", "%REQ(a?b):3% %PROTOCOL%", "%START_TIME(%s.%3f)%", "%DOWNSTREAM_PEER_URI_SAN%"] {
            assert!(is_format(text), "{text}");
        }
        for text in ["100%", "a%20b%20c", "%NO_SUCH%", "%REQ%", "%PROTOCOL(a)%"] {
            assert!(!is_format(text), "{text}");
        }
    }
}
