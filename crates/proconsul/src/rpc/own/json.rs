//! Values between JSON and the wire, by their types in a schema.
//!
//! The JSON is what `serde_json` writes for the type, with two additions for values that JSON cannot represent. NaN and the infinities
//! are strings, and a map key that is not a string is written as JSON inside a string.
#[cfg(test)]
mod tests;

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use proconsul_rpc::{
    Schema,
    internal::{Definition, Member, Role, SchemaExt, Type},
};

use super::packed::Packed;

/// Structs and enums that an example spells out, at most. A recursive type would never end.
const EXAMPLE_TYPES_MAX: usize = 200;

const NOT_FINITE: [(&str, f64); 3] = [("NaN", f64::NAN), ("Infinity", f64::INFINITY), ("-Infinity", f64::NEG_INFINITY)];

/// The types of a schema, as one form of the wire has them.
#[derive(Clone, Copy)]
pub(super) struct Types<'s> {
    pub(super) schema: &'s Schema,
    /// A UUID is a string in the compact form, and bytes in MessagePack.
    pub(super) is_compact: bool,
    /// `--wire-json`: bytes are printed in base64.
    pub(super) is_wire_json: bool,
}

impl<'s> Types<'s> {
    /// Uses the compact form, unless `--wire-json` asks for MessagePack.
    pub(super) fn of(schema: &'s Schema, is_wire_json: bool) -> Self {
        Self { schema, is_compact: !is_wire_json, is_wire_json }
    }

    pub(super) fn type_of(self, member: &Member) -> Type {
        if self.is_compact { member.json_type() } else { member.ty.clone() }
    }

    /// Returns the body of a call. The arguments are an object by their names, or a list. An only argument may stand alone.
    pub(super) fn arguments(self, method: &Definition, given: &Packed) -> Result<Packed> {
        let declared: Vec<_> = method.all(Role::Argument).collect();
        let as_several = || {
            let by_name = match given {
                Packed::Map(by_name) => by_name.clone(),
                Packed::List(values) if values.len() <= declared.len() => {
                    declared.iter().map(|one| Packed::text(&one.name)).zip(values.clone()).collect()
                }
                _ => bail!("the first JSON value is an object with the arguments {}, or {{}} for none", names(method)),
            };
            let values = self.members(method, &by_name)?.into_iter().map(|value| value.unwrap_or(Packed::Null));
            Ok(match <[_; 1]>::try_from(values.collect::<Vec<_>>()) {
                Ok([only]) => only,
                Err(values) if values.is_empty() => Packed::Map(Vec::new()),
                Err(values) => Packed::List(values),
            })
        };
        let [only] = declared[..] else { return as_several() };
        let alone = || self.pack_member(only, given);
        if matches!(given, Packed::Map(entries) if entries.iter().all(|(key, _)| key.as_text() == Some(&only.name))) {
            as_several().or_else(|error| alone().or(Err(error)))
        } else {
            alone().or_else(|error| as_several().or(Err(error)))
        }
    }

    /// Returns the arguments or the fields in their order, with `None` for an optional one that is left out.
    fn members(self, definition: &Definition, given: &[(Packed, Packed)]) -> Result<Vec<Option<Packed>>> {
        // A reply may have fields that its type only writes.
        let is_known = |key: &str| definition.member(key).is_some() || definition.only_writes(key);
        if let Some((unknown, _)) = given.iter().find(|(key, _)| !key.as_text().is_some_and(is_known)) {
            bail!("{unknown} is not one of {}", names(definition));
        }
        let value = |member: &Member| {
            let given = given.iter().rfind(|(key, _)| key.as_text() == Some(&member.name));
            let Member { role, name, .. } = member;
            ensure!(
                given.is_some() || member.is_optional(),
                "the {role} {name:?} ({}) is missing",
                self.type_of(member)
            );
            given.map(|(_, given)| self.pack_member(member, given)).transpose()
        };
        named(definition).map(value).collect()
    }

    fn pack_member(self, member: &Member, given: &Packed) -> Result<Packed> {
        self.pack(&self.type_of(member), given).with_context(|| member.name.clone())
    }

