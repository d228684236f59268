//! Assigns parsed JSON to a value in wire form, by the rules of Go's `encoding/json`.
//!
//! Go decodes into a value that exists already. So `null` leaves a scalar as it is, and a repeated key merges into a structure or map.
//! A value of the wrong type is remembered and decoding goes on, but an error from a structure's own decoder ends it at once.
use base64::{
    DecodeError, Engine,
    alphabet::STANDARD,
    engine::general_purpose::{GeneralPurpose, PAD},
};
use proconsul_msgpack::{GoStr, Time, Value};
use proconsul_structs::GoDuration;

use crate::{
    BodyError,
    go_errors::{go_name, go_path, go_type, kind_of, time_error},
    parse::Json,
    plan::{Field, Plan, Structure, lists},
    rules::{GO_TYPES, UnknownFields, row},
};

/// Go's `base64.StdEncoding`.
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// A session's `LockDelay` below this number is in seconds.
const LOCK_DELAY_NANOS_MIN: i64 = 1000;

/// Assigns `json` to `target`.
pub(crate) fn assign(
    plan: &Plan,
    json: &Json<'_>,
    target: &mut Value,
    unknown: UnknownFields,
) -> Result<(), BodyError> {
    let mut decoder = Decoder::new(unknown);
    let result = decoder.value(plan, json, target);
    decoder.finish(result).map_err(|fault| match fault {
        Fault::Other(error) => error,
        Fault::Type { found, expected, structure, path } => {
            let place = if path.is_empty() { "Go value".into() } else { format!("Go struct field {structure}{path}") };
            BodyError::Invalid(format!("json: cannot unmarshal {found} into {place} of type {expected}"))
        }
    })
}

enum Fault {
    /// A value of the wrong type. `path` has a dot before each field, and is empty outside any structure.
    Type {
        found: String,
        expected: String,
        structure: String,
        path: String,
    },
    Other(BodyError),
}

/// The state of one of Go's decoders. A structure with its own decoder starts another.
struct Decoder<'p> {
    unknown: UnknownFields,
    /// The fields that lead to the current value, each with its structure.
    path: Vec<(&'p Structure, &'p str)>,
    first_fault: Option<Fault>,
}

impl<'p> Decoder<'p> {
    fn new(unknown: UnknownFields) -> Self {
        Self { unknown, path: Vec::new(), first_fault: None }
    }

    fn finish(self, result: Result<(), Fault>) -> Result<(), Fault> {
        result.and(self.first_fault.map_or(Ok(()), Err))
    }

    fn value(&mut self, plan: &'p Plan, json: &Json<'_>, target: &mut Value) -> Result<(), Fault> {
        match (plan, json) {
            (Plan::Optional(_) | Plan::List(_) | Plan::Map(_) | Plan::Bytes | Plan::Any, Json::Null) => {
                *target = Value::Nil
            }
            (_, Json::Null) => {}
            (Plan::Optional(inner), _) => self.value(inner, json, target)?,
            (Plan::Any, _) => {
                *target = untyped(json).map_err(|number| self.type_fault(number, "float64".into(), ""))?
            }
            (Plan::Bool, Json::Bool(truth)) => *target = Value::Bool(*truth),
            (Plan::Text(_), Json::String(text)) => *target = Value::Str(GoStr::from(&**text)),
            (Plan::Int { .. } | Plan::Float { .. }, Json::Number(literal)) => match number(plan, literal) {
                Some(number) => *target = number,
                None => self.mismatch(plan, &format!("number {literal}")),
            },
            (Plan::Duration, _) => duration(json, target).map_err(invalid)?,
            (Plan::Time, _) => *target = time(json).map_err(invalid)?,
            (Plan::Bytes, Json::String(text)) => match decode_base64(text) {
                Ok(bytes) => *target = Value::Str(bytes.into()),
                Err(at) => self.remember(|_| invalid(format!("illegal base64 data at input byte {at}"))),
            },
            (Plan::Bytes, Json::Array(items)) => {
                let items = self.items(&Plan::Int { bits: 8, signed: false }, items)?;
                let byte = |item| if let Value::Uint(byte) = item { byte as u8 } else { 0 };
                *target = Value::Str(items.into_iter().map(byte).collect::<Vec<_>>().into());
            }
            (Plan::List(item), Json::Array(items)) => *target = Value::List(self.items(item, items)?),
            (Plan::Map(item), Json::Object(members)) => {
                let mut entries = take_entries(target);
                for (key, json) in members {
                    let mut value = Value::Nil;
                    self.value(item, json, &mut value)?;
                    entries.push((GoStr::from(&**key), value));
                }
                *target = Value::Map(entries);
            }
            (Plan::Struct(structure), _) if structure.rule.decoder.is_some() => {
                let mut own = Self::new(structure.rule.decoder.unwrap_or(self.unknown));
                let result = own.structure(plan, structure, json, target);
                own.finish(result).map_err(|fault| match fault {
                    Fault::Type { found, expected, path, .. } => self.type_fault(found, expected, &path),
                    other => other,
                })?;
            }
            (Plan::Struct(structure), _) => self.structure(plan, structure, json, target)?,
            _ => self.mismatch(plan, kind_of(json)),
        }
        Ok(())
    }

