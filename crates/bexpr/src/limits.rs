//! Limits on the size and cost of an expression, which may come from an untrusted client.

/// Longest expression, in bytes. Consul has no such limit; its parser's time is exponential in nesting.
pub const EXPRESSION_BYTES_MAX: usize = 64 * 1024;

/// Deepest nesting of parentheses and `not`.
pub const NESTING_MAX: usize = 128;

/// Largest compiled size of one regular expression, in bytes.
pub const REGEX_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Largest compiled size of all regular expressions of one filter together, in bytes. A character, a class or an operator takes
/// 8 bytes, and a counted repetition multiplies what it repeats: only those can reach this limit.
pub const FILTER_REGEX_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Most steps of one [`Evaluation`](crate::Evaluation), over all its items. A step is one instruction of a regular expression
/// on one character, or other work of about the same few nanoseconds.
pub const EVALUATION_STEPS_MAX: u64 = 1 << 30;

/// Most errors that are kept for one text. Only bytes that are not UTF-8 cause more than a handful.
pub const SYNTAX_ERRORS_MAX: usize = 64;

/// Most groups of a regular expression that capture. The memory of a search grows with groups times size.
pub const REGEX_GROUPS_MAX: usize = 64;
