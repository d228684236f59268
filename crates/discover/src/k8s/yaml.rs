//! YAML, and with it JSON, as a tree in which every scalar is a text.
//!
//! The library's own loader copies the target of each alias, so that a small file can fill the memory. `kubectl` writes no aliases, so
//! they are rejected here.
use serde_json::{Map, Value};
use yaml_rust2::{Event, parser::Parser, scanner::TScalarStyle};

use crate::{Error, Result};

/// Deepest nesting of lists and maps.
const DEPTH_MAX: usize = 32;

type Events<'t> = Parser<std::str::Chars<'t>>;

/// Parses the first document. An error has only the line, as the text may be a secret.
pub(crate) fn parse(text: &str) -> Result<Value> {
    Ok(value(&mut Parser::new_from_str(text), 0)?.unwrap_or_default())
}

/// Reads the next value; `None` at the end of the enclosing list, map or file.
fn value(events: &mut Events<'_>, depth: usize) -> Result<Option<Value>> {
    loop {
        let invalid = |error: yaml_rust2::ScanError| Error::new(format!("line {} is no YAML", error.marker().line()));
        let (event, at) = events.next_token().map_err(invalid)?;
        let fault = |text: &str| Err(Error::new(format!("line {} {text}", at.line())));
        return match event {
            Event::StreamStart | Event::DocumentStart => continue,
            _ if depth > DEPTH_MAX => fault("is nested too deeply"),
            Event::Alias(_) => fault("has an alias, which is not supported: use `kubectl config view --raw`"),
            Event::Scalar(text, TScalarStyle::Plain, ..) if text == "null" || text == "~" => Ok(Some(Value::Null)),
            Event::Scalar(text, ..) => Ok(Some(text.into())),
            Event::SequenceStart(..) => {
                let mut items = Vec::new();
                while let Some(item) = value(events, depth + 1)? {
                    items.push(item);
                }
                Ok(Some(items.into()))
            }
            Event::MappingStart(..) => {
                let mut pairs = Map::new();
                while let Some(key) = value(events, depth + 1)? {
                    pairs.insert(
                        key.as_str().unwrap_or_default().to_owned(),
                        value(events, depth + 1)?.unwrap_or_default(),
                    );
                }
                Ok(Some(pairs.into()))
            }
            _ => Ok(None),
        };
    }
}
