//! Errors of compiling and evaluating expressions, with go-bexpr's texts.

use thiserror::Error;

use crate::limits::{EXPRESSION_BYTES_MAX, FILTER_REGEX_BYTES_MAX, NESTING_MAX, REGEX_BYTES_MAX};

/// Prefix that Consul puts before the text of a [`FilterError`] in an answer to a peer.
pub const CREATE_PREFIX: &str = "Failed to create boolean expression evaluator: ";

/// Error of compiling an expression. `Display` is go-bexpr's text, except for the bounds that it does not have.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FilterError {
    /// The text is not an expression: place, and what was expected there. One line per error.
    #[error("{text}")]
    Syntax {
        /// The whole text, as pigeon's parsers word it.
        text: String,
    },
    /// No field of the type has this name. The selector ends with the name that is unknown.
    #[error("Selector {selector} is not valid")]
    Selector {
        /// Quoted as Go's `%q` does.
        selector: String,
    },
    /// The operator does not apply to the field.
    #[error("Invalid match operator {operator} for selector {selector}")]
    Operator {
        /// Quoted name, such as `"Not Equal"`.
        operator: String,
        /// Quoted as Go's `%q` does.
        selector: String,
    },
    /// The value does not fit the field's type.
    #[error("Failed to coerce value {value} for selector {selector}: {why}")]
    Value {
        /// Quoted as Go's `%q` does.
        value: String,
        /// Quoted as Go's `%q` does.
        selector: String,
        /// Go's `strconv` error.
        why: String,
    },
    /// The regular expression is not valid in Go's syntax.
    #[error("Failed to compile regular expression {pattern}: {why}")]
    Regex {
        /// Quoted as Go's `%q` does.
        pattern: String,
        /// The text of Go's `regexp` error.
        why: String,
    },
    /// Longer than [`EXPRESSION_BYTES_MAX`].
    #[error("expression of {length} bytes is longer than {EXPRESSION_BYTES_MAX}")]
    TooLong {
        /// In bytes.
        length: usize,
    },
    /// Parentheses and `not` nested deeper than [`NESTING_MAX`].
    #[error("expression nests deeper than {NESTING_MAX} levels")]
    TooDeep,
    /// A regular expression that Go accepts and this crate does not: it compiles to more than [`REGEX_BYTES_MAX`].
    #[error(
        "regular expression {pattern} is too big: over {REGEX_BYTES_MAX} bytes compiled; use smaller repetition counts"
    )]
    RegexTooBig {
        /// Quoted as Go's `%q` does.
        pattern: String,
    },
    /// The regular expressions together compile to more than [`FILTER_REGEX_BYTES_MAX`].
    #[error(
        "the regular expressions of this filter compile to more than {FILTER_REGEX_BYTES_MAX} bytes together; \
         use fewer of them, or smaller repetition counts"
    )]
    RegexesTooBig,
}

impl FilterError {
    /// True if the expression exceeds a limit of this crate, so that go-bexpr may accept it.
    pub fn exceeds_limit(&self) -> bool {
        matches!(self, Self::TooLong { .. } | Self::TooDeep | Self::RegexTooBig { .. } | Self::RegexesTooBig)
    }
}

/// Error of evaluating a filter on one item.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EvalError {
    /// A selector leads through a value that is absent, other than an absent key of a map.
    #[error("Value at selector {selector} is absent")]
    Absent {
        /// Quoted as Go's `%q` does.
        selector: String,
    },
    /// A hand-written [`Selectable`](crate::Selectable) returned a value that is not of its declared kind.
    #[error("Value at selector {selector} is not of its kind")]
    Kind {
        /// Quoted as Go's `%q` does.
        selector: String,
    },
    /// The [`Evaluation`](crate::Evaluation) has used up its steps.
    #[error(
        "evaluating the filter takes more than {limit} steps; use fewer or simpler clauses, or apply it to less data"
    )]
    TooCostly {
        /// Steps that the evaluation was allowed.
        limit: u64,
    },
}
