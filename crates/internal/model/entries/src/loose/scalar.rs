//! Converts numbers, strings, booleans, durations and times. An error names a value's type as Go does.
use proconsul_hil::go_value;
use proconsul_msgpack::{GoStr, Shape, Time, Value};
use proconsul_structs::GoDuration;

use super::Mode;
use crate::refusal::quoted;

/// Converts a value to the wire form of a scalar type.
pub(super) fn convert(path: &str, value: &Value, shape: Shape, mode: Mode) -> Result<Value, String> {
    let is_weak = mode >= Mode::Weak;
    let number = match value {
        Value::Int(number) => Some(*number as f64),
        Value::Uint(number) => Some(*number as f64),
        Value::F32(number) => Some(f64::from(*number)),
        Value::F64(number) => Some(*number),
        Value::Bool(truth) if is_weak => Some(f64::from(u8::from(*truth))),
        _ => None,
    };
    Ok(match (shape, value, number) {
        (Shape::Text | Shape::Words(_) | Shape::Bytes, Value::Str(_), _) | (Shape::Bool, Value::Bool(_), _) => {
            value.clone()
        }
        (Shape::Duration | Shape::Time, Value::Str(text), _) if mode == Mode::Document => {
            parse_time(text, shape).map_err(|cause| format!("error decoding '{path}': {cause}"))?
        }
        (Shape::Bool | Shape::Int { .. } | Shape::Duration | Shape::Float { .. }, Value::Str(text), _) if is_weak => {
            parse(path, text, shape)?
        }
        (Shape::Text | Shape::Words(_), _, Some(number)) if is_weak => Value::Str(number.to_string().into()),
        (Shape::Bool, _, Some(number)) if is_weak => Value::Bool(number != 0.0),
        (Shape::Float { .. }, _, Some(number)) => Value::F64(number),
        (Shape::Int { signed: false, bits }, _, Some(number)) if is_weak && number < 0.0 => {
            Value::Uint((number as i64).cast_unsigned() & (u64::MAX >> (64 - bits)))
        }
        (Shape::Int { signed: false, .. }, _, Some(number)) if number < 0.0 => {
            let decimals = if matches!(value, Value::Int(_)) { 0 } else { 6 };
            return Err(format!("cannot parse '{path}', {number:.decimals$} overflows uint"));
        }
        (Shape::Int { .. } | Shape::Duration, Value::Int(_) | Value::Uint(_), _) => value.clone(),
        (Shape::Int { .. } | Shape::Duration, _, Some(number)) => Value::Int(number as i64),
        _ => {
            let (expected, got, shown) = (expected_type(shape), go_value::type_name(value), go_value::value(value));
            return Err(format!(
                "'{path}' expected type '{expected}', got unconvertible type '{got}', value: '{shown}'"
            ));
        }
    })
}

fn parse_time(text: &GoStr, shape: Shape) -> Result<Value, String> {
    if let Shape::Duration = shape {
        return GoDuration::parse_as_go(text).map(|span| Value::Int(span.0));
    }
    let (bytes, length) = text.to_str_lossy().parse::<Time>().map_err(|cause| cause.to_string())?.to_binary();
    Ok(Value::Str(bytes[..length].into()))
}

fn parse(path: &str, text: &GoStr, shape: Shape) -> Result<Value, String> {
    let word = if text.is_empty() { "0".into() } else { text.to_str_lossy() };
    let (kind, parsed) = match shape {
        Shape::Bool => ("Bool", proconsul_bexpr::go_bool(word.as_bytes()).ok().map(Value::Bool)),
        Shape::Float { .. } => ("Float", word.parse().ok().map(Value::F64)),
        Shape::Int { signed: false, .. } => ("Uint", word.parse().ok().map(Value::Uint)),
        _ => ("Int", word.parse().ok().map(Value::Int)),
    };
    let (name, text) = (kind.to_lowercase(), quoted(text));
    parsed
        .ok_or_else(|| format!("cannot parse '{path}' as {name}: strconv.Parse{kind}: parsing {text}: invalid syntax"))
}

fn expected_type(shape: Shape) -> &'static str {
    match shape {
        Shape::Bool => "bool",
        Shape::Int { signed: true, .. } => "int",
        Shape::Int { bits: 32, .. } => "uint32",
        Shape::Int { .. } => "uint64",
        Shape::Float { .. } => "float32",
        Shape::Duration => "time.Duration",
        Shape::Time => "time.Time",
        Shape::Words(words) => words.name,
        _ => "string",
    }
}

/// Kind of a value's type, as Go's reflection names it.
pub(super) fn go_kind(value: &Value) -> &'static str {
    match value {
        Value::List(_) => "slice",
        Value::Map(_) => "map",
        scalar => go_value::type_name(scalar),
    }
}