    /// Converts JSON to a value of type `ty`. The error has the path to the part that does not fit.
    pub(super) fn pack(self, ty: &Type, given: &Packed) -> Result<Packed> {
        let list = |types: &[Type], values: &[Packed]| {
            let parts = types.iter().cycle().zip(values).enumerate();
            parts.map(|(position, (ty, value))| self.pack(ty, value).context(position)).collect::<Result<_>>()
        };
        let unfit = || format!("expected {ty}, found {given}");
        Ok(match (ty.name.as_str(), &ty.parts[..], given) {
            ("any", ..)
            | ("option" | "unit", _, Packed::Null)
            | ("bool", _, Packed::Bool(_))
            | ("string" | "char", _, Packed::Text(_)) => given.clone(),
            ("f32", ..) => Packed::F32(float(given).with_context(unfit)? as f32),
            ("f64", ..) => Packed::F64(float(given).with_context(unfit)?),
            ("option", [inner], _) => self.pack(inner, given)?,
            ("bytes", _, Packed::Text(text)) => {
                Packed::Bytes(BASE64_STANDARD.decode(text).ok().context("bytes are a list of numbers, or base64")?)
            }
            ("bytes", _, Packed::List(values)) => {
                let byte = |value: &Packed| if let Packed::Uint(it) = value { u8::try_from(*it).ok() } else { None };
                Packed::Bytes(values.iter().map(byte).collect::<Option<_>>().with_context(unfit)?)
            }
            ("list", element, Packed::List(values)) => Packed::List(list(element, values)?),
            ("tuple", parts, Packed::List(values)) if parts.len() == values.len() => Packed::List(list(parts, values)?),
            ("map", [key_type, value_type], Packed::Map(entries)) => {
                let parsed = |key: &Packed| self.pack(key_type, &Packed::parse(key.as_text().unwrap_or_default())?);
                let entry = |(key, value): &(Packed, Packed)| {
                    let packed_key = self.pack(key_type, key).or_else(|error| parsed(key).or(Err(error)))?;
                    Ok((packed_key, self.pack(value_type, value).with_context(|| key.to_string())?))
                };
                Packed::Map(entries.iter().map(entry).collect::<Result<_>>()?)
            }
            (name, _, Packed::Int(_) | Packed::Uint(_) | Packed::WideInt(_) | Packed::WideUint(_)) => {
                integer(name, &given.to_string()).with_context(unfit)?
            }
            (name, ..) => match (self.schema.find(name).with_context(unfit)?, given) {
                (definition @ Definition { role: Role::Struct, .. }, Packed::Map(fields)) => {
                    let fields = definition.members.iter().zip(self.members(definition, fields)?);
                    Packed::Map(fields.filter_map(|(field, value)| Some((Packed::text(&field.name), value?))).collect())
                }
                (definition @ Definition { role: Role::Enum, .. }, _) => self.pack_variant(definition, given)?,
                _ => bail!(unfit()),
            },
        })
    }

    /// Converts `"Variant"` or `{"Variant": content}`.
    fn pack_variant(self, definition: &Definition, given: &Packed) -> Result<Packed> {
        let (name, content) = match given {
            Packed::Map(entries) if entries.len() == 1 => (&entries[0].0, Some(&entries[0].1)),
            _ => (given, None),
        };
        let variant = name.as_text().and_then(|name| definition.member(name));
        let variant = variant.with_context(|| format!("{given} is not one of {}", names(definition)))?;
        let packed = self.pack_member(variant, content.unwrap_or(&Packed::Null))?;
        Ok(if content.is_some() { Packed::Map(vec![(name.clone(), packed)]) } else { name.clone() })
    }

    /// Converts a value to one that JSON can write. Its type tells bytes from strings, which Consul's dialect does not.
    pub(super) fn unpack(self, ty: Option<&Type>, value: Packed) -> Packed {
        let (name, parts) = ty.map_or(("any", &[][..]), |ty| (&ty.name, &ty.parts));
        let not_finite = |number: f64| {
            let found = NOT_FINITE.iter().find(|(_, it)| *it == number || (it.is_nan() && number.is_nan()));
            found.map(|(text, _)| Packed::text(text))
        };
        match (name, value) {
            ("option", value) => self.unpack(parts.first(), value),
            ("bytes", Packed::Text(text)) if !self.is_compact => self.unpack(ty, Packed::Bytes(text.into_bytes())),
            // Standard MessagePack has a 128-bit number as bytes.
            (_, Packed::Bytes(bytes)) => match (name, <[u8; 16]>::try_from(&bytes[..])) {
                ("u128", Ok(bytes)) => Packed::WideUint(u128::from_be_bytes(bytes)),
                ("i128", Ok(bytes)) => Packed::WideInt(i128::from_be_bytes(bytes)),
                _ if self.is_wire_json => Packed::Text(BASE64_STANDARD.encode(&bytes)),
                _ => Packed::Bytes(bytes),
            },
            (_, Packed::F32(number)) => not_finite(number.into()).unwrap_or(Packed::F32(number)),
            (_, Packed::F64(number)) => not_finite(number).unwrap_or(Packed::F64(number)),
            (_, Packed::List(values)) => {
                let mut types = parts.iter().cycle();
                Packed::List(values.into_iter().map(|value| self.unpack(types.next(), value)).collect())
            }
            (_, Packed::Map(entries)) => {
                let definition = self.schema.find(name);
                let entry = |(key, value)| {
                    let key = self.unpack(parts.first(), key);
                    let key = key.as_text().map_or_else(|| key.to_string(), String::from);
                    let member = definition.and_then(|definition| definition.member(&key));
                    let ty = member.map(|member| self.type_of(member));
                    (Packed::Text(key), self.unpack(ty.as_ref().or(parts.get(1)), value))
                };
                Packed::Map(entries.into_iter().map(entry).collect())
            }
            (_, other) => other,
        }
    }

