//! Conversion of requests and replies between JSON and the wire, by the shapes of their types.
use anyhow::{Context, Result};
use proconsul_msgpack::{Shape, StructShape};
use proconsul_structs::{
    json::{self, Json},
    registry,
};
use prost_reflect::{DynamicMessage, SerializeOptions};
use serde_json::Value;

use crate::decode::protobuf::{Messages, pool};

pub(super) use json::Form;

/// Form of JSON for the flag `--wire-json`.
pub(super) fn form(wire: bool) -> Form {
    if wire { Form::Wire } else { Form::Cli }
}

/// Shape of Consul's type with this name.
///
/// # Errors
/// There is no such type here.
pub(super) fn shape(name: &str) -> Result<Shape> {
    let row = registry::find(name).with_context(|| format!("there is nothing known about {name}"))?;
    Ok((row.shape)())
}

/// Fields of the type with this name; `None` if it has none.
pub(super) fn fields(name: &str) -> Option<StructShape> {
    fields_of(shape(name).ok()?)
}

/// Fields of a shape; `None` if it has none.
pub(super) fn fields_of(shape: Shape) -> Option<StructShape> {
    match shape {
        Shape::Struct(fields) | Shape::Sequence(_, fields) => Some(fields()),
        Shape::Optional(inner) | Shape::Nested(inner) => fields_of(inner()),
        _ => None,
    }
}

/// Converts a request in the form of Consul's HTTP API to the names and types that [`encode`] expects; one in the form of the wire
/// is returned unchanged.
///
/// # Errors
/// There is no such type here.
pub(super) fn accepted(name: &str, request: Value, form: Form) -> Result<Value> {
    Ok(if form == Form::Cli { json::from_payload(shape(name)?, request) } else { request })
}

/// Encodes a value for the wire.
///
/// # Errors
/// The value does not fit the type. The error names the field, and the field that was probably meant.
pub(super) fn encode(name: &str, value: &Value, form: Form) -> Result<Vec<u8>> {
    Ok(reader(form).to_wire(shape(name)?, value)?)
}

/// Decodes received bytes to JSON.
///
/// # Errors
/// The bytes are not of this type.
pub(super) fn decode(name: &str, bytes: &[u8], form: Form) -> Result<Value> {
    reader(form).from_wire(shape(name)?, bytes).map_err(|error| anyhow::Error::msg(error.wire_text().into_owned()))
}

/// Builds a value of this type with every field filled in. `kind` chooses among structures that have several kinds.
pub(super) fn example(shape: Shape, form: Form, kind: Option<&str>) -> Value {
    if let Shape::Proto(message) = shape {
        return example_of_message(message).unwrap_or(Value::Null);
    }
    let mut example = json::example(shape, form);
    if let Some(kind) = kind {
        choose(&mut example, shape, form, kind);
    }
    example
}

/// Collects the names of kinds of structures in a shape, or in its fields.
pub(super) fn kinds(shape: Shape, words: &mut Vec<&'static str>) {
    match within(shape) {
        Shape::OneOf(of) => words.extend(of.arms.iter().map(|arm| arm.word)),
        shape => {
            let fields = fields_of(shape).map(|of| of.fields).unwrap_or_default();
            for field in fields {
                if let Shape::OneOf(of) = within((field.shape)()) {
                    words.extend(of.arms.iter().map(|arm| arm.word));
                }
            }
        }
    }
}

/// Replaces structures in an example by ones of this kind, in the places that [`kinds`] searches.
fn choose(example: &mut Value, shape: Shape, form: Form, kind: &str) {
    if let Value::Array(items) = example {
        items.iter_mut().for_each(|item| choose(item, within(shape), form, kind));
        return;
    }
    if let Shape::OneOf(of) = within(shape) {
        let Some(arm) = of.arm(kind) else { return };
        *example = json::example((arm.shape)(), form);
        if let Value::Object(fields) = example {
            fields.insert(of.tag.to_owned(), kind.into());
        }
        return;
    }
    for field in fields_of(within(shape)).map(|of| of.fields).unwrap_or_default() {
        let inner = (field.shape)();
        if let (Some(value), Shape::OneOf(_)) = (example.get_mut(field.key), within(inner)) {
            choose(value, inner, form, kind);
        }
    }
}

/// Shape inside optional values, lists and maps.
fn within(shape: Shape) -> Shape {
    match shape {
        Shape::Optional(inner) | Shape::Nested(inner) | Shape::List(inner) | Shape::Map(inner) => within(inner()),
        shape => shape,
    }
}

/// Converter that knows the protobuf messages, too.
fn reader(form: Form) -> Json<'static> {
    Json { protobuf: Some(&Messages), ..Json::new(form) }
}

/// Protobuf message with every field, set to zero.
fn example_of_message(name: &str) -> Option<Value> {
    let message = DynamicMessage::new(pool().get_message_by_name(name)?);
    let options = SerializeOptions::new().skip_default_fields(false).stringify_64_bit_integers(false);
    message.serialize_with_options(serde_json::value::Serializer, &options).ok()
}
