//! Helpers that build the error texts with which Consul rejects a log entry.

use proconsul_types::{WireText, internal::GoQuoted};

use super::refused;

/// Acceptance, or the text of a refusal.
pub type Verdict = Result<(), WireText>;

/// Quotes a name as Go's `%q` does.
pub fn quoted(name: &[u8]) -> String {
    GoQuoted(&String::from_utf8_lossy(name)).to_string()
}

/// Refuses with a list of reasons, if there is any.
///
/// # Errors
/// The reasons, as `go-multierror` lists them.
pub fn refuse_each(reasons: impl Iterator<Item = String>) -> Verdict {
    let reasons: Vec<String> = reasons.collect();
    let noun = match reasons.len() {
        0 => return Ok(()),
        1 => "error",
        _ => "errors",
    };
    Err(refused(format!("{} {noun} occurred:\n\t* {}\n\n", reasons.len(), reasons.join("\n\t* "))))
}

/// Returns a refusal with the formatted text if the condition holds.
macro_rules! refuse_if {
    ($condition:expr, $($text:tt)+) => {
        if $condition {
            return Err(proconsul_types::WireText::other(format!($($text)+)));
        }
    };
}
pub(super) use refuse_if;
