//! Builds and recognizes the error for a call whose ACL token has exceeded its own rate limit.
use crate::{Rejected, WireText};

/// Appended to Consul's rate limit error if the exceeded limit is the token's, and not the server's.
pub const SUFFIX: &str = " (limits.token_limits)";

/// Builds the error for a call that exceeds its ACL token's rate limit: Consul's rate limit error `rejected`, followed by `
/// (limits.token_limits)`.
///
/// Go peers match on a substring, so they still recognize Consul's error.
pub fn error(rejected: Rejected) -> WireText {
    WireText::other(format!("{rejected}{SUFFIX}"))
}

/// Returns true if `text` is the error for an exceeded per-token rate limit, with or without the prefixes that forwarding servers add.
///
/// The whole text must match, because other errors quote names that a user chose.
pub fn is_error(text: &[u8]) -> bool {
    let Some(mut text) = text.strip_suffix(SUFFIX.as_bytes()) else { return false };
    while let Some(original) = text.strip_prefix(b"rpc error making call: ") {
        text = original;
    }
    [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER].iter().any(|known| known.as_str().as_bytes() == text)
}
