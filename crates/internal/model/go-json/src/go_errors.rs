//! The names and texts that Go's errors have for values, types and fields.
//!
//! They follow Go 1.24 and later. Earlier versions leave embedded structures out of a field's path.
use proconsul_types::internal::GoQuoted;

use crate::{
    parse::Json,
    plan::{Plan, Structure, lists},
    rules::{DECODER_TYPES, row},
};

pub(crate) fn kind_of(json: &Json<'_>) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "bool",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

pub(crate) fn go_type(plan: &Plan) -> String {
    match plan {
        Plan::Bool => "bool".into(),
        Plan::Int { bits: 64, signed: true } => "int".into(),
        Plan::Int { bits, signed } => format!("{}int{bits}", if *signed { "" } else { "u" }),
        Plan::Float { bits } => format!("float{bits}"),
        Plan::Text(None) => "string".into(),
        Plan::Text(Some(name)) | Plan::Struct(Structure { name, .. }) => {
            row(DECODER_TYPES, name).map_or_else(|| format!("structs.{}", go_name(name)), String::from)
        }
        Plan::Bytes => "[]uint8".into(),
        Plan::Time => "time.Time".into(),
        Plan::Duration => "time.Duration".into(),
        Plan::Optional(inner) | Plan::Nested(inner) => go_type(inner),
        Plan::List(item) => format!("[]{}", go_type(item)),
        Plan::Map(value) | Plan::Pairs(value) => format!("map[string]{}", go_type(value)),
        Plan::Any | Plan::OneOf(_) | Plan::Sequence(..) => "interface {}".into(),
    }
}

/// Converts the name of a type in Rust to its name in Go, which has acronyms in capitals.
pub(crate) fn go_name(name: &str) -> String {
    let acronyms = [
        ("Acl", "ACL"),
        ("CaConf", "CAConf"),
        ("CheckUpdate", "checkUpdate"),
        ("Dns", "DNS"),
        ("Http", "HTTP"),
        ("Jwt", "JWT"),
        ("Kv", "KV"),
        ("Point", "Coordinate"),
    ];
    acronyms.into_iter().fold(name.into(), |name, (rust, go)| name.replace(rust, go))
}

/// Returns one step of a field's path: a dot and the name, after the names of the structures in which Go has the field embedded.
pub(crate) fn go_path(structure: &Structure, name: &str) -> String {
    // A structure's own decoder embeds the structure as `Alias`, and declares the aliases and the fields that it converts beside that.
    let field = structure.fields.iter().find(|field| field.name == name);
    let is_in_alias = structure.rule.decoder.is_some() && field.is_some() && !lists(structure.rule.bytes_as_text, name);
    let embedded = match name {
        "CreateIndex" | "ModifyIndex" => ".RaftIndex",
        "Token" if structure.name.ends_with("Request") => ".WriteRequest",
        _ => "",
    };
    format!("{}{embedded}.{name}", if is_in_alias { ".Alias" } else { "" })
}

/// Names the first part of RFC 3339 that the text lacks, as Go does.
pub(crate) fn time_error(text: &str) -> String {
    const PARTS: [&str; 11] = ["2006", "-", "01", "-", "02", "T", "15", ":", "04", ":", "05"];
    let mut rest = text;
    let lacks = |part: &&&str| {
        let fits = |start: &&str| {
            if part.len() == 1 { start == *part } else { start.bytes().all(|byte| byte.is_ascii_digit()) }
        };
        rest.get(..part.len()).filter(fits).inspect(|start| rest = &rest[start.len()..]).is_none()
    };
    let part = PARTS.iter().find(lacks).unwrap_or(&"Z07:00");
    let (text, rest) = (GoQuoted(text), GoQuoted(rest));
    format!("parsing time {text} as \"2006-01-02T15:04:05Z07:00\": cannot parse {rest} as \"{part}\"")
}
