//! Values between JSON and the wire, by their types in a schema. Bytes are base64, and an enum is `"Variant"` or `{"Variant": content}`.
use std::fmt;

use anyhow::{Context, Result, bail, ensure};
use proconsul_msgpack::base64::{self, Base64};
use proconsul_rpc::{
    Schema,
    wire::{Definition, Member, Role, Type},
};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value, json};

/// Structs and enums that an example spells out, at most. A recursive type would never end.
const EXAMPLE_TYPES_MAX: usize = 200;

/// A MessagePack value. Unlike JSON it has bytes, and keys of any type.
#[derive(Debug)]
pub(super) enum Packed {
    Json(Value),
    Bytes(Vec<u8>),
    List(Vec<Packed>),
    Map(Vec<(Packed, Packed)>),
    /// The two codecs write a 128 bit integer differently.
    Wide(i128),
}

/// Returns the body of a call. The arguments are an object by their names, or a list. An only argument may stand alone.
pub(super) fn arguments(schema: &Schema, method: &Definition, given: &Value) -> Result<Packed> {
    let declared: Vec<_> = method.all(Role::Argument).collect();
    let as_several = || {
        let by_name = match given {
            Value::Object(by_name) => by_name.clone(),
            Value::Array(values) if values.len() <= declared.len() => {
                declared.iter().map(|one| one.name.clone()).zip(values.clone()).collect()
            }
            _ => bail!("the first JSON value is an object with the arguments {}, or {{}} for none", names(method)),
        };
        let values =
            members(schema, method, &by_name)?.into_iter().map(|value| value.unwrap_or(Packed::Json(Value::Null)));
        Ok(match <[_; 1]>::try_from(values.collect::<Vec<_>>()) {
            Ok([only]) => only,
            Err(values) if values.is_empty() => Packed::Map(Vec::new()),
            Err(values) => Packed::List(values),
        })
    };
    let [only] = declared[..] else { return as_several() };
    let alone = || pack(schema, &only.ty, given).with_context(|| only.name.clone());
    if given.as_object().is_some_and(|object| object.keys().all(|key| *key == only.name)) {
        as_several().or_else(|error| alone().or(Err(error)))
    } else {
        alone().or_else(|error| as_several().or(Err(error)))
    }
}

fn named(definition: &Definition) -> impl Iterator<Item = &Member> {
    definition.members.iter().filter(|member| member.role.has_name())
}

fn names(definition: &Definition) -> String {
    format!("{:?}", named(definition).map(|member| &member.name).collect::<Vec<_>>())
}

/// Returns the arguments or the fields in their order, with `None` for an optional one that is left out.
fn members(schema: &Schema, definition: &Definition, given: &Map<String, Value>) -> Result<Vec<Option<Packed>>> {
    if let Some(unknown) = given.keys().find(|key| definition.member(key).is_none()) {
        bail!("{unknown:?} is not one of {}", names(definition));
    }
    let value = |member: &Member| {
        let given = given.get(&member.name);
        ensure!(
            given.is_some() || member.is_optional(),
            "the {} {:?} ({}) is missing",
            member.role,
            member.name,
            member.ty
        );
        given.map(|given| pack(schema, &member.ty, given).with_context(|| member.name.clone())).transpose()
    };
    named(definition).map(value).collect()
}

