//! Normalizes a request body of Consul's HTTP API to the strict JSON that [`super::Json::to_wire`] takes.
//!
//! The rules follow what Consul's decoders accept. Go's `encoding/json` matches names case-insensitively, and some of Consul's structs
//! add aliases in `UnmarshalJSON`. Config entries are decoded by mapstructure, which converts strings to numbers and single values to
//! lists.

use std::collections::BTreeSet;

use proconsul_msgpack::{OneOf, Shape, StructShape, internal::base64};
use serde_json::{Map, Value};

use super::{
    Form,
    forms::{bytes_to_json, shown},
};
use crate::__private::entry_fields::extended;

/// Alternative field names that the HTTP API accepts, beyond differences in case and underscores, as (struct, lowercase alias, field).
const ALIASES: &[(&str, &str, &str)] = &[
    ("CheckType", "args", "ScriptArgs"),
    ("DirEntry", "index", "ModifyIndex"),
    ("ServiceConsumer", "peername", "Peer"),
];

/// JSON keys that the HTTP API accepts in a request body but ignores, as (struct, lowercase key).
const IGNORED_NAMES: &[(&str, &str)] = &[("CheckType", "serviceid"), ("DeregisterRequest", "address")];

/// Structs whose HTTP request body has the fields of a nested struct at its top level, as (struct, field that holds the nested struct).
const FLATTENED: &[(&str, &str)] = &[("TxnKvOp", "DirEnt")];

/// Structs whose HTTP request body is a bare JSON array, as (struct, field that receives the array).
const BARE_LISTS: &[(&str, &str)] = &[("TxnRequest", "Ops")];

/// The name of the only tagged union whose JSON is weakly typed, so that, for example, a string is accepted where a number is expected.
const LOOSELY_TYPED: &str = "ConfigEntry";

/// The smallest numeric `LockDelay` of a session that is read as nanoseconds. A smaller number is read as seconds, as in Consul.
const LOCK_DELAY_NANOS_MIN: i64 = 1000;

/// Returns true if two field names are equal when ASCII case and underscores are ignored.
pub fn same_name(a: &str, b: &str) -> bool {
    let letters = |name: &str| {
        name.bytes().filter(|letter| *letter != b'_').map(|letter| letter.to_ascii_lowercase()).collect::<Vec<_>>()
    };
    letters(a) == letters(b)
}

/// Normalizes a request body of Consul's HTTP API to the strict JSON for the type `shape`.
///
/// Field names may be in any case, with or without underscores, and the API's aliases are accepted. If a field is given under several
/// spellings, its exact name takes precedence. Anything unrecognized is left unchanged, for [`super::Json::to_wire`] to reject.
///
/// ```
/// use proconsul_msgpack::Shaped;
/// use proconsul_structs::{catalog::RegisterRequest, json::from_payload};
/// use serde_json::json;
///
/// let payload = json!({"node": "a", "Service": {"service": "web", "tagged_addresses": {"lan": {"address": "10.0.0.1"}}}});
/// let wanted = json!({"Node": "a", "Service": {"Service": "web", "TaggedAddresses": {"lan": {"Address": "10.0.0.1"}}}});
/// assert_eq!(from_payload(RegisterRequest::shape(), payload), wanted);
/// ```
pub fn from_payload(shape: Shape, payload: Value) -> Value {
    value(shape, payload, false)
}

/// Normalizes the JSON value `given` for the type `shape`. If `loose` is true, a value of another JSON type is coerced where possible.
fn value(shape: Shape, given: Value, loose: bool) -> Value {
    match (shape, given) {
        (_, Value::Null) => Value::Null,
        (Shape::Optional(inner) | Shape::Nested(inner), given) => value(inner(), given, loose),
        (Shape::List(inner), Value::Array(items)) => {
            items.into_iter().map(|item| value(inner(), item, loose)).collect()
        }
        (Shape::List(inner), given) if loose => Value::Array(vec![value(inner(), given, loose)]),
        (Shape::Map(inner), Value::Object(fields)) => {
            Value::Object(fields.into_iter().map(|(name, given)| (name, value(inner(), given, loose))).collect())
        }
        (Shape::Struct(of) | Shape::Sequence(_, of), Value::Object(given)) => fields(&extended(of()), given, loose),
        (Shape::Struct(of), Value::Array(mut items)) => {
            let of = of();
            match BARE_LISTS.iter().find(|(structure, _)| *structure == of.name) {
                Some((_, field)) => fields(&of, Map::from_iter([((*field).to_owned(), Value::Array(items))]), loose),
                None if loose && items.len() == 1 => value(shape, items.remove(0), loose),
                None => Value::Array(items),
            }
        }
        (Shape::OneOf(of), Value::Object(given)) => one_of(of, given, loose || of.name == LOOSELY_TYPED),
        (shape, given) if loose => scalar(shape, given),
        (_, given) => given,
    }
}

