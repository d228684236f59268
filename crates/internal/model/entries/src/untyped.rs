//! Decodes config entries from untyped maps, as users write them in HCL or JSON.
use std::collections::BTreeMap;

use proconsul_msgpack::{EncodeError, GoStr, Shape, Shaped, Value, from_slice, to_vec};
use proconsul_state::entry_rules::{fields_of, refuse_each};
use proconsul_structs::{
    __private::entry_fields,
    config_entry::{ConfigEntry, ConfigEntryResponse},
    newer::has_valid_type,
};
use proconsul_types::WireText;

use crate::{
    loose::{self, Mode},
    refusal::{Within, quoted, refusal, require},
};

/// Reads an entry as people write it in HCL or JSON: see [`Mode::Document`]. The entry is neither normalized nor validated.
///
/// # Errors
/// The kind is missing or unknown, a value has the wrong type, or a key does not exist for that kind.
pub fn from_document(document: &Value) -> Result<ConfigEntry, WireText> {
    let kind = match document.get("Kind").or_else(|| document.get("kind")) {
        Some(Value::Str(kind)) => kind,
        Some(_) => return Err(refusal!("Kind value in payload is not a string")),
        None => return Err(refusal!("Payload does not contain a kind/Kind key at the top level")),
    };
    let (fields, unused) = loose::conform(document, shape_of(kind)?, Mode::Document)?;
    refuse_each(unused.iter().filter(|key| !key.eq_ignore_ascii_case("kind")).map(|key| unknown_key(key)))?;
    typed(kind, &fields)
}

fn unknown_key(key: &str) -> String {
    let hint = match key.to_lowercase() {
        key if key.ends_with("namespace") => ", namespaces are a consul enterprise feature",
        key if key.contains("jwt") => ", api-gateway jwt validation is a consul enterprise feature",
        _ => "",
    };
    format!("invalid config key {}{hint}", quoted(key.as_bytes()))
}

/// Copies an entry with its opaque maps sorted, and without the unknown fields that are nil or the empty string.
pub(crate) fn canonical(entry: &ConfigEntry) -> Result<ConfigEntry, WireText> {
    if let ConfigEntry::BoundApiGateway(_) = entry {
        // Only servers write these.
        return Ok(entry.clone());
    }
    let kind = GoStr::from(&entry.kind());
    let (shape, mut fields) = (shape_of(&kind)?, fields_of(entry));
    require!(!fields.is_nil(), "config entry has too many values, or nests too deep");
    prune(&mut fields, shape)?;
    typed(&kind, &fields)
}

fn prune(value: &mut Value, shape: fn() -> Shape) -> Result<(), WireText> {
    match (shape(), value) {
        (Shape::Optional(content) | Shape::Nested(content), value) => prune(value, content),
        (Shape::Struct(structure), Value::Map(fields)) => {
            let structure = structure();
            let known = |key: &GoStr| key.to_str().and_then(|key| structure.get(key));
            fields.retain(|(key, value)| known(key).is_some() || !(value.is_nil() || value.as_str() == Some("")));
            fields.iter_mut().try_for_each(|(key, value)| {
                if let Some(field) = known(key) {
                    return prune(value, field.shape);
                }
                require!(
                    to_vec(value).is_ok_and(|encoded| has_valid_type(structure.name, key, &encoded)),
                    "cannot store the field {key}: its value does not have the type that the field has in Consul"
                );
                prune(value, entry_fields::find(structure.name, key).map_or(Value::shape, |field| field.shape))
            })
        }
        (Shape::List(item), Value::List(items)) => items.iter_mut().try_for_each(|one| prune(one, item)),
        (Shape::Map(item), Value::Map(pairs)) => pairs.iter_mut().try_for_each(|(_, one)| prune(one, item)),
        (Shape::Any, Value::List(items)) => items.iter_mut().try_for_each(|one| prune(one, shape)),
        (Shape::Any, Value::Map(pairs)) => {
            *pairs = pairs.drain(..).collect::<BTreeMap<_, _>>().into_iter().collect();
            pairs.iter_mut().try_for_each(|(_, one)| prune(one, shape))
        }
        _ => Ok(()),
    }
}

fn shape_of(kind: &GoStr) -> Result<fn() -> Shape, WireText> {
    let arm = match ConfigEntry::shape() {
        Shape::OneOf(kinds) => kinds.arm(&kind.to_str_lossy()),
        _ => None,
    };
    arm.map(|arm| arm.shape).ok_or_else(|| refusal!("invalid config entry kind: {kind}"))
}

/// Decodes the fields as part of an answer of `ConfigEntry.Get`, whose decoder picks the type by the kind.
pub(crate) fn typed(kind: &GoStr, fields: &Value) -> Result<ConfigEntry, WireText> {
    let is_nested = matches!(shape_of(kind)?(), Shape::Nested(_));
    let answer = || -> Result<Vec<u8>, EncodeError> {
        let entry = if is_nested { to_vec(&GoStr::from(to_vec(fields)?))? } else { to_vec(fields)? };
        to_vec(&GoStr::from([to_vec(kind)?, entry, to_vec(&Value::Map(Vec::new()))?].concat()))
    };
    let answer = from_slice::<ConfigEntryResponse>(&answer().within("invalid config entry: ")?);
    Ok(answer.within("invalid config entry: ")?.entry.unwrap_or_default())
}