/// Converts JSON to a value of type `ty`. The error has the path to the part that does not fit.
pub(super) fn pack(schema: &Schema, ty: &Type, given: &Value) -> Result<Packed> {
    let list = |types: &[Type], values: &[Value]| {
        let parts = types.iter().cycle().zip(values).enumerate();
        parts
            .map(|(position, (ty, value))| pack(schema, ty, value).context(position))
            .collect::<Result<_>>()
            .map(Packed::List)
    };
    let text = |name: &str| Packed::Json(name.into());
    let unfit = || format!("expected {ty}, found {given}");
    Ok(match (ty.name.as_str(), &ty.parts[..], given) {
        ("any", ..)
        | ("option" | "unit", _, Value::Null)
        | ("bool", _, Value::Bool(_))
        | ("string" | "char", _, Value::String(_))
        | ("f32" | "f64", _, Value::Number(_)) => Packed::Json(given.clone()),
        ("option", [inner], _) => pack(schema, inner, given)?,
        ("bytes", _, Value::String(text)) => Packed::Bytes(base64::parse(text).context("bytes are written in base64")?),
        ("list", element, Value::Array(values)) => list(element, values)?,
        ("tuple", parts, Value::Array(values)) if parts.len() == values.len() => list(parts, values)?,
        ("map", [key_type, value_type], Value::Object(entries)) => {
            // A key that is no string is JSON inside the string.
            let key = |key: &str| {
                pack(schema, key_type, &key.into())
                    .or_else(|error| pack(schema, key_type, &key.parse().or(Err(error))?))
            };
            let entry = |(name, value): (&String, _)| {
                Ok((key(name)?, pack(schema, value_type, value).with_context(|| name.clone())?))
            };
            Packed::Map(entries.iter().map(entry).collect::<Result<_>>()?)
        }
        (name, _, Value::Number(number)) => {
            let number = number.as_i128().filter(|number| fits_integer(name, *number)).with_context(unfit)?;
            if name.ends_with("128") { Packed::Wide(number) } else { Packed::Json(given.clone()) }
        }
        (name, ..) => match (schema.find(name).with_context(unfit)?, given) {
            (definition @ Definition { role: Role::Struct, .. }, Value::Object(fields)) => {
                let fields = definition.members.iter().zip(members(schema, definition, fields)?);
                Packed::Map(fields.filter_map(|(field, value)| Some((text(&field.name), value?))).collect())
            }
            (definition @ Definition { role: Role::Enum, .. }, _) => {
                let only = given.as_object().filter(|object| object.len() == 1).and_then(|object| object.iter().next());
                let (name, content) =
                    only.map_or((given.as_str(), &Value::Null), |(name, content)| (Some(name), content));
                let variant = name
                    .and_then(|name| definition.member(name))
                    .with_context(|| format!("{given} is not one of {}", names(definition)))?;
                let content = pack(schema, &variant.ty, content).with_context(|| variant.name.clone())?;
                if only.is_some() { Packed::Map(vec![(text(&variant.name), content)]) } else { text(&variant.name) }
            }
            _ => bail!(unfit()),
        },
    })
}

/// Returns true if `name` is an integer type, such as `u8`, that holds `number`.
fn fits_integer(name: &str, number: i128) -> bool {
    match name.split_at_checked(1).map(|(sign, bits)| (sign, bits.parse::<u32>())) {
        Some(("u", Ok(bits))) => number >> bits.min(127) == 0,
        Some(("i", Ok(bits @ 1..=128))) => matches!(number >> (bits - 1), 0 | -1),
        _ => false,
    }
}

/// Converts a value to JSON. Its type tells bytes from strings, which Consul's dialect does not.
pub(super) fn unpack(schema: &Schema, ty: Option<&Type>, value: Packed) -> Value {
    let (name, parts) = ty.map_or(("any", &[][..]), |ty| (&ty.name, &ty.parts));
    let wide = |number: i128| serde_json::to_value(number).unwrap_or_else(|_| number.to_string().into());
    match (name, value) {
        ("option", value) => unpack(schema, parts.first(), value),
        ("bytes", Packed::Json(Value::String(text))) => Base64(text.as_bytes()).to_string().into(),
        (_, Packed::Bytes(bytes)) => match (name, <[u8; 16]>::try_from(&bytes[..])) {
            ("u128", Ok(bytes @ [0x80..=0xff, ..])) => u128::from_be_bytes(bytes).to_string().into(),
            ("u128" | "i128", Ok(bytes)) => wide(i128::from_be_bytes(bytes)),
            _ => Base64(&bytes).to_string().into(),
        },
        (_, Packed::Json(value)) => value,
        (_, Packed::Wide(number)) => wide(number),
        (_, Packed::List(values)) => {
            let mut types = parts.iter().cycle();
            values.into_iter().map(|value| unpack(schema, types.next(), value)).collect()
        }
        (_, Packed::Map(entries)) => {
            let definition = schema.find(name);
            let entry = |(key, value)| {
                let key = unpack(schema, parts.first(), key);
                let key = key.as_str().map_or_else(|| key.to_string(), String::from);
                let member = definition.and_then(|definition| definition.member(&key));
                (key, unpack(schema, member.map(|member| &member.ty).or(parts.get(1)), value))
            };
            entries.into_iter().map(entry).collect()
        }
    }
}

