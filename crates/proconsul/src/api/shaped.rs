//! Converts between encoded structures and the JSON of the HTTP API, guided by each structure's `Shape`, its run-time type description.
use anyhow::Result;
use proconsul_msgpack::{Shape, Time};
use proconsul_structs::{
    __private::entry_fields::extended,
    json::{Form, from_payload, from_wire, to_wire},
};
use serde_json::{Map, Value};

/// Converts an encoded structure to JSON without the fields that have their zero value, as Consul's commands send it.
///
/// # Errors
/// The bytes do not have this shape.
pub(crate) fn payload(shape: Shape, encoded: &[u8]) -> Result<Value> {
    Ok(retained(shape, from_wire(shape, Form::Cli, encoded)?, |shape, value| !is_zero(shape, value)))
}

/// Encodes the JSON of a response. Fields that the shape does not have are dropped, as a newer agent may send more.
///
/// # Errors
/// A field has another type.
pub(crate) fn encoded(shape: Shape, response: Value) -> Result<Vec<u8>> {
    Ok(to_wire(shape, Form::Cli, &retained(shape, from_payload(shape, response), |_, _| true))?)
}

/// Keeps the known fields of all structures in a value for which `keep` is true. Values without a type stay as they are.
fn retained(shape: Shape, value: Value, keep: fn(Shape, &Value) -> bool) -> Value {
    match (shape, value) {
        (Shape::Optional(inner) | Shape::Nested(inner), value) => retained(inner(), value, keep),
        (Shape::List(inner), Value::Array(items)) => {
            items.into_iter().map(|item| retained(inner(), item, keep)).collect()
        }
        (Shape::Map(inner), Value::Object(pairs)) => {
            pairs.into_iter().map(|(key, value)| (key, retained(inner(), value, keep))).collect()
        }
        (Shape::Struct(structure) | Shape::Sequence(_, structure), Value::Object(fields)) => {
            let structure = extended(structure());
            let kept = |(name, value): (String, Value)| {
                // The variables of a templated policy have a name in lower case.
                let field = structure.fields.iter().find(|field| field.key.eq_ignore_ascii_case(&name))?;
                let value = retained((field.shape)(), value, keep);
                keep((field.shape)(), &value).then_some((name, value))
            };
            fields.into_iter().filter_map(kept).collect()
        }
        (Shape::OneOf(kinds), Value::Object(fields)) => {
            let word = fields.get(kinds.tag).cloned().unwrap_or_default();
            let Some(arm) = word.as_str().and_then(|word| kinds.arm(word)) else { return Value::Object(fields) };
            let mut value = retained((arm.shape)(), Value::Object(fields), keep);
            value[kinds.tag] = word;
            value
        }
        (_, value) => value,
    }
}

/// Returns true for Go's zero value. A pointer to zero is none: `MaxConnections = 0` differs from no limit.
fn is_zero(shape: Shape, value: &Value) -> bool {
    match shape {
        _ if value.is_null() => true,
        Shape::Bool => value == false,
        Shape::Int { .. } | Shape::Float { .. } => value.as_f64() == Some(0.0),
        Shape::Text | Shape::Words(_) => value == "",
        Shape::Duration => value == "0s",
        Shape::Time => value.as_str().and_then(|text| text.parse::<Time>().ok()).is_some_and(|time| time.is_zero()),
        Shape::Struct(_) => value.as_object().is_some_and(Map::is_empty),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::Shaped;
    use proconsul_structs::config_entry::ConfigEntryResponse;
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_fields_and_zero_values_are_dropped_but_not_a_pointer_to_zero_or_an_untyped_zero() {
        let defaults = json!({"Limits": {"MaxConnections": 0}});
        let extensions = json!([{"Name": "a", "Arguments": {"b": 0, "c": ""}}]);
        let entry = json!({"Kind": "service-defaults", "Name": "web", "UpstreamConfig": {"Defaults": defaults}, "EnvoyExtensions": extensions});
        let mut sent = entry.clone();
        sent["Protocol"] = "".into();
        sent["UpstreamConfig"]["Newer"] = true.into();
        let shape = ConfigEntryResponse::shape();
        let bytes = encoded(shape, json!({"Entry": sent})).unwrap();
        assert_eq!(payload(shape, &bytes).unwrap(), json!({"Entry": entry}));
    }
}
