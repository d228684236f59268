//! Parses tokens into items.
use std::borrow::Cow;

use crate::{
    error::{Error, Expected},
    go_wording::GoError,
    lexer::{Lexer, Token},
    merge::merged,
    tree::{Object, Position, Value},
    written::{Form, Item, Name, Written},
};

/// Deepest nesting of objects and lists; a label counts as a level.
pub const NESTING_MAX: usize = 128;

/// Longest text, in bytes.
pub const TEXT_BYTES_MAX: usize = 1 << 20;

/// Reads HCL 1, or JSON if the text begins with `{`.
///
/// Repeated keys are merged as by hashicorp/hcl: blocks and lists are joined; of other values, the last one counts.
///
/// # Errors
/// The first syntax error, with its position and remedy.
pub fn parse(text: &str) -> Result<Object, Error> {
    if text.len() > TEXT_BYTES_MAX {
        let cause = format!("The text is longer than {TEXT_BYTES_MAX} bytes");
        return Err(Error::new(Position::START, cause, "See whether it is the right file"));
    }
    let (at, items) = read(text, Mode::Document).map_err(|refused| refused.error)?;
    merged(at, items)
}

/// Reads HCL 1 or JSON without merging, for texts that hashicorp/hcl may have accepted. As there, a last `name =` without its value
/// is dropped, and so is text after the end of JSON. Any token in place of a comma ends a JSON object. The caller bounds the length.
///
/// # Errors
/// The first syntax error.
pub fn items(text: &str) -> Result<Vec<Item>, GoError> {
    read(text, Mode::Lenient).map(|(_, items)| items)
}

/// Like [`items`], but refuses a text of which [`items`] would drop a part, or whose JSON is not closed.
///
/// # Errors
/// The first syntax error, with its position and remedy.
pub fn strict_items(text: &str) -> Result<Vec<Item>, Error> {
    read(text, Mode::Strict).map(|(_, items)| items).map_err(|refused| refused.error)
}

/// True if a text is read as JSON.
pub fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// Treatment of the mistakes that hashicorp/hcl passes over.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// See [`items`].
    Lenient,
    /// They are errors, except for a missing comma in JSON, after which the object goes on.
    Document,
    /// All are errors.
    Strict,
}

fn read(text: &str, mode: Mode) -> Result<(Position, Vec<Item>), GoError> {
    let text = if text.contains("\r\n") { Cow::Owned(text.replace("\r\n", "\n")) } else { Cow::Borrowed(text) };
    let mut parser = Parser { lexer: Lexer::new(&text, is_json(&text)), depth: 0, mode };
    if !parser.lexer.json {
        return Ok((Position::START, parser.items(None)?));
    }
    let brace = parser.next()?.at;
    let items = parser.nested(brace, 1, |parser| parser.items(Some(brace)))?;
    if mode != Mode::Lenient {
        let next = parser.next()?;
        if next.token != Token::End {
            let remedy = "Remove what follows; without braces around the whole, the text is HCL and not JSON";
            return Err(Error::new(next.at, "The JSON object has ended before this", remedy).into());
        }
    }
    Ok((brace, items))
}

/// Parser state: the lexer, and the current nesting depth.
struct Parser<'a> {
    lexer: Lexer<'a>,
    depth: usize,
    mode: Mode,
}

/// A token and its position.
pub(crate) struct Next<'a> {
    pub(crate) at: Position,
    pub(crate) token: Token<'a>,
    /// The text from there on.
    pub(crate) rest: &'a str,
}

