//! YAML, and with it JSON, as a tree in which every scalar is a text.
//!
//! The library's own loader copies the target of each alias without a limit, so that a small file can fill the memory, and it has no merge
//! keys. So the tree is built here, from the events of the library's parser.
use std::collections::BTreeMap;

use serde_json::{Map, Value};
use yaml_rust2::{Event, parser::Parser, scanner::TScalarStyle};

use crate::{Error, Result, environment::NOT_UTF8};

/// Deepest nesting of lists and maps.
const DEPTH_MAX: usize = 32;

/// Most bytes that are copied for the anchors and aliases of a file.
const COPIED_BYTES_MAX: usize = 4 << 20;

/// Parses the first document. An error has only the line, as the text may be a secret.
pub(crate) fn parse(text: &str) -> Result<Value> {
    let mut loader = Loader { events: Parser::new_from_str(text), anchors: BTreeMap::new(), copied_bytes: 0 };
    Ok(loader.value(0)?.unwrap_or_default())
}

/// True for the spellings of true in YAML 1.1, which Kubernetes reads.
pub(super) fn is_true(value: &Value) -> bool {
    value.as_str().is_some_and(|text| ["true", "yes", "y", "on"].iter().any(|word| text.eq_ignore_ascii_case(word)))
}

struct Loader<'t> {
    events: Parser<std::str::Chars<'t>>,
    /// Complete values by the parser's number of their anchor, which begins at 1.
    anchors: BTreeMap<usize, Value>,
    copied_bytes: usize,
}

impl Loader<'_> {
    /// Reads the next value; `None` at the end of the enclosing list, map or file.
    fn value(&mut self, depth: usize) -> Result<Option<Value>> {
        let invalid = |error: yaml_rust2::ScanError| Error::new(format!("line {} is no YAML", error.marker().line()));
        let (event, at) = self.events.next_token().map_err(invalid)?;
        let fault = |text: &str| Error::new(format!("line {} {text}", at.line()));
        let too_large = || fault("expands to too much data, or is nested too deeply");
        let (value, anchor) = match event {
            Event::StreamStart | Event::DocumentStart => return self.value(depth),
            _ if depth > DEPTH_MAX => return Err(fault("is nested too deeply")),
            Event::Alias(anchor) => {
                let target = self.anchors.get(&anchor).ok_or_else(|| fault("has an alias inside its own anchor"))?;
                return copy(target, depth, &mut self.copied_bytes).map(Some).ok_or_else(too_large);
            }
            Event::Scalar(text, ..) if text.contains(char::REPLACEMENT_CHARACTER) => return Err(fault(NOT_UTF8)),
            Event::Scalar(text, TScalarStyle::Plain, anchor, _) if matches!(&*text, "null" | "Null" | "NULL" | "~") => {
                (Value::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => (text.into(), anchor),
            Event::SequenceStart(anchor, _) => {
                (std::iter::from_fn(|| self.value(depth + 1).transpose()).collect::<Result<_>>()?, anchor)
            }
            Event::MappingStart(anchor, _) => (self.pairs(depth + 1)?.into(), anchor),
            _ => return Ok(None),
        };
        if anchor > 0 {
            self.anchors.insert(anchor, copy(&value, depth, &mut self.copied_bytes).ok_or_else(too_large)?);
        }
        Ok(Some(value))
    }

    fn pairs(&mut self, depth: usize) -> Result<Map<String, Value>> {
        let mut pairs = Map::new();
        while let Some(key) = self.value(depth)? {
            let value = self.value(depth)?.unwrap_or_default();
            match key.as_str().unwrap_or_default() {
                "<<" => merge(&mut pairs, value),
                key => drop(pairs.insert(key.to_owned(), value)),
            }
        }
        Ok(pairs)
    }
}

/// Adds the missing keys from the value of a merge key, which is a map or a list of maps.
fn merge(pairs: &mut Map<String, Value>, defaults: Value) {
    match defaults {
        Value::Array(maps) => maps.into_iter().for_each(|map| merge(pairs, map)),
        Value::Object(map) => {
            for (key, value) in map {
                pairs.entry(key).or_insert(value);
            }
        }
        _ => {}
    }
}

/// Copies a value to `depth`, and adds its size to `bytes`. `None`: a limit is exceeded.
fn copy(value: &Value, depth: usize, bytes: &mut usize) -> Option<Value> {
    *bytes += size_of::<Value>() + value.as_str().map_or(0, str::len);
    match value {
        _ if depth > DEPTH_MAX || *bytes > COPIED_BYTES_MAX => None,
        Value::Array(items) => items.iter().map(|item| copy(item, depth + 1, bytes)).collect(),
        Value::Object(pairs) => {
            *bytes += pairs.keys().map(String::len).sum::<usize>();
            pairs.iter().map(|(key, value)| Some((key, copy(value, depth + 1, bytes)?))).collect()
        }
        scalar => Some(scalar.clone()),
    }
}
