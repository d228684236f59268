//! Go's regular expressions: Go's syntax, errors and results.
//!
//! A pattern is parsed by Go's rules, compiled to instructions over whole characters, and run by a Pike VM. The `regex` crate
//! would search long texts faster, but a peer chooses the pattern, and that crate's cost has no useful bound: it compiles to
//! automata over bytes, in which `\pL{40}` takes 2 MB and 15 ms, gives each pattern caches that grow while it searches, and
//! cannot be stopped. Here that pattern is 41 instructions of 8 bytes, all patterns share one set of buffers, and a search
//! counts its steps. Groups keep their numbers and lose their names.

mod charset; // sets of characters, and letter case
mod class; // syntax of character classes
mod parse; // syntax of everything else
mod scripts;
mod search; // the Pike VM
mod tree; // parsed patterns, and their translation to instructions

use std::sync::Arc;

use crate::budget::Evaluation;
use crate::error::FilterError;
use crate::gotext;
use crate::limits::{REGEX_BYTES_MAX, REGEX_GROUPS_MAX};

pub(crate) use class::unicode_table;
pub(crate) use search::{Buffers, Matcher};
pub(crate) use tree::Tree;

/// Compiled regular expression in Go's syntax.
#[derive(Clone, Debug)]
pub struct GoRegex(Arc<Matcher>);

/// Reason why a pattern does not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GoRegexError {
    /// Go refuses it too, with this text.
    #[error("{0}")]
    Syntax(String),
    /// It exceeds [`REGEX_BYTES_MAX`]. Go may accept it.
    #[error("the regular expression is too large: it may compile to {REGEX_BYTES_MAX} bytes")]
    TooBig,
}

impl GoRegex {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// The pattern is malformed or too large.
    pub fn new(pattern: &[u8]) -> Result<Self, GoRegexError> {
        parse_bounded(pattern, REGEX_GROUPS_MAX).map(|tree| Self(Arc::new(Matcher::new(&tree))))
    }

    /// Tells whether Go accepts a pattern, without compiling it.
    ///
    /// # Errors
    /// [`GoRegexError::Syntax`] only.
    pub fn check(pattern: &[u8]) -> Result<(), GoRegexError> {
        parse::parse(pattern, 0).map(drop).map_err(|error| GoRegexError::Syntax(error.to_string()))
    }

    /// Size of the instructions, in bytes. At worst, a search takes time in proportion to this size times the text's length.
    pub fn compiled_bytes(&self) -> usize {
        self.0.compiled_bytes()
    }

    /// Returns true if the pattern matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text, &mut Evaluation::unlimited()) == Ok(true)
    }

    /// Returns the first match, then up to [`REGEX_GROUPS_MAX`] groups; nothing without a match.
    /// A group that took no part is empty.
    pub fn submatches<'a>(&self, text: &'a str) -> Vec<&'a str> {
        self.0.submatches(text, &mut Evaluation::unlimited()).unwrap_or_default()
    }
}

/// Parses a pattern of which only the first `groups` capture, and checks the size that it would compile to.
fn parse_bounded(pattern: &[u8], groups: usize) -> Result<Tree, GoRegexError> {
    let tree = parse::parse(pattern, groups).map_err(|error| GoRegexError::Syntax(error.to_string()))?;
    if tree.compiled_bytes() > REGEX_BYTES_MAX { Err(GoRegexError::TooBig) } else { Ok(tree) }
}

/// Parses the pattern of a `matches` clause.
///
/// # Errors
/// [`FilterError::Regex`] with Go's text, or [`FilterError::RegexTooBig`].
pub(crate) fn parse_clause(pattern: &[u8]) -> Result<Tree, FilterError> {
    parse_bounded(pattern, 0).map_err(|error| match error {
        GoRegexError::Syntax(why) => FilterError::Regex { pattern: gotext::quote(pattern), why },
        GoRegexError::TooBig => FilterError::RegexTooBig { pattern: gotext::quote(pattern) },
    })
}

#[cfg(test)]
mod tests;
