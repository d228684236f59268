//! Decodes untyped values into structures, with the conversions and error texts of Go's `mapstructure`.
//!
//! Keys match fields in any letter case, nil leaves a field at its default, and all faults are reported together.
mod scalar; // converts scalar values

use proconsul_msgpack::{GoStr, Shape, Shaped, StructShape, Value};
use proconsul_structs::{__private::entry_fields, json::same_name, proxy::Opaque};
use proconsul_types::WireText;
use serde::de::DeserializeOwned;

use crate::refusal::{Within, require};

/// Tolerance of a decoding. Each mode accepts everything that the previous mode accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Only numbers are converted, among each other.
    Strict,
    /// Text, numbers and truth values are converted; a single value counts as a list, and a list of maps as one map.
    Weak,
    /// A list of one item counts as that item, since HCL makes a list of every block.
    Blocks,
    /// Keys may be in snake case, and durations and times may be text.
    Document,
}

/// Decodes a structure. Keys that it has no field for are ignored.
///
/// # Errors
/// Values do not fit their fields.
pub fn decode<T: Shaped + DeserializeOwned>(value: &Value, mode: Mode) -> Result<T, WireText> {
    let (fields, _) = conform(value, T::shape, mode)?;
    proconsul_msgpack::from_slice(&proconsul_msgpack::to_vec(&fields).within("")?).within("")
}

/// Copies opaque settings into one value.
pub fn map_of(settings: &Opaque) -> Value {
    Value::Map(settings.clone().into_iter().flatten().collect())
}

/// Converts a value to the wire form of a type. Also returns the paths of the keys that no field took.
pub(crate) fn conform(value: &Value, shape: fn() -> Shape, mode: Mode) -> Result<(Value, Vec<String>), WireText> {
    let mut walk = Walk { mode, faults: Vec::new(), unused: Vec::new() };
    let converted = walk.value("", value, shape);
    walk.faults.sort();
    require!(walk.faults.is_empty(), "{} error(s) decoding:\n\n* {}", walk.faults.len(), walk.faults.join("\n* "));
    Ok((converted, walk.unused))
}

struct Walk {
    mode: Mode,
    faults: Vec<String>,
    unused: Vec<String>,
}

impl Walk {
    fn value(&mut self, path: &str, value: &Value, shape: fn() -> Shape) -> Value {
        let (is_weak, has_blocks) = (self.mode >= Mode::Weak, self.mode >= Mode::Blocks);
        match (shape(), value) {
            (_, Value::Nil) => Value::Nil,
            (Shape::Optional(content) | Shape::Nested(content), _) => self.value(path, value, content),
            (Shape::List(item), Value::List(items)) => Value::List(self.items(path, items, item)),
            (Shape::List(_), Value::Map(pairs)) if is_weak && pairs.is_empty() => Value::List(Vec::new()),
            (Shape::List(item), _) if is_weak => Value::List(self.items(path, std::slice::from_ref(value), item)),
            (Shape::List(_), _) => {
                self.fault(format!("'{path}': source data must be an array or slice, got {}", scalar::go_kind(value)))
            }
            (Shape::Any, Value::List(one)) if has_blocks && one.len() == 1 => without_blocks(&one[0]),
            (Shape::Any, _) => value.clone(),
            (_, Value::List(one)) if has_blocks && one.len() == 1 => self.value(path, &one[0], shape),
            (Shape::Struct(structure), Value::Map(pairs)) => {
                self.structure(path, pairs, &entry_fields::extended(structure()))
            }
            (Shape::Map(item), Value::Map(pairs)) => {
                let pair =
                    |(key, one): &(GoStr, Value)| (key.clone(), self.value(&format!("{path}[{key}]"), one, item));
                Value::Map(pairs.iter().map(pair).collect())
            }
            (Shape::Map(_), Value::List(parts)) if is_weak => {
                let pairs = |part| if let Value::Map(pairs) = part { pairs } else { Vec::new() };
                Value::Map(self.items(path, parts, shape).into_iter().flat_map(pairs).collect())
            }
            (Shape::Struct(_) | Shape::Map(_), _) => {
                self.fault(format!("'{path}' expected a map, got '{}'", scalar::go_kind(value)))
            }
            (shape, _) => scalar::convert(path, value, shape, self.mode).unwrap_or_else(|fault| self.fault(fault)),
        }
    }

    fn items(&mut self, path: &str, items: &[Value], shape: fn() -> Shape) -> Vec<Value> {
        items.iter().enumerate().map(|(at, item)| self.value(&format!("{path}[{at}]"), item, shape)).collect()
    }

    fn structure(&mut self, path: &str, pairs: &[(GoStr, Value)], shape: &StructShape) -> Value {
        let dot = if path.is_empty() { "" } else { "." };
        let (mut fields, mut taken) = (Vec::new(), vec![false; pairs.len()]);
        for field in &shape.fields {
            let exact = pairs.iter().rposition(|(key, _)| key == field.key);
            let similar = || pairs.iter().position(|(key, _)| self.names(&key.to_str_lossy(), shape.name, field.key));
            let Some(at) = exact.or_else(similar) else { continue };
            taken[at] = true;
            let value = self.value(&format!("{path}{dot}{}", field.key), &pairs[at].1, field.shape);
            // Newer clients send the zero values of newer fields, which must not change an entry's hash.
            let is_newer = entry_fields::find(shape.name, field.key.as_bytes()).is_some();
            if !(is_newer && entry_fields::is_unset(field.shape, &value)) {
                fields.push((field.key.into(), value));
            }
        }
        let left = pairs.iter().zip(taken).filter(|(pair, taken)| !taken && !is_empty_tenancy(pair));
        self.unused.extend(left.map(|((key, _), _)| format!("{path}{dot}{key}")));
        Value::Map(fields)
    }

    /// True if the key is another spelling of a structure's field.
    fn names(&self, key: &str, structure: &str, field: &str) -> bool {
        match self.mode {
            Mode::Document => {
                same_name(key, field) || (structure, field, key) == ("ServiceConsumer", "Peer", "peer_name")
            }
            _ => key.eq_ignore_ascii_case(field),
        }
    }

    fn fault(&mut self, text: String) -> Value {
        self.faults.push(text);
        Value::Nil
    }
}

/// True for an empty namespace or partition, which templates for both editions of Consul write.
fn is_empty_tenancy((key, value): &(GoStr, Value)) -> bool {
    value.as_str() == Some("") && (key.eq_ignore_ascii_case(b"namespace") || key.eq_ignore_ascii_case(b"partition"))
}

/// Copies an opaque value. Within its maps, a list of one item becomes that item.
fn without_blocks(value: &Value) -> Value {
    let member = |value: &Value| match value {
        Value::List(one) if one.len() == 1 => without_blocks(&one[0]),
        other => without_blocks(other),
    };
    match value {
        Value::Map(pairs) => Value::Map(pairs.iter().map(|(key, value)| (key.clone(), member(value))).collect()),
        Value::List(items) => Value::List(items.iter().map(without_blocks).collect()),
        scalar => scalar.clone(),
    }
}
