//! Untyped values in Go's notation.
use proconsul_msgpack::Value;

use crate::go_number::float;

/// Formats a value as `%v` does.
pub fn value(of: &Value) -> String {
    match of {
        Value::Nil => "<nil>".into(),
        Value::Bool(truth) => truth.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Uint(number) => number.to_string(),
        Value::F32(number) => float(f64::from(*number)),
        Value::F64(number) => float(*number),
        Value::Str(text) => text.to_string(),
        Value::Bytes(data) | Value::Ext { data, .. } => list(data.iter()),
        Value::List(items) => list(items.iter().map(value)),
        Value::Pairs(pairs) => {
            format!("map{}", list(pairs.iter().map(|(key, of)| format!("{}:{}", value(key), value(of)))))
        }
        Value::Map(entries) => {
            let sorted: std::collections::BTreeMap<_, _> = entries.iter().map(|(key, of)| (key, of)).collect();
            format!("map{}", list(sorted.into_iter().map(|(key, of)| format!("{key}:{}", value(of)))))
        }
    }
}

/// Formats a slice as `%v` does.
pub fn list(items: impl IntoIterator<Item: ToString>) -> String {
    format!("[{}]", items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(" "))
}

/// Type of a value, as `%T` names it.
pub fn type_name(of: &Value) -> &'static str {
    match of {
        Value::Nil => "<nil>",
        Value::Bool(_) => "bool",
        Value::Int(_) => "int64",
        Value::Uint(_) => "uint64",
        Value::F32(_) | Value::F64(_) => "float64",
        Value::Str(_) => "string",
        Value::Bytes(_) | Value::Ext { .. } => "[]uint8",
        Value::List(_) => "[]interface {}",
        Value::Map(_) => "map[string]interface {}",
        Value::Pairs(_) => "map[interface {}]interface {}",
    }
}