/// Normalizes a JSON object for the struct `of`: renames each key to its field's exact name, and normalizes the values.
fn fields(of: &StructShape, given: Map<String, Value>, loose: bool) -> Value {
    let mut fields = Map::new();
    let mut exact = BTreeSet::new();
    let flat = FLATTENED.iter().find(|(structure, _)| *structure == of.name).and_then(|(_, field)| of.get(field));
    let mut within = Map::new();
    for (name, given) in given {
        if IGNORED_NAMES.iter().any(|(structure, ignored)| *structure == of.name && same_name(ignored, &name)) {
            continue;
        }
        let Some((key, is_exact)) = key(of, &name) else {
            if flat.is_some_and(|field| has_field((field.shape)(), &name)) { &mut within } else { &mut fields }
                .insert(name, given);
            continue;
        };
        if !is_exact && exact.contains(key) {
            continue;
        }
        if is_exact {
            exact.insert(key);
        }
        let shape = of.get(key).map_or(Shape::Any, |field| (field.shape)());
        fields.insert(key.to_owned(), special(of.name, key, value(shape, given, loose)));
    }
    if let Some(field) = flat.filter(|field| !within.is_empty() && !fields.contains_key(field.key)) {
        fields.insert(field.key.to_owned(), value((field.shape)(), Value::Object(within), loose));
    }
    Value::Object(fields)
}

/// Finds the field of the struct `of` that the JSON key `name` refers to. Returns the field's name, with true for an exact match, or false
/// for an alias or a match that ignores case and underscores.
fn key(of: &StructShape, name: &str) -> Option<(&'static str, bool)> {
    let is_exact = |key: &'static str| key == name || shown(Form::Cli, of, key) == name;
    if let Some(field) = of.fields.iter().find(|field| is_exact(field.key)) {
        return Some((field.key, true));
    }
    let by_letters = of.fields.iter().find(|field| same_name(field.key, name)).map(|field| field.key);
    let other = || ALIASES.iter().find(|(structure, other, _)| *structure == of.name && same_name(other, name));
    by_letters.or_else(|| other().map(|(_, _, key)| *key)).map(|key| (key, false))
}

/// Returns true if `shape` is a struct with a field that `name` refers to, in any accepted spelling.
fn has_field(shape: Shape, name: &str) -> bool {
    if let Shape::Struct(of) = shape { key(&of(), name).is_some() } else { false }
}

/// Normalizes a JSON object for a tagged union. The tag field selects the variant. Without a tag, the first variant that has all the
/// given fields is used.
fn one_of(of: &'static OneOf, mut given: Map<String, Value>, loose: bool) -> Value {
    if !given.contains_key(of.tag)
        && let Some(tag) = given.keys().find(|name| same_name(name, of.tag)).cloned()
        && let Some(word) = given.remove(&tag)
    {
        given.insert(of.tag.to_owned(), word);
    }
    let word = given.get(of.tag).and_then(Value::as_str);
    let fits = |shape: Shape| given.keys().all(|name| has_field(unnested(shape), name));
    let arm = match word {
        Some(word) => of.arm(word),
        None => of.arms.iter().find(|arm| fits((arm.shape)())),
    };
    let Some(arm) = arm else { return Value::Object(given) };
    // Some variants have no field for the tag, so take the tag out while the fields are normalized, and restore it afterwards.
    let word = given.remove(of.tag);
    let mut named = value((arm.shape)(), Value::Object(given), loose);
    if let (Value::Object(fields), Some(word)) = (&mut named, word) {
        fields.insert(of.tag.to_owned(), word);
    }
    named
}

fn unnested(shape: Shape) -> Shape {
    if let Shape::Nested(inner) = shape { inner() } else { shape }
}

/// Applies the HTTP API's special parsing rules for a session's `LockDelay` and for `Hash` fields. Other fields are returned unchanged.
fn special(structure: &str, key: &str, given: Value) -> Value {
    match (structure, key, &given) {
        ("Session", "LockDelay", Value::Number(delay)) => match delay.as_i64() {
            Some(seconds) if seconds < LOCK_DELAY_NANOS_MIN => format!("{seconds}s").into(),
            _ => given,
        },
        // A hash that is not valid base64 is taken as literal bytes. Its value does not matter, because the servers recompute it.
        ("AclPolicy" | "AclRole" | "AclToken" | "Intention", "Hash", Value::String(hash))
            if base64::parse(hash).is_none() =>
        {
            bytes_to_json(hash.as_bytes())
        }
        _ => given,
    }
}

/// Coerces a JSON scalar to the type `shape`, as Go's mapstructure does with weakly typed input. Returns it unchanged if no rule applies.
fn scalar(shape: Shape, given: Value) -> Value {
    let number = |text: &str| text.parse::<serde_json::Number>().ok().map(Value::Number);
    let made = match (shape, &given) {
        (Shape::Int { .. } | Shape::Float { .. } | Shape::Numbers(_), Value::String(text)) => number(text),
        (Shape::Int { .. } | Shape::Float { .. }, Value::Bool(truth)) => Some(u8::from(*truth).into()),
        (Shape::Bool, Value::Number(number)) => Some((number.as_f64() != Some(0.0)).into()),
        (Shape::Bool, Value::String(text)) => match text.as_str() {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true.into()),
            "" | "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false.into()),
            _ => None,
        },
        (Shape::Text | Shape::Words(_), Value::Number(number)) => Some(number.to_string().into()),
        (Shape::Text | Shape::Words(_), Value::Bool(truth)) => Some(if *truth { "1" } else { "0" }.into()),
        _ => None,
    };
    made.unwrap_or(given)
}