impl Next<'_> {
    /// Returns the token as a name. `expected` selects the error's text if it is none.
    fn name(self, expected: Expected) -> Result<Name, GoError> {
        match self.token {
            Token::Text(text) => Ok(Name { at: self.at, text, is_quoted: true }),
            Token::Word(word) if !matches!(word, "true" | "false") => {
                Ok(Name { at: self.at, text: word.to_owned(), is_quoted: false })
            }
            _ => Err(GoError::unexpected(&self, expected)),
        }
    }

    /// Returns the token as a value that is neither a list nor an object.
    fn scalar(self) -> Result<Value, GoError> {
        Ok(match self.token {
            Token::Text(text) | Token::Heredoc(text) => Value::Text(text),
            Token::Null => Value::Text(String::new()),
            Token::Int(number) => Value::Int(number),
            Token::Float(number) => Value::Float(number),
            Token::Word("true") => Value::Bool(true),
            Token::Word("false") => Value::Bool(false),
            _ => return Err(GoError::unexpected(&self, Expected::Value)),
        })
    }
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Result<Next<'a>, GoError> {
        self.lexer.skip()?;
        let (at, rest) = (self.lexer.at(), self.lexer.rest());
        let token = self.lexer.token().map_err(|error| GoError::in_token(error, at, rest))?;
        Ok(Next { at, token, rest })
    }

    /// Calls `read` for content that is `levels` deeper. Refuses it, at `at`, beyond [`NESTING_MAX`].
    fn nested<T>(
        &mut self,
        at: Position,
        levels: usize,
        read: impl FnOnce(&mut Self) -> Result<T, GoError>,
    ) -> Result<T, GoError> {
        if self.depth + levels > NESTING_MAX {
            let cause = format!("More than {NESTING_MAX} levels stand in each other here");
            return Err(Error::new(at, cause, "See whether a bracket before it is not closed").into());
        }
        self.depth += levels;
        let read = read(self);
        self.depth -= levels;
        read
    }

    /// Reads the content of the braces that opened at `brace`; the whole text if there is none.
    fn items(&mut self, brace: Option<Position>) -> Result<Vec<Item>, GoError> {
        let mut items = Vec::new();
        loop {
            let next = self.next()?;
            match (&next.token, brace) {
                (Token::End, Some(brace)) if !(self.mode == Mode::Lenient && self.lexer.json) => {
                    return Err(GoError::unclosed(brace, next.at));
                }
                (Token::End, _) | (Token::Mark('}'), Some(_)) => return Ok(items),
                _ if self.lexer.json => items.push(self.member(next)?),
                _ => items.extend(self.item(next)?),
            }
            self.lexer.skip()?;
            let has_comma = self.lexer.rest().starts_with(',');
            if self.lexer.json && !has_comma {
                if self.mode == Mode::Lenient {
                    self.next()?;
                    return Ok(items);
                }
                if self.mode == Mode::Strict && self.lexer.rest().starts_with(|next| next != '}') {
                    let remedy = "Write a comma between the members of an object";
                    return Err(Error::new(self.lexer.at(), "A comma is missing before this", remedy).into());
                }
            }
            self.lexer.pass(usize::from(has_comma));
        }
    }

    /// Reads JSON's `"name": value`, of which the first token is read.
    fn member(&mut self, first: Next<'a>) -> Result<Item, GoError> {
        let name = first.name(Expected::Key)?;
        let colon = self.next()?;
        if colon.token != Token::Mark(':') {
            return Err(GoError::unexpected(&colon, Expected::Colon));
        }
        let value = self.next()?;
        Ok(Item { name, labels: Vec::new(), is_assigned: false, value: self.value(value)? })
    }

    /// Reads `name = value`, `name { … }` or `name "label" { … }`, of which the first token is read. `None`: it is dropped.
    fn item(&mut self, first: Next<'a>) -> Result<Option<Item>, GoError> {
        let name = first.name(Expected::Name)?;
        let mut labels: Vec<Name> = Vec::new();
        loop {
            let next = self.next()?;
            match next.token {
                Token::Mark('=') if labels.is_empty() => {
                    let value = self.next()?;
                    if self.mode == Mode::Lenient && value.token == Token::End {
                        return Ok(None);
                    }
                    return Ok(Some(Item { name, labels, is_assigned: true, value: self.value(value)? }));
                }
                Token::Mark('{') => {
                    let value = self.nested(next.at, labels.len(), |parser| parser.value(next))?;
                    return Ok(Some(Item { name, labels, is_assigned: false, value }));
                }
                Token::Word(_) | Token::Text(_) => labels.push(next.name(Expected::Name)?),
                _ => return Err(GoError::without_value(&name, &labels, &next)),
            }
        }
    }

    /// Reads a value, of which the first token is read.
    fn value(&mut self, first: Next<'a>) -> Result<Written, GoError> {
        let at = first.at;
        let form = match first.token {
            Token::Mark('{') => Form::Items(self.nested(at, 1, |parser| parser.items(Some(at)))?),
            Token::Mark('[') => Form::List(self.nested(at, 1, |parser| parser.list(at))?),
            _ => Form::Scalar(first.scalar()?),
        };
        Ok(Written { at, form })
    }

    /// Reads the elements of a list whose bracket opened at `bracket`.
    fn list(&mut self, bracket: Position) -> Result<Vec<Written>, GoError> {
        let mut elements = Vec::new();
        let mut complete = false;
        loop {
            let next = self.next()?;
            match next.token {
                Token::Mark(']') => return Ok(elements),
                Token::End => return Err(Error::unclosed(bracket, "[", "]").into()),
                Token::Mark(',') => complete = false,
                _ if complete => return Err(GoError::unexpected(&next, Expected::Comma)),
                _ => {
                    let element = self.value(next)?;
                    // hashicorp/hcl requires no comma after a list in a list.
                    complete = !matches!(element.form, Form::List(_));
                    elements.push(element);
                }
            }
        }
    }
}
