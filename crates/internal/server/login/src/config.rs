//! Untyped settings of an auth method, read by the lenient rules of Go's `mapstructure`.
//!
//! Keys match in any letter case, scalars convert to each other, and a scalar stands for a list of one. Faults are collected.
use std::collections::BTreeMap;

use proconsul_msgpack::{GoStr, Value};

use crate::gotext;

/// Takes typed settings by `read`. A key that it does not ask for is a fault.
pub(crate) fn decode<T>(config: &BTreeMap<GoStr, Value>, read: impl FnOnce(&mut Reader<'_>) -> T) -> Result<T, String> {
    let mut reader = Reader { unread: config.iter().collect(), faults: Vec::new() };
    let settings = read(&mut reader);
    let Reader { unread, mut faults } = reader;
    if !unread.is_empty() {
        let keys: Vec<_> = unread.iter().map(|(key, _)| key.to_str_lossy()).collect();
        faults.push(format!("'' has invalid keys: {}", keys.join(", ")));
    }
    faults.sort();
    match faults.len() {
        0 => Ok(settings),
        count => Err(format!("error decoding config: {count} error(s) decoding:\n\n* {}", faults.join("\n* "))),
    }
}

pub(crate) struct Reader<'a> {
    unread: Vec<(&'a GoStr, &'a Value)>,
    faults: Vec<String>,
}

impl<'a> Reader<'a> {
    pub(crate) fn text(&mut self, key: &str) -> String {
        let value = self.take(key);
        self.note(text(key, value))
    }

    pub(crate) fn integer(&mut self, key: &str) -> i64 {
        self.number(key, "int")
    }

    /// Reads a duration. Consul takes no unit here.
    pub(crate) fn nanoseconds(&mut self, key: &str) -> i64 {
        self.number(key, "time.Duration")
    }

    fn number(&mut self, key: &str, go_type: &str) -> i64 {
        let number = match self.take(key) {
            Value::Bool(truth) => Ok(i64::from(*truth)),
            Value::Int(number) => Ok(*number),
            Value::Uint(number) => Ok(number.cast_signed()),
            Value::F64(number) => Ok(*number as i64),
            Value::Str(text) if !text.is_empty() => {
                gotext::parse_int(&text.to_str_lossy()).map_err(|error| format!("cannot parse '{key}' as int: {error}"))
            }
            Value::Nil | Value::Str(_) => Ok(0),
            other => Err(unconvertible(key, go_type, other)),
        };
        self.note(number)
    }

    pub(crate) fn flag(&mut self, key: &str) -> bool {
        let truth = match self.take(key) {
            Value::Bool(truth) => Ok(*truth),
            Value::Int(number) => Ok(*number != 0),
            Value::Uint(number) => Ok(*number != 0),
            Value::F64(number) => Ok(*number != 0.0),
            Value::Str(text) if !text.is_empty() => {
                proconsul_bexpr::go_bool(text).map_err(|error| format!("cannot parse '{key}' as bool: {error}"))
            }
            Value::Nil | Value::Str(_) => Ok(false),
            other => Err(unconvertible(key, "bool", other)),
        };
        self.note(truth)
    }

    pub(crate) fn list(&mut self, key: &str) -> Vec<String> {
        let items = match self.take(key) {
            Value::List(items) => items.as_slice(),
            Value::Nil => &[],
            Value::Map(entries) if entries.is_empty() => &[],
            single => std::slice::from_ref(single),
        };
        items.iter().enumerate().map(|(at, item)| self.note(text(&format!("{key}[{at}]"), item))).collect()
    }

    pub(crate) fn map(&mut self, key: &str) -> BTreeMap<String, String> {
        let (value, mut map) = (self.take(key), BTreeMap::new());
        self.merge(key, value, &mut map);
        map
    }

    /// Adds a map, or a list of maps as HCL makes of blocks. True if there was no fault.
    fn merge(&mut self, path: &str, value: &Value, into: &mut BTreeMap<String, String>) -> bool {
        let faults_before = self.faults.len();
        match value {
            Value::Nil => {}
            Value::Map(entries) => {
                into.extend(
                    entries.iter().map(|(key, of)| (key.to_string(), self.note(text(&format!("{path}[{key}]"), of)))),
                );
            }
            Value::List(maps) => {
                return maps.iter().enumerate().all(|(at, map)| self.merge(&format!("{path}[{at}]"), map, into));
            }
            other => self.faults.push(format!("'{path}' expected a map, got '{}'", gotext::type_name(other))),
        }
        self.faults.len() == faults_before
    }

    fn take(&mut self, key: &str) -> &'a Value {
        let exact = self.unread.iter().position(|(name, _)| *name == key);
        let found =
            exact.or_else(|| self.unread.iter().position(|(name, _)| name.eq_ignore_ascii_case(key.as_bytes())));
        found.map_or(&Value::Nil, |at| self.unread.remove(at).1)
    }

    fn note<T: Default>(&mut self, read: Result<T, String>) -> T {
        read.map_err(|fault| self.faults.push(fault)).unwrap_or_default()
    }
}

fn text(path: &str, value: &Value) -> Result<String, String> {
    match value {
        Value::Nil => Ok(String::new()),
        Value::Bool(truth) => Ok(u8::from(*truth).to_string()),
        Value::F64(number) => Ok(number.to_string()),
        Value::Bytes(bytes) => Ok(String::from_utf8_lossy(bytes).into_owned()),
        Value::Str(_) | Value::Int(_) | Value::Uint(_) => Ok(gotext::value(value)),
        other => Err(unconvertible(path, "string", other)),
    }
}

fn unconvertible(path: &str, expected: &str, value: &Value) -> String {
    let (found, shown) = (gotext::type_name(value), gotext::value(value));
    format!("'{path}' expected type '{expected}', got unconvertible type '{found}', value: '{shown}'")
}