    fn items(&mut self, plan: &'p Plan, items: &[Json<'_>]) -> Result<Vec<Value>, Fault> {
        let mut values = vec![Value::Nil; items.len()];
        items.iter().zip(&mut values).try_for_each(|(json, value)| self.value(plan, json, value))?;
        Ok(values)
    }

    fn structure(
        &mut self,
        plan: &Plan,
        structure: &'p Structure,
        json: &Json<'_>,
        target: &mut Value,
    ) -> Result<(), Fault> {
        let Json::Object(members) = json else {
            self.mismatch(plan, kind_of(json));
            return Ok(());
        };
        let (mut fields, mut aliased) = (take_entries(target), Vec::new());
        for (key, json) in members {
            if structure.rule.ignored.split_whitespace().any(|name| same_key(name, key)) {
                continue;
            }
            let visible = || structure.fields.iter().filter(|field| !field.is_hidden);
            let own =
                visible().find(|field| field.name == key).or_else(|| visible().find(|field| same_key(field.name, key)));
            let alias = || structure.aliases.iter().find(|(name, _)| same_key(name, key));
            if let Some(field) = own {
                self.field_value(structure, field, field.name, json, slot(&mut fields, field.key))?;
            } else if let Some((name, at)) = alias() {
                self.field_value(structure, &structure.fields[*at], name, json, slot(&mut aliased, name))?;
            } else if self.unknown == UnknownFields::Refused {
                self.remember(|_| Fault::Other(BodyError::UnknownField(key.to_string())));
            }
        }
        match structure.name {
            "CheckType" | "CheckDefinition" => default_h2ping_tls(&mut fields, &mut aliased),
            "Session" if members.iter().any(|(key, json)| same_key("LockDelay", key) && *json != Json::Null) => {
                if let Value::Int(delay @ ..LOCK_DELAY_NANOS_MIN) = slot(&mut fields, "LockDelay") {
                    *delay = delay.wrapping_mul(1_000_000_000);
                }
            }
            _ => {}
        }
        for (name, at) in &structure.aliases {
            if let Some((_, value)) = aliased.iter_mut().find(|(key, _)| key == name) {
                let field = &structure.fields[*at];
                fill_if_zero(field.plan(), slot(&mut fields, field.key), std::mem::take(value));
            }
        }
        *target = Value::Map(fields);
        Ok(())
    }

    fn field_value(
        &mut self,
        structure: &'p Structure,
        field: &Field,
        name: &'p str,
        json: &Json<'_>,
        target: &mut Value,
    ) -> Result<(), Fault> {
        let plan = if lists(structure.rule.bytes_as_text, field.key) { &Plan::Text(None) } else { field.plan() };
        self.path.push((structure, name));
        self.value(plan, json, target)?;
        self.path.pop();
        Ok(())
    }

    fn remember(&mut self, fault: impl FnOnce(&Self) -> Fault) {
        if self.first_fault.is_none() {
            self.first_fault = Some(fault(self));
        }
    }

    fn mismatch(&mut self, plan: &Plan, found: &str) {
        self.remember(|decoder| {
            let named = decoder.path.last().and_then(|(structure, name)| {
                let is_whole_field =
                    std::ptr::eq(structure.fields[structure.position(name.as_bytes())?].plan().content(), plan);
                row(GO_TYPES, &format!("{}.{name}", structure.name)).filter(|_| is_whole_field)
            });
            decoder.type_fault(found.into(), named.map_or_else(|| go_type(plan), String::from), "")
        });
    }

    /// Describes a value of the wrong type at the current field, or at `inner_path` below it.
    fn type_fault(&self, found: String, expected: String, inner_path: &str) -> Fault {
        // A structure with its own decoder is read through a type without a name.
        let innermost = self.path.last().filter(|(structure, _)| structure.rule.decoder.is_none());
        let structure = innermost.map(|(structure, _)| go_name(structure.name)).unwrap_or_default();
        let path: String = self.path.iter().map(|(structure, name)| go_path(structure, name)).collect();
        Fault::Type { found, expected, structure, path: path + inner_path }
    }
}

