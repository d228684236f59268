//! The conversions that Consul's decoder makes silently. They are applied to a file's content before it is checked.
//!
//! Generated files rely on them: a template renders a missing value as `null`, and some languages write every number with a point. Texts
//! are never converted to numbers or booleans, nor a single value to a list; Consul rejects those too.
//!
//! Source: Consul 1.21.4, `FileSource.Parse` in `agent/config/config.go`.
use super::{
    keys::{Keys, Kind},
    tree::{Node, Value},
};

/// Numbers below this size fit `i64`.
const WHOLE_MAX: f64 = 9e18;

/// Converts the values of an object, and removes the keys that are null. The depth is limited by the parsers.
pub(super) fn convert(keys: &'static Keys, object: &mut Value) {
    let Value::Map(entries) = object else { return };
    entries.retain_mut(|entry| {
        let Some(key) = keys.get(&entry.name) else { return true };
        convert_value(key.kind, &mut entry.node.value);
        entry.node.value != Value::Null
    });
}

fn convert_value(kind: Kind, value: &mut Value) {
    if !matches!(kind, Kind::Texts | Kind::Tables(_) | Kind::Free) {
        unwrap_list_of_one(value);
    }
    match (kind, &mut *value) {
        (Kind::Int | Kind::Uint, Value::Float(number)) if number.abs() < WHOLE_MAX => {
            *value = Value::Int(*number as i64)
        }
        // The conversion saturates, which keeps the meaning of a limit that is never reached.
        (Kind::Uint, Value::Float(number)) => *value = Value::Int(*number as i64),
        (Kind::Texts, Value::List(items)) => items.iter_mut().for_each(convert_text),
        (Kind::TextMap, Value::Map(entries)) => entries.iter_mut().for_each(|entry| convert_text(&mut entry.node)),
        (Kind::TextMap | Kind::Named(_), Value::Blocks(blocks)) => {
            blocks.iter_mut().for_each(|block| convert_value(kind, &mut block.value));
        }
        (Kind::Named(keys), Value::Map(entries)) => {
            entries.iter_mut().for_each(|entry| convert_element(keys, &mut entry.node));
        }
        (Kind::Table(keys) | Kind::Tables(keys), Value::List(items) | Value::Blocks(items)) => {
            items.iter_mut().for_each(|item| convert_element(keys, item));
        }
        (Kind::Table(keys) | Kind::Tables(keys), object) => convert(keys, object),
        _ => {}
    }
}

/// Converts an object in a list or a map, where null is an empty object.
fn convert_element(keys: &'static Keys, element: &mut Node) {
    convert_value(Kind::Table(keys), &mut element.value);
    if element.value == Value::Null {
        element.value = Value::Map(Vec::new());
    }
}

/// Converts a text in a list or a map, where null is an empty text.
fn convert_text(element: &mut Node) {
    unwrap_list_of_one(&mut element.value);
    if element.value == Value::Null {
        element.value = Value::Text(String::new());
    }
}

fn unwrap_list_of_one(value: &mut Value) {
    while let Value::List(items) = value
        && let [only] = &mut items[..]
    {
        *value = std::mem::replace(&mut only.value, Value::Null);
    }
}
