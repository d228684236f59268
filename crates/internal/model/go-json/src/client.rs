//! The JSON that Consul's commands print. They encode the structures of Consul's Go client, whose fields differ from the server's.
use proconsul_msgpack::{DecodeError, FieldShape, Shape, StructShape, Time, from_slice};
use proconsul_structs::{
    __private::entry_fields::extended,
    GoDuration,
    json::{Form, from_wire, to_wire},
};
use serde_json::{Map, Value};

/// Rows of structures, by their names in Rust, and of fields, by their keys on the wire. Spaces separate names, and `*` stands for all.
type Table = &'static [(&'static str, &'static str)];

/// Differences between a family of the client's structures and their shapes.
#[derive(Clone, Copy, Debug)]
pub struct ClientRules {
    /// Fields that are printed even when empty. All others have `omitempty`.
    pub kept: Table,
    /// Fields that come first. The others follow in the order of their declaration.
    pub leading: Table,
    /// Fields that are never printed.
    pub hidden: Table,
    /// Durations and times that are always text. Other durations are nanoseconds, and other times have the lossless form.
    pub as_text: Table,
}

impl ClientRules {
    /// Converts the msgpack of a shape, and fails if the bytes have another shape.
    pub fn json(&self, shape: fn() -> Shape, msgpack: &[u8]) -> Result<Value, DecodeError> {
        Ok(self.arranged(from_wire(shape(), Form::Wire, msgpack)?, shape))
    }

    fn arranged(&self, value: Value, shape: fn() -> Shape) -> Value {
        let item = if let Shape::List(item) | Shape::Map(item) = shape() { item } else { shape };
        match (shape(), value) {
            (Shape::Optional(content) | Shape::Nested(content), value) => self.arranged(value, content),
            (Shape::Struct(structure), Value::Object(fields)) => {
                Value::Object(self.arranged_fields(fields, extended(structure())))
            }
            (_, Value::Array(items)) => items.into_iter().map(|one| self.arranged(one, item)).collect(),
            (_, Value::Object(mut pairs)) => {
                pairs.sort_keys();
                pairs.into_iter().map(|(key, one)| (key, self.arranged(one, item))).collect()
            }
            (shape, Value::Number(number)) if number.is_f64() => {
                // The shortest text for the number's precision, as Go prints it: 90, and 33.33.
                let float = number.as_f64().unwrap_or_default();
                let text =
                    if let Shape::Float { bits: 32 } = shape { (float as f32).to_string() } else { float.to_string() };
                Value::Number(text.parse().unwrap_or(number))
            }
            (_, value) => value,
        }
    }

    fn arranged_fields(
        &self,
        mut values: Map<String, Value>,
        StructShape { name, mut fields, .. }: StructShape,
    ) -> Map<String, Value> {
        fields.retain(|field| place_in(self.hidden, name, field).is_none());
        fields.sort_by_key(|field| (place_in(self.leading, name, field).unwrap_or(usize::MAX), field.position));
        let printed = |field: &FieldShape| {
            let value = values.remove(field.key)?;
            let shape = (field.shape)();
            let value = match (shape, value.as_i64()) {
                _ if is_empty(&value, shape) && place_in(self.kept, name, field).is_none() => return None,
                _ if place_in(self.as_text, name, field).is_none() => self.arranged(value, field.shape),
                (Shape::Duration, Some(nanos)) => GoDuration(nanos).to_string().into(),
                _ => time_text(&value).map_or(value, Value::from),
            };
            Some((field.key.to_owned(), value))
        };
        fields.iter().filter_map(printed).collect()
    }
}

/// Returns the position of a field in its structure's row of a table.
fn place_in(table: Table, structure: &str, field: &FieldShape) -> Option<usize> {
    let position = |names: &str, wanted: &str| names.split(' ').position(|name| name == wanted || name == "*");
    table
        .iter()
        .find_map(|(structures, fields)| position(structures, structure).and_then(|_| position(fields, field.key)))
}

/// Returns a time in RFC 3339. The lossless form has bytes for a local zone without an offset, in which most of Consul's servers run.
fn time_text(time: &Value) -> Option<String> {
    Some(from_slice::<Time>(&to_wire(Shape::Time, Form::Wire, time).ok()?).ok()?.to_string())
}

/// True for what Go's `omitempty` leaves out. A structure, and a pointer to zero, are not empty.
fn is_empty(value: &Value, shape: Shape) -> bool {
    match (value, shape) {
        (Value::Null | Value::Bool(false), _) => true,
        (Value::String(text), _) => text.is_empty(),
        (Value::Array(items), _) => items.is_empty(),
        (Value::Object(pairs), Shape::Optional(content)) => pairs.is_empty() && matches!(content(), Shape::Map(_)),
        (Value::Number(number), Shape::Int { .. } | Shape::Duration) => number.as_i64() == Some(0),
        _ => false,
    }
}
