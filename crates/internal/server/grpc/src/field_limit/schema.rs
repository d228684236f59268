//! The fields of messages, from the descriptors of Consul's services.
use std::{collections::HashMap, sync::LazyLock};

use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet, field_descriptor_proto::Label};

pub(super) static SCHEMA: LazyLock<Schema> =
    LazyLock::new(|| Schema::new(&FileDescriptorSet::decode(proconsul_proto::FDS).unwrap_or_default()));

pub(super) struct Field {
    pub(super) is_repeated: bool,
    /// The type of the content, unless it is a scalar.
    pub(super) message: Option<String>,
}

/// Message types are identified by their full names, with a leading dot.
#[derive(Default)]
pub(super) struct Schema {
    /// Request types by the method's path, without its leading slash.
    requests: HashMap<String, String>,
    /// For each message type, its fields by number.
    fields: HashMap<String, HashMap<u64, Field>>,
}

impl Schema {
    fn new(descriptors: &FileDescriptorSet) -> Self {
        let mut schema = Self::default();
        for file in &descriptors.file {
            let package = file.package();
            schema.add_messages(&format!(".{package}"), &file.message_type);
            for service in &file.service {
                for method in &service.method {
                    let path = format!("{package}.{}/{}", service.name(), method.name());
                    schema.requests.insert(path, method.input_type().to_owned());
                }
            }
        }
        schema
    }

    fn add_messages(&mut self, scope: &str, messages: &[DescriptorProto]) {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add_messages(&name, &message.nested_type);
            let typed = message.field.iter().filter_map(|it| {
                let field = Field { is_repeated: it.label() == Label::Repeated, message: it.type_name.clone() };
                Some((it.number?.try_into().ok()?, field))
            });
            self.fields.insert(name, typed.collect());
        }
    }

    pub(super) fn request_of(&self, path: &str) -> &str {
        self.requests.get(path.trim_start_matches('/')).map_or("", String::as_str)
    }

    pub(super) fn field(&self, message: &str, number: u64) -> Option<&Field> {
        self.fields.get(message)?.get(&number)
    }
}
