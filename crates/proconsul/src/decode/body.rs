//! Bodies as JSON: by the shape of their type if it is known, else by the bytes alone.
use proconsul_decode::{Body, Encoding};
use proconsul_msgpack::Shape;
use proconsul_structs::{
    json::{Form, Json, Protobuf},
    registry,
};
use serde_json::{Value, json};

use super::{protobuf::Messages, secret};

/// Most bytes of an unknown body that are shown.
const HEX_BYTES_MAX: usize = 64;

/// Message whose entries are events of their own.
const APPEND_ENTRIES: &str = "raft.AppendEntriesRequest";

/// Converter of bodies to JSON.
#[derive(Debug)]
pub(super) struct Bodies {
    form: Form,
    secrets: bool,
}

/// Body as JSON.
pub(super) struct Rendered {
    /// `None` if there is no body.
    pub(super) json: Option<Value>,
    /// Reason why the bytes do not fit the body's type, if they do not.
    pub(super) mismatch: Option<String>,
}

impl Bodies {
    pub(super) fn new(wire: bool, secrets: bool) -> Self {
        Self { form: if wire { Form::Wire } else { Form::Cli }, secrets }
    }

    pub(super) fn show(&self, body: &Body) -> Rendered {
        let (json, mismatch) = match body.encoding {
            Encoding::Nothing => (None, None),
            Encoding::Msgpack => self.msgpack(body),
            Encoding::Protobuf => self.protobuf(body),
            Encoding::Compressed => (Some(self.hex(&body.bytes)), Some("compressed".to_owned())),
            Encoding::Opaque => (Some(self.hex(&body.bytes)), None),
        };
        Rendered { json, mismatch }
    }

    fn hidden(&self, shape: Shape, mut json: Value) -> Value {
        if !self.secrets {
            secret::hide_in_body(shape, &mut json);
        }
        json
    }

    fn msgpack(&self, body: &Body) -> (Option<Value>, Option<String>) {
        let reader = Json { protobuf: Some(&Messages), ..Json::new(self.form) };
        let ours = registry::find(body.type_name).map(|row| (row.shape)());
        let known = ours.or_else(|| proconsul_decode::raft_shape(body.type_name));
        let read = |shape| reader.from_wire(shape, &body.bytes).map(|json| self.hidden(shape, json));
        match read(known.unwrap_or(Shape::Any)) {
            Ok(mut json) => {
                // Each entry is a separate event, so only their number is shown.
                if body.type_name == APPEND_ENTRIES
                    && let Some(entries) = json.get_mut("Entries")
                {
                    *entries = entries.as_array().map_or(0, Vec::len).into();
                }
                (Some(json), None)
            }
            Err(error) => {
                let why = error.wire_text().to_string();
                // It may still be valid msgpack.
                (Some(read(Shape::Any).unwrap_or_else(|_| self.hex(&body.bytes))), Some(why))
            }
        }
    }

    fn protobuf(&self, body: &Body) -> (Option<Value>, Option<String>) {
        match Messages.to_json(body.type_name, &body.bytes) {
            Some(json) => (Some(self.hidden(Shape::Proto(body.type_name), json)), None),
            None => (Some(self.hex(&body.bytes)), Some(format!("no message that is known here {}", body.type_name))),
        }
    }

    /// First bytes of an unknown body in hex, and its length. Any of the bytes may be a secret.
    fn hex(&self, bytes: &[u8]) -> Value {
        let digits = || bytes.iter().take(HEX_BYTES_MAX).map(|byte| format!("{byte:02x}")).collect();
        let shown: String = if self.secrets { digits() } else { secret::HIDDEN.to_owned() };
        json!({"$hex": shown, "$bytes": bytes.len()})
    }
}

/// Removes fields that are zero, and so most likely not set by the sender.
pub(super) fn without_zeros(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, value)| (name, without_zeros(value)));
            Value::Object(fields.filter(|(_, value)| !is_zero(value)).collect())
        }
        Value::Array(items) => Value::Array(items.into_iter().map(without_zeros).collect()),
        other => other,
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty() || text == "0s" || text == "0001-01-01T00:00:00Z",
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}
