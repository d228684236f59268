//! The tokens of an expression.
use std::fmt;

use proconsul_types::internal::GoQuoted;

/// Operators and punctuation, each before its own prefixes.
const SIGNS: &[&str] = &[
    "&&", "||", "==", "!=", "<=", ">=", "<", ">", "!", "+", "-", "*", "/", "%", "?", ":", "(", ")", "[", "]", ",", ".",
    "}", "\"",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    Sign(&'static str),
    Name(&'a str),
    Integer(&'a str),
    Float(&'a str),
    Invalid(&'a str),
    End,
}

impl<'a> Token<'a> {
    /// Token with which `text` begins.
    pub(crate) fn first_of(text: &'a str) -> Self {
        match text.chars().next() {
            None => Self::End,
            Some('0'..='9') => number(text),
            Some(first) if first == '_' || first.is_alphabetic() => Self::Name(name(text)),
            Some(first) => match SIGNS.iter().find(|sign| text.starts_with(**sign)) {
                Some(sign) => Self::Sign(sign),
                None => Self::Invalid(&text[..first.len_utf8()]),
            },
        }
    }

    pub(crate) fn text(self) -> &'a str {
        match self {
            Self::Sign(text) => text,
            Self::Name(text) | Self::Integer(text) | Self::Float(text) | Self::Invalid(text) => text,
            Self::End => "",
        }
    }
}

impl fmt::Display for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::End => f.write_str("end of string"),
            Self::Sign("\"") => f.write_str("opening quote"),
            Self::Sign(sign @ ("&&" | "||" | "!=" | "<=" | ">=")) => f.write_str(sign),
            Self::Sign(_) | Self::Name(_) => GoQuoted(self.text()).fmt(f),
            Self::Integer(text) => write!(f, "integer {text}"),
            Self::Float(text) => write!(f, "float {text}"),
            Self::Invalid(text) => write!(f, "invalid sequence {}", GoQuoted(text)),
        }
    }
}

fn number(text: &str) -> Token<'_> {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let whole = digits(text);
    match text[whole..].strip_prefix('.').map_or(0, digits) {
        0 => Token::Integer(&text[..whole]),
        fraction => Token::Float(&text[..whole + 1 + fraction]),
    }
}

/// Longest name with which `text` begins. Dots and dashes are parts of names, and so is a star after a dot.
fn name(text: &str) -> &str {
    let belongs =
        |at: usize, c: char| c.is_alphanumeric() || "_-.".contains(c) || (c == '*' && text[..at].ends_with('.'));
    text.char_indices().find(|&(at, c)| !belongs(at, c)).map_or(text, |(end, _)| &text[..end])
}
