//! Hides secrets, so that shared output does not reveal a cluster's keys. `--secrets` shows them.
//!
//! The definition of a field says whether it is a secret: a structure's field by its type, and a protobuf message's field by its option
//! `debug_redact`. So the JSON of a body is walked together with its type. In a body of an unknown type, a string is shown only if its
//! object matches known types and none of them has a secret in that field. So the secrets of a new structure are hidden too.
mod configured; // the values of configured headers, and the passwords in URLs
mod known_types; // the fields of all structures and messages
#[cfg(test)]
mod tests;

use proconsul_msgpack::{Shape, StructShape};
use prost_reflect::MessageDescriptor;
use serde_json::{Map, Value};

use self::{
    configured::hide_configured,
    known_types::{KNOWN, is_redacted},
};
use super::protobuf::{WELL_KNOWN, contained, pool};

/// Replacement for a secret.
pub(super) const HIDDEN: &str = "<hidden>";

/// Key of the system metadata entry whose value is the servers' own token. The values of other entries are no secrets.
const SERVER_TOKEN: &str = "server-management-token";

/// Hides the secrets in the JSON of a msgpack value.
pub(super) fn hide_in_body(shape: Shape, body: &mut Value) {
    if matches!(shape, Shape::Any) {
        hide_unknown_texts(body);
    }
    hide(shape, body);
    hide_configured(body);
}

/// Hides each text of a value, unless it is a field of an object that fits known types, none of which has a secret there.
fn hide_unknown_texts(value: &mut Value) {
    match value {
        Value::String(_) => replace(value),
        Value::Array(items) => items.iter_mut().for_each(hide_unknown_texts),
        Value::Object(fields) => {
            let keys: Vec<String> = fields.keys().cloned().collect();
            let fits = KNOWN.candidates(&keys);
            let is_harmless = |key: &str, value: &Value| value.is_string() && !fits.may_be_secret(key);
            fields.iter_mut().filter(|(key, it)| !is_harmless(key, it)).for_each(|(_, it)| hide_unknown_texts(it));
        }
        _ => {}
    }
}

fn hide(shape: Shape, value: &mut Value) {
    match (shape, value) {
        (Shape::Optional(inner) | Shape::Nested(inner), value) => hide(inner(), value),
        (Shape::List(item), Value::Array(items)) => items.iter_mut().for_each(|it| hide(item(), it)),
        (Shape::Map(item), value) if matches!(item(), Shape::Any | Shape::Text) => hide_untyped(value),
        (Shape::Map(item) | Shape::Pairs(_, item), Value::Object(items)) => {
            items.values_mut().for_each(|it| hide(item(), it));
        }
        (Shape::Map(item) | Shape::Pairs(_, item), Value::Array(pairs)) => {
            pairs.iter_mut().filter_map(|pair| pair.get_mut(1)).for_each(|it| hide(item(), it));
        }
        (Shape::Struct(of) | Shape::Sequence(_, of), Value::Object(fields)) => hide_in_structure(&of(), fields),
        (Shape::OneOf(of), value) => {
            let arm = value[of.tag].as_str().and_then(|word| of.arm(word));
            hide(arm.map_or(Shape::Any, |arm| (arm.shape)()), value);
        }
        (Shape::Proto(name), value) => match pool().get_message_by_name(name).filter(|_| value.is_object()) {
            Some(message) => hide_in_message(&message, value),
            None => replace(value),
        },
        (Shape::Any, value) => hide_untyped(value),
        _ => {}
    }
}

fn hide_in_structure(of: &StructShape, fields: &mut Map<String, Value>) {
    hide_server_token(fields);
    for (key, value) in fields {
        match of.get(key) {
            Some(field) if field.is_secret => replace(value),
            Some(field) => hide((field.shape)(), value),
            None if KNOWN.is_name_of_a_secret(key) => replace(value),
            None => hide_untyped(value),
        }
    }
}

fn hide_in_message(of: &MessageDescriptor, value: &mut Value) {
    let Some(of) = contained(of, value).filter(|of| of.package_name() != WELL_KNOWN) else {
        return hide_untyped(value);
    };
    for (key, value) in value.as_object_mut().into_iter().flatten() {
        let Some(field) = of.get_field_by_json_name(key) else { continue };
        let item = field.kind().as_message().filter(|_| field.is_map()).map(MessageDescriptor::map_entry_value_field);
        match (item.as_ref().unwrap_or(&field).kind().as_message(), value) {
            (_, value) if is_redacted(&field) => replace(value),
            (Some(of), Value::Object(items)) if field.is_map() => {
                items.values_mut().for_each(|it| hide_in_message(of, it));
            }
            (Some(of), Value::Array(items)) => items.iter_mut().for_each(|it| hide_in_message(of, it)),
            (Some(of), value) => hide_in_message(of, value),
            (None, _) => {}
        }
    }
}

/// Hides what may be a secret in a value that has no type, such as a proxy's free-form settings.
fn hide_untyped(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(hide_untyped),
        Value::Object(fields) => {
            hide_server_token(fields);
            let keys: Vec<String> = fields.keys().cloned().collect();
            for (key, value) in fields {
                match key.as_str() {
                    // Raw bytes may be a nested structure, and the pairs of an irregular map may be its fields.
                    "$bytes" | "$map" => replace(value),
                    key if KNOWN.is_name_of_a_secret(key) && KNOWN.candidates(&keys).may_be_secret(key) => {
                        replace(value)
                    }
                    _ => hide_untyped(value),
                }
            }
        }
        _ => {}
    }
}

fn hide_server_token(fields: &mut Map<String, Value>) {
    if fields.get("Key").is_some_and(|key| key == SERVER_TOKEN) {
        fields.get_mut("Value").into_iter().for_each(replace);
    }
}

/// Replaces a secret. An empty one stays, since it matters that a request has no token.
fn replace(value: &mut Value) {
    if !(value.is_null() || *value == "" || value.as_object().is_some_and(Map::is_empty)) {
        *value = HIDDEN.into();
    }
}
