//! Resources from and to protobuf's JSON mapping, by the descriptors of their messages.
use std::{collections::BTreeMap, fmt::Display, sync::LazyLock};

use proconsul_proto_public::pbresource::{Id, Resource};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, prost_types::Any};
use serde_json::Value;

use crate::{json, prelude::*};

/// The descriptors are decoded at the first request, so a server that gets none does not hold them.
static DESCRIPTORS: LazyLock<Result<DescriptorPool, String>> = LazyLock::new(|| {
    let mut pool = DescriptorPool::global();
    for set in [proconsul_proto_public::FDS, proconsul_proto::FDS] {
        pool.decode_file_descriptor_set(set).map_err(|error| error.to_string())?;
    }
    Ok(pool)
});

/// Reads the body of a write into a resource without an ID. `message` is the full name of the message in its data.
pub(super) fn parse_write(body: &[u8], message: &str) -> Result<Resource> {
    let malformed = || Error::bad_request("Request body format is invalid");
    let fields = match json::parse(body) {
        Ok(Value::Object(fields)) => fields,
        Ok(Value::Null) => serde_json::Map::new(),
        _ => return Err(malformed()),
    };
    let (mut resource, mut data) = (Resource::default(), Value::Null);
    for (key, value) in fields {
        match key.to_ascii_lowercase().as_str() {
            "data" => data = value,
            "metadata" => resource.metadata = parse_metadata(value).ok_or_else(malformed)?,
            "owner" if !value.is_null() => {
                let owner = encode(descriptor("hashicorp.consul.resource.ID")?, value).ok_or_else(malformed)?;
                resource.owner = Some(Id::decode(owner.as_slice()).map_err(internal)?);
            }
            _ => {}
        }
    }
    let value = encode(descriptor(message)?, data)
        .ok_or_else(|| Error::bad_request("Request body didn't follow the resource schema"))?;
    resource.data = Some(Any { type_url: format!("type.googleapis.com/{message}"), value });
    Ok(resource)
}

fn parse_metadata(value: Value) -> Option<BTreeMap<String, String>> {
    let pair = |(key, value): (String, Value)| match value {
        Value::String(text) => Some((key, text)),
        Value::Null => Some((key, String::new())),
        _ => None,
    };
    match value {
        Value::Null => Some(BTreeMap::new()),
        Value::Object(pairs) => pairs.into_iter().map(pair).collect(),
        _ => None,
    }
}

/// Encodes JSON as a message; `None` if it has an unknown field or a value of the wrong type.
fn encode(message: MessageDescriptor, value: Value) -> Option<Vec<u8>> {
    DynamicMessage::deserialize(message, value).ok().map(|message| message.encode_to_vec())
}

/// The JSON of a resource, with sorted keys and without the type URL of its data.
pub(super) fn describe(resource: &Resource) -> Result<Value> {
    let shape = descriptor("hashicorp.consul.resource.Resource")?;
    let message = DynamicMessage::decode(shape, resource.encode_to_vec().as_slice()).map_err(internal)?;
    let mut described = serde_json::to_value(&message).map_err(internal)?;
    if let Some(Value::Object(data)) = described.get_mut("data") {
        data.remove("@type");
    }
    described.sort_all_objects();
    Ok(described)
}

fn descriptor(name: &str) -> Result<MessageDescriptor> {
    let pool = DESCRIPTORS.as_ref().map_err(internal)?;
    pool.get_message_by_name(name).ok_or_else(|| internal(format!("no descriptor of the message {name}")))
}

fn internal(cause: impl Display) -> Error {
    Error::new(StatusCode::INTERNAL_SERVER_ERROR, cause.to_string())
}
