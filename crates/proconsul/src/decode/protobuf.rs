//! Protobuf messages as JSON, by the descriptors in the crates of messages.
use std::{collections::BTreeMap, sync::OnceLock};

use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_structs::json::{Protobuf, same_name};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, MapKey, MessageDescriptor, SerializeOptions, Value as Field,
};
use serde_json::{Map, Value};

/// Full name of the message of a resource.
pub(crate) const RESOURCE: &str = "hashicorp.consul.resource.Resource";

/// Conversion of all known messages.
#[derive(Debug)]
pub(crate) struct Messages;

/// Descriptors of both crates' messages. Tests ensure that they can be decoded; if one could not, its messages would be unknown.
pub(crate) fn pool() -> &'static DescriptorPool {
    static POOL: OnceLock<DescriptorPool> = OnceLock::new();
    POOL.get_or_init(|| {
        let mut pool = DescriptorPool::global();
        for set in [proconsul_proto_public::FDS, proconsul_proto::FDS] {
            // Files that are in both sets are identical.
            let _ = pool.decode_file_descriptor_set(set);
        }
        pool
    })
}

/// Converts a message to JSON.
///
/// # Errors
/// The message contains something without a JSON form, for example an unknown message inside `Any`.
pub(crate) fn json(message: &DynamicMessage) -> Result<Value, serde_json::Error> {
    let options = SerializeOptions::new().stringify_64_bit_integers(false);
    let mut json = message.serialize_with_options(serde_json::value::Serializer, &options)?;
    // Maps have no defined order; other structures are sorted, too.
    json.sort_all_objects();
    Ok(json)
}

/// Converts a resource to protobuf's JSON mapping, with its fields in the order of their declaration.
///
/// # Errors
/// The type of its data is unknown.
pub(crate) fn resource_json(resource: &DynamicMessage) -> Result<Value, serde_json::Error> {
    let mut json = serde_json::to_value(resource)?;
    for map in ["metadata", "status"] {
        json.get_mut(map).and_then(Value::as_object_mut).into_iter().for_each(Map::sort_keys);
    }
    Ok(json)
}

/// Converts a message as Go's `encoding/json` writes its generated structure: with the declared names, without empty fields, and
/// with numbers for enums.
pub(crate) fn as_go_struct(message: &DynamicMessage) -> Value {
    message.fields().map(|(field, value)| (field.name().to_owned(), as_go_value(value))).collect()
}

fn as_go_value(value: &Field) -> Value {
    match value {
        Field::Bool(value) => (*value).into(),
        Field::I32(number) | Field::EnumNumber(number) => (*number).into(),
        Field::I64(number) => (*number).into(),
        Field::U32(number) => (*number).into(),
        Field::U64(number) => (*number).into(),
        Field::F32(number) => (*number).into(),
        Field::F64(number) => (*number).into(),
        Field::String(text) => text.as_str().into(),
        Field::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Field::Message(message) => as_go_struct(message),
        Field::List(items) => items.iter().map(as_go_value).collect(),
        Field::Map(entries) => {
            let key =
                |key: &MapKey| key.as_str().map_or_else(|| as_go_value(&key.clone().into()).to_string(), str::to_owned);
            let sorted: BTreeMap<_, _> = entries.iter().map(|(name, value)| (key(name), as_go_value(value))).collect();
            sorted.into_iter().collect()
        }
    }
}

/// Corrects the names of fields in a message's JSON, which may be in any case, with or without underscores. An exact name wins.
pub(crate) fn with_field_names(json: Value, of: &MessageDescriptor) -> Value {
    // The well-known messages have no fields, or their names are user data.
    let of = contained(of, &json).filter(|of| of.package_name() != WELL_KNOWN);
    let (Some(of), Value::Object(given)) = (of, &json) else { return json };
    let exact = |name: &str| of.get_field_by_json_name(name).or_else(|| of.get_field_by_name(name));
    let mut fields = Map::new();
    for (name, value) in given {
        let field = exact(name).or_else(|| of.fields().find(|field| same_name(field.json_name(), name)));
        let Some(field) = field else {
            fields.insert(name.clone(), value.clone());
            continue;
        };
        let by_its_name = given.keys().any(|other| exact(other).as_ref() == Some(&field));
        if exact(name).is_some() || !by_its_name {
            let name = if exact(name).is_some() { name } else { field.json_name() };
            fields.insert(name.to_owned(), within(value.clone(), &field));
        }
    }
    Value::Object(fields)
}

/// Returns the type whose fields a message's JSON has: for `Any` the type that it contains, if that is known.
pub(super) fn contained(of: &MessageDescriptor, json: &Value) -> Option<MessageDescriptor> {
    match json[TYPE].as_str().and_then(|url| url.rsplit('/').next()) {
        Some(name) if of.full_name() == ANY => of.parent_pool().get_message_by_name(name),
        _ => Some(of.clone()),
    }
}

/// Corrects the names in a field's value, or in each of its values.
fn within(value: Value, field: &FieldDescriptor) -> Value {
    let kind = field.kind();
    let Some(message) = kind.as_message() else { return value };
    match value {
        Value::Object(entries) if field.is_map() => {
            let of = message.map_entry_value_field();
            Value::Object(entries.into_iter().map(|(key, value)| (key, within(value, &of))).collect())
        }
        Value::Array(items) if field.is_list() => {
            items.into_iter().map(|item| with_field_names(item, message)).collect()
        }
        value => with_field_names(value, message),
    }
}

pub(super) const WELL_KNOWN: &str = "google.protobuf";
const ANY: &str = "google.protobuf.Any";
/// Key of the contained message's type in the JSON of `Any`.
const TYPE: &str = "@type";

impl Protobuf for Messages {
    fn to_json(&self, message: &str, bytes: &[u8]) -> Option<Value> {
        let descriptor = pool().get_message_by_name(message)?;
        json(&DynamicMessage::decode(descriptor, bytes).ok()?).ok()
    }

    fn to_bytes(&self, message: &str, json: &Value) -> Option<Result<Vec<u8>, String>> {
        let descriptor = pool().get_message_by_name(message)?;
        let json = with_field_names(json.clone(), &descriptor);
        let message = DynamicMessage::deserialize(descriptor, json).map_err(|error| error.to_string());
        Some(message.map(|message| prost_reflect::prost::Message::encode_to_vec(&message)))
    }
}
