//! Structures of the wire protocol, decoded by their type and by their shape.
use proconsul_msgpack::{Shape, internal::find_unknown};
use proconsul_structs::{
    json::{Form, Json},
    registry::{self, TypeRow},
};
use serde_json::Value;

/// Input: Consul's name of a type, a line feed, then bytes of such a value.
///
/// A decoded value survives another encoding and decoding. The type and its shape accept the same bytes and give them the same
/// meaning. JSON in either form loses no known field.
pub fn structures(data: &[u8]) {
    let Some(at) = data.iter().position(|byte| *byte == b'\n') else { return };
    let (name, body) = (&data[..at], &data[at + 1..]);
    let Some(row) = std::str::from_utf8(name).ok().and_then(registry::find) else { return };
    structure(row, body);
}

/// Does the checks of [`structures`] for one type.
pub fn structure(row: &TypeRow, body: &[u8]) {
    let TypeRow { name, shape, recode, .. } = row;
    let typed = recode(body);
    let by_shape = Json::new(Form::Wire).from_wire(shape(), body);
    // A shape accepts any bytes as a protobuf message.
    let message = matches!(shape(), Shape::Proto(_));
    assert!(message || typed.is_ok() == by_shape.is_ok(), "{name}: {typed:?}\n{by_shape:?}");
    // A leader searches the bytes of any write for unknown fields. It refuses the write if the search fails.
    let _refused = find_unknown(shape(), body, |_| ());
    let Ok(written) = typed else { return };
    let again = recode(&written).unwrap_or_else(|error| panic!("{name}: what was written is not read: {error}"));
    assert!(again == written, "{name} changes\n{}\n{}", written.escape_ascii(), again.escape_ascii());
    for form in [Form::Wire, Form::Cli] {
        let json = Json::new(form);
        let value = json.from_wire(shape(), &written).unwrap_or_else(|error| panic!("{name}: {error}"));
        // JSON has one NaN, the wire has many.
        if mentions_nan(&value) {
            return;
        }
        // The type name before an entry may differ from the name inside the entry, and JSON holds only one name.
        if matches!(shape(), Shape::Sequence(..)) {
            if let Ok(bytes) = json.to_wire(shape(), &value) {
                assert!(recode(&bytes).is_ok(), "{name}\n{value}");
            }
            continue;
        }
        if let Ok(bytes) = json.to_wire(shape(), &value) {
            // JSON leaves out the unknown fields that an inner structure has left to its carrier.
            let is_same = bytes == written
                || bytes.len() < written.len() && json.from_wire(shape(), &bytes).is_ok_and(|again| again == value);
            assert!(is_same, "{name}\n{value}\n{}\n{}", written.escape_ascii(), bytes.escape_ascii());
            continue;
        }
        // Fields of a newer peer are shown in JSON, and encoded only with `keep_unknown`. The bytes may differ then, but not their meaning.
        let json = Json { keep_unknown: true, ..json };
        let bytes = json.to_wire(shape(), &value).unwrap_or_else(|error| panic!("{name}: {error}\n{value}"));
        assert_eq!(json.from_wire(shape(), &bytes).ok(), Some(value), "{name}");
    }
}

/// Returns true if a string or key contains `NaN`.
fn mentions_nan(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains("NaN"),
        Value::Array(items) => items.iter().any(mentions_nan),
        Value::Object(entries) => entries.iter().any(|(key, part)| key.contains("NaN") || mentions_nan(part)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}