/// Converts JSON as Go does for `interface{}`: every number is a float, and a map has each key once. The error describes a number that is
/// too large.
pub(crate) fn untyped(json: &Json<'_>) -> Result<Value, String> {
    Ok(match json {
        Json::Null => Value::Nil,
        Json::Bool(truth) => Value::Bool(*truth),
        Json::Number(literal) => {
            number(&Plan::Float { bits: 64 }, literal).ok_or_else(|| format!("number {literal}"))?
        }
        Json::String(text) => Value::Str(GoStr::from(&**text)),
        Json::Array(items) => Value::List(items.iter().map(untyped).collect::<Result<_, _>>()?),
        Json::Object(members) => {
            let entry = |(key, json): &(std::borrow::Cow<'_, str>, _)| Ok((GoStr::from(&**key), untyped(json)?));
            let mut entries: Vec<_> = members.iter().rev().map(entry).collect::<Result<_, String>>()?;
            entries.sort_by(|a, b| a.0.cmp(&b.0));
            entries.dedup_by(|a, b| a.0 == b.0);
            Value::Map(entries)
        }
    })
}

fn invalid(text: String) -> Fault {
    Fault::Other(BodyError::Invalid(text))
}

/// Compares a name with a key of the body without regard to case.
fn same_key(name: &str, key: &str) -> bool {
    // The long s and the Kelvin sign are the only other letters that fold to ASCII.
    let fold = |letter: char| match letter {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        letter => letter.to_ascii_lowercase(),
    };
    name.chars().map(fold).eq(key.chars().map(fold))
}

fn take_entries(value: &mut Value) -> Vec<(GoStr, Value)> {
    if let Value::Map(entries) = std::mem::take(value) { entries } else { Vec::new() }
}

/// Returns the value of a structure's field, which is added as nil if it is missing.
fn slot<'v>(fields: &'v mut Vec<(GoStr, Value)>, key: &'static str) -> &'v mut Value {
    let at = fields.iter().position(|(known, _)| *known == key).unwrap_or_else(|| {
        fields.push((GoStr::from_static(key), Value::Nil));
        fields.len() - 1
    });
    &mut fields[at].1
}

/// Gives a field the value of its alias, unless the field is already set. A structure is filled field by field.
fn fill_if_zero(plan: &Plan, own: &mut Value, mut aliased: Value) {
    match (plan, &*own) {
        (Plan::Struct(structure), Value::Map(_)) => {
            let (mut fields, mut aliased) = (take_entries(own), take_entries(&mut aliased));
            for field in &structure.fields {
                fill_if_zero(field.plan(), slot(&mut fields, field.key), std::mem::take(slot(&mut aliased, field.key)));
            }
            *own = Value::Map(fields);
        }
        (_, Value::Nil | Value::Bool(false) | Value::Int(0) | Value::Uint(0)) => *own = aliased,
        (_, Value::Str(text)) if text.is_empty() => *own = aliased,
        (_, Value::List(items)) if items.is_empty() => *own = aliased,
        (Plan::Optional(Plan::Map(_)), Value::Map(entries)) if entries.is_empty() => *own = aliased,
        _ => {}
    }
}

/// An HTTP/2 ping uses TLS unless one of the two spellings of the field says otherwise.
fn default_h2ping_tls(fields: &mut Vec<(GoStr, Value)>, aliased: &mut Vec<(GoStr, Value)>) {
    if matches!(slot(fields, "H2PING"), Value::Str(address) if !address.is_empty()) {
        let (own, snake_case) = (slot(fields, "H2PingUseTLS"), std::mem::take(slot(aliased, "h2ping_use_tls")));
        *own = Value::Bool(*own != Value::Bool(false) && snake_case != Value::Bool(false));
    }
}

/// Converts a literal that fits the type. Go refuses `1.0` and `1e3` for an integer.
fn number(plan: &Plan, literal: &str) -> Option<Value> {
    match *plan {
        Plan::Int { bits, signed: true } => {
            literal.parse::<i64>().ok().filter(|number| matches!(number >> (bits - 1), 0 | -1)).map(Value::Int)
        }
        Plan::Int { bits, .. } => {
            literal.parse::<u64>().ok().filter(|number| number >> (bits - 1) <= 1).map(Value::Uint)
        }
        Plan::Float { bits: 32 } => literal.parse::<f32>().ok().filter(|number| number.is_finite()).map(Value::F32),
        _ => literal.parse::<f64>().ok().filter(|number| number.is_finite()).map(Value::F64),
    }
}

/// Reads text with units, or nanoseconds. Consul's decoders ignore a value of any other type.
fn duration(json: &Json<'_>, target: &mut Value) -> Result<(), String> {
    match json {
        Json::String(text) => *target = Value::Int(GoDuration::parse_as_go(text.as_bytes())?.0),
        Json::Number(literal) => *target = Value::Int(literal.parse::<f64>().unwrap_or_default() as i64),
        _ => {}
    }
    Ok(())
}

fn time(json: &Json<'_>) -> Result<Value, String> {
    let Json::String(text) = json else { return Err("Time.UnmarshalJSON: input is not a JSON string".into()) };
    let (binary, length) = text.parse::<Time>().map_err(|_| time_error(text))?.to_binary();
    Ok(Value::Str(binary[..length].into()))
}

/// Decodes base64, in which line breaks do not count.
///
/// # Errors
/// The offset at which the text stops being base64, as Go reports it.
pub fn decode_base64(text: &str) -> Result<Vec<u8>, usize> {
    BASE64.decode(text).or_else(|_| BASE64.decode(text.replace(['\r', '\n'], ""))).map_err(|error| {
        let is_foreign = |byte: u8| !(byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte));
        text.bytes().position(is_foreign).unwrap_or(match error {
            DecodeError::InvalidByte(at, _) => at,
            _ if text.ends_with('=') => text.len(),
            _ => text.len() - text.len() % 4,
        })
    })
}
