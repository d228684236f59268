//! Go's regular expressions: Go's syntax and errors, executed by the `regex` crate.
//!
//! Both are descendants of RE2 and find the same things once the syntax is settled: what `\d` and `\s` are, which flags
//! exist, where a bracket opens a nested class. So a pattern is read by Go's rules, which also gives Go's errors, and
//! written again in the few constructs whose meaning needs no context. Groups keep their numbers and lose their names.

mod class;
mod parse;
mod scripts;

use crate::error::FilterError;
use crate::gotext;
use crate::limits::{REGEX_BYTES_MAX, REGEX_GROUPS_MAX};

/// Compiled regular expression in Go's syntax.
#[derive(Clone, Debug)]
pub struct GoRegex(regex::Regex);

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
        Self::build(pattern, REGEX_GROUPS_MAX)
    }

    /// Tells whether Go accepts a pattern, without compiling it.
    ///
    /// # Errors
    /// [`GoRegexError::Syntax`] only.
    pub fn check(pattern: &[u8]) -> Result<(), GoRegexError> {
        parse::translate(pattern, 0).map(drop).map_err(|error| GoRegexError::Syntax(error.to_string()))
    }

    /// Compiles a pattern of which only the first groups capture.
    fn build(pattern: &[u8], groups: usize) -> Result<Self, GoRegexError> {
        let translated = parse::translate(pattern, groups).map_err(|error| GoRegexError::Syntax(error.to_string()))?;
        let built = regex::RegexBuilder::new(&translated).size_limit(REGEX_BYTES_MAX).build();
        built.map(Self).map_err(|_| GoRegexError::TooBig)
    }

    /// Returns true if the pattern matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }

    /// Returns the first match, then up to [`REGEX_GROUPS_MAX`] groups; nothing without a match.
    /// A group that took no part is empty.
    pub fn submatches<'a>(&self, text: &'a str) -> Vec<&'a str> {
        let Some(groups) = self.0.captures(text) else { return Vec::new() };
        groups.iter().map(|group| group.map_or("", |group| group.as_str())).collect()
    }
}

/// Compiles a pattern in Go's syntax.
///
/// # Errors
/// [`FilterError::Regex`] with Go's text, or [`FilterError::RegexTooBig`].
pub(crate) fn compile(pattern: &[u8]) -> Result<GoRegex, FilterError> {
    GoRegex::build(pattern, 0).map_err(|error| match error {
        GoRegexError::Syntax(why) => FilterError::Regex { pattern: gotext::quote(pattern), why },
        GoRegexError::TooBig => FilterError::RegexTooBig { pattern: gotext::quote(pattern) },
    })
}

#[cfg(test)]
mod tests;