    /// Returns an input of `rpc call`: the arguments, and one request if the method has a stream of them.
    pub(super) fn examples(self, method: &'s Definition) -> impl Iterator<Item = Packed> {
        let mut examples = Examples { types: self, outer: Vec::new(), left: EXAMPLE_TYPES_MAX };
        let arguments = examples.of_definition(method);
        arguments.into_iter().chain(method.all(Role::Requests).next().and_then(|member| examples.of_member(member)))
    }
}

fn named(definition: &Definition) -> impl Iterator<Item = &Member> {
    definition.members.iter().filter(|member| member.role.has_name())
}

fn names(definition: &Definition) -> String {
    format!("{:?}", named(definition).map(|member| &member.name).collect::<Vec<_>>())
}

fn float(given: &Packed) -> Option<f64> {
    match given {
        Packed::Text(text) => NOT_FINITE.iter().find(|(name, _)| name == text).map(|(_, number)| *number),
        other => other.to_string().parse().ok(),
    }
}

/// Returns the number in `digits`, if `name` is an integer type, such as `u8`, that holds it.
fn integer(name: &str, digits: &str) -> Option<Packed> {
    let (sign, bits) = name.split_at_checked(1)?;
    match (sign, bits.parse::<u32>().ok()?) {
        ("u", 128) => digits.parse().ok().map(Packed::WideUint),
        ("i", 128) => digits.parse().ok().map(Packed::WideInt),
        ("u", bits @ 1..=64) => digits.parse::<u64>().ok().filter(|it| it >> (bits - 1) <= 1).map(Packed::Uint),
        ("i", bits @ 1..=64) => {
            digits.parse::<i64>().ok().filter(|it| matches!(it >> (bits - 1), 0 | -1)).map(Packed::Int)
        }
        _ => None,
    }
}

struct Examples<'s> {
    types: Types<'s>,
    outer: Vec<&'s str>,
    left: usize,
}

impl<'s> Examples<'s> {
    /// Returns the value that the server has found for a type with a syntax of its own.
    fn given(&self, example: Option<&str>) -> Option<Packed> {
        Packed::parse(example.filter(|_| self.types.is_compact)?).ok()
    }

    fn of_member(&mut self, member: &Member) -> Option<Packed> {
        self.given(member.example()).or_else(|| self.of(&self.types.type_of(member)))
    }

    /// Returns `None` where a type would contain itself.
    fn of(&mut self, ty: &Type) -> Option<Packed> {
        Some(match (ty.name.as_str(), &ty.parts[..]) {
            ("any" | "unit", _) => Packed::Null,
            ("bool", _) => Packed::Bool(false),
            ("bytes", _) if !self.types.is_wire_json => Packed::List(Vec::new()),
            ("string" | "bytes", _) => Packed::text(""),
            ("char", _) => Packed::text("a"),
            ("map", _) => Packed::Map(Vec::new()),
            ("option", [inner]) => self.of(inner).unwrap_or(Packed::Null),
            ("list", [element]) => Packed::List(self.of(element).into_iter().collect()),
            ("tuple", parts) => Packed::List(parts.iter().map(|part| self.of(part)).collect::<Option<_>>()?),
            (name, _) => self.types.schema.find(name).map_or(Some(Packed::Uint(0)), |it| self.of_definition(it))?,
        })
    }

    fn of_definition(&mut self, definition: &'s Definition) -> Option<Packed> {
        self.left = self.left.checked_sub(1).filter(|_| !self.outer.contains(&&*definition.name))?;
        self.outer.push(&definition.name);
        let given = self.given(definition.example());
        let mut entry = |member: &Member| Some((Packed::text(&member.name), self.of_member(member)?));
        let example = given.or_else(|| match definition.role {
            Role::Enum => named(definition).find_map(|variant| match variant.has_content() {
                true => Some(Packed::Map(vec![entry(variant)?])),
                false => Some(Packed::text(&variant.name)),
            }),
            _ => named(definition).map(entry).collect::<Option<_>>().map(Packed::Map),
        });
        self.outer.pop();
        example
    }
}