/// Returns an input of `rpc call`: the arguments, and one request if the method has a stream of them.
pub(super) fn examples(schema: &Schema, method: &Definition) -> impl Iterator<Item = Value> {
    let mut examples = Examples { schema, outer: Vec::new(), left: EXAMPLE_TYPES_MAX };
    [examples.of_definition(method)]
        .into_iter()
        .chain(method.type_of(Role::Requests).map(|ty| examples.of(ty)))
        .flatten()
}

struct Examples<'s> {
    schema: &'s Schema,
    outer: Vec<&'s str>,
    left: usize,
}

impl<'s> Examples<'s> {
    /// Returns `None` where a type would contain itself.
    fn of(&mut self, ty: &Type) -> Option<Value> {
        Some(match (ty.name.as_str(), &ty.parts[..]) {
            ("any" | "unit", _) => Value::Null,
            ("bool", _) => json!(false),
            ("string" | "bytes", _) => json!(""),
            ("char", _) => json!("a"),
            ("map", _) => json!({}),
            ("option", [inner]) => self.of(inner).into(),
            ("list", [element]) => self.of(element).into_iter().collect(),
            ("tuple", parts) => parts.iter().map(|part| self.of(part)).collect::<Option<_>>()?,
            (name, _) => self.schema.find(name).map_or(Some(json!(0)), |definition| self.of_definition(definition))?,
        })
    }

    fn of_definition(&mut self, definition: &'s Definition) -> Option<Value> {
        self.left = self.left.checked_sub(1).filter(|_| !self.outer.contains(&&*definition.name))?;
        self.outer.push(&definition.name);
        let example = match definition.role {
            Role::Enum => named(definition).find_map(|Member { name, ty, .. }| {
                Some(if ty.name == "unit" { json!(name) } else { json!({ name: self.of(ty)? }) })
            }),
            _ => named(definition).map(|member| Some((&member.name, self.of(&member.ty)?))).collect(),
        };
        self.outer.pop();
        example
    }
}

impl Serialize for Packed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Json(value) => value.serialize(serializer),
            Self::Bytes(bytes) => serializer.serialize_bytes(bytes),
            Self::List(values) => serializer.collect_seq(values),
            Self::Map(entries) => serializer.collect_map(entries.iter().map(|(key, value)| (key, value))),
            Self::Wide(number) => serializer.serialize_i128(*number),
        }
    }
}

impl<'de> Deserialize<'de> for Packed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PackedVisitor)
    }
}

struct PackedVisitor;

macro_rules! scalars {
    ($($visit:ident($type:ty) => $variant:ident,)*) => {$(
        fn $visit<E>(self, value: $type) -> Result<Packed, E> {
            Ok(Packed::$variant(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for PackedVisitor {
    type Value = Packed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value other than an extension")
    }

    scalars! {
        visit_bool(bool) => Json,
        visit_i64(i64) => Json,
        visit_u64(u64) => Json,
        visit_f64(f64) => Json,
        visit_str(&str) => Json,
        visit_bytes(&[u8]) => Bytes,
    }

    fn visit_unit<E>(self) -> Result<Packed, E> {
        Ok(Packed::Json(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Packed, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Packed::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Packed, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>().map(Packed::Map)
    }
}
