//! Syntax errors with the messages of hashicorp/hcl. Consul's clients get these messages for invalid ACL rules.
use std::fmt;

use crate::{
    error::{Error, Expected},
    lexer::Token,
    parser::Next,
    tree::Position,
    written::Name,
};

/// Syntax error that prints in the words of hashicorp/hcl if it is a common one. These may repeat names from the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GoError {
    /// The same error with its remedy.
    pub error: Error,
    words: Option<(Position, String)>,
}

impl fmt::Display for GoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.words {
            Some((at, words)) => write!(f, "At {at}: {words}"),
            None => write!(f, "At {}", self.error),
        }
    }
}

impl std::error::Error for GoError {}

impl From<Error> for GoError {
    fn from(error: Error) -> Self {
        Self { error, words: None }
    }
}

impl GoError {
    /// Error for a token in the place of `expected`.
    pub(crate) fn unexpected(next: &Next<'_>, expected: Expected) -> Self {
        let words = match (expected, kind(&next.token)) {
            (Expected::Key | Expected::Colon, _) => None,
            (_, None) => Some("illegal char".to_owned()),
            (Expected::Name, Some("ASSIGN")) => Some("no object keys found!".to_owned()),
            (Expected::Name, Some("LBRACE")) => Some("expected: IDENT | STRING got: LBRACE".to_owned()),
            (Expected::Assignment, Some("ASSIGN")) => Some("nested object expected: LBRACE got: ASSIGN".to_owned()),
            (Expected::Name | Expected::Assignment, Some(kind)) => {
                Some(format!("expected: IDENT | STRING | ASSIGN | LBRACE got: {kind}"))
            }
            (Expected::Comma, Some(kind)) => {
                Some(format!("error parsing list, expected comma or list end, got: {kind}"))
            }
            (Expected::Value, Some(kind)) => match next.token {
                Token::Word(word) => Some(format!("Unknown token: {} {kind} {word}", next.at)),
                Token::Mark(mark) => Some(format!("Unknown token: {} {kind} {mark}", next.at)),
                _ => None,
            },
        };
        Self { error: Error::unexpected(next.at, next.rest, expected), words: words.map(|words| (next.at, words)) }
    }

    /// Error for names that neither `=` nor `{` follows.
    pub(crate) fn without_value(name: &Name, labels: &[Name], next: &Next<'_>) -> Self {
        let mut refused = Self::unexpected(next, Expected::Assignment);
        if let Some(label) = labels.first() {
            let remedy = "Write `name = value`, `name { … }` or `name \"label\" { … }`";
            refused.error = Error::new(label.at, "Before this, `=` or `{` is missing", remedy);
        }
        if matches!(next.token, Token::End | Token::Mark('}')) {
            let names: Vec<_> = [name].into_iter().chain(labels).map(Name::to_string).collect();
            let words = format!("key '{}' expected start of object ('{{') or assignment ('=')", names.join(" "));
            // hashicorp/hcl counts the end twice if a word reaches up to it.
            let last = labels.last().unwrap_or(name);
            let behind = Position { column: last.at.column + last.text.chars().count(), ..last.at };
            let column = next.at.column + usize::from(next.token == Token::End && next.at == behind);
            refused.words = Some((Position { column, ..next.at }, words));
        }
        refused
    }

    /// Error for a text that ends at `end`, within the braces that opened at `brace`.
    pub(crate) fn unclosed(brace: Position, end: Position) -> Self {
        // hashicorp/hcl has read the end twice by then, and counts a column each time.
        let at = Position { column: end.column + 1, ..end };
        let words = Some((at, "object expected closing RBRACE got: EOF".to_owned()));
        Self { error: Error::unclosed(brace, "{", "}"), words }
    }

    /// Error within the token that `rest` begins with.
    pub(crate) fn in_token(error: Error, at: Position, rest: &str) -> Self {
        let line = rest.lines().next().unwrap_or_default();
        let is_open = line.strip_prefix('"').is_some_and(|text| !text.contains('"'));
        let end = Position { column: at.column + line.chars().count(), ..at };
        Self { error, words: is_open.then(|| (end, "literal not terminated".to_owned())) }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quote = if self.is_quoted { "\"" } else { "" };
        write!(f, "{quote}{}{quote}", self.text)
    }
}

/// Name of a token's kind; `None`: the language has no such token.
fn kind(token: &Token<'_>) -> Option<&'static str> {
    Some(match token {
        Token::Word("true" | "false") => "BOOL",
        Token::Word(_) => "IDENT",
        Token::Text(_) | Token::Null => "STRING",
        Token::Heredoc(_) => "HEREDOC",
        Token::Int(_) => "NUMBER",
        Token::Float(_) => "FLOAT",
        Token::End => "EOF",
        Token::Mark('[') => "LBRACK",
        Token::Mark(']') => "RBRACK",
        Token::Mark('{') => "LBRACE",
        Token::Mark('}') => "RBRACE",
        Token::Mark(',') => "COMMA",
        Token::Mark('.') => "PERIOD",
        Token::Mark('=') => "ASSIGN",
        Token::Mark('+') => "ADD",
        Token::Mark('-') => "SUB",
        Token::Mark(_) => return None,
    })
}
