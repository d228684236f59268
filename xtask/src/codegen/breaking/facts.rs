//! Properties of a descriptor set that its users rely on, as one fact each.
use std::{
    collections::BTreeMap,
    ops::{Range, RangeInclusive},
};

use prost_reflect::{
    DescriptorPool, EnumDescriptor, MessageDescriptor, ServiceDescriptor, Value,
    prost_types::{
        FieldDescriptorProto,
        field_descriptor_proto::{Label, Type},
    },
};

use crate::codegen::names::WELL_KNOWN;

/// The facts of a descriptor set.
#[derive(Default)]
pub(super) struct Facts {
    /// What must stay the same, by subject. A part's subject begins with its parent's subject: `message a.B`, `message a.B field 1`.
    pub(super) fixed: BTreeMap<String, String>,
    /// Sets of numbers that may only grow, by subject and purpose.
    pub(super) ranges: BTreeMap<(String, &'static str), Vec<RangeInclusive<i64>>>,
}

impl Facts {
    /// Collects the facts of all packages but protobuf's own.
    pub(super) fn of(pool: &DescriptorPool) -> Self {
        let mut facts = Self::default();
        for file in pool.files().filter(|file| file.package_name() != WELL_KNOWN) {
            let fact = format!("package {}, {:?}", file.package_name(), file.syntax());
            facts.fixed.insert(format!("file {}", file.name()), fact);
            file.services().for_each(|service| facts.service(&service));
        }
        pool.all_messages().filter(|it| it.package_name() != WELL_KNOWN).for_each(|it| facts.message(&it));
        pool.all_enums().filter(|it| it.package_name() != WELL_KNOWN).for_each(|it| facts.enumeration(&it));
        for extension in pool.all_extensions() {
            let typed = typed(extension.field_descriptor_proto(), extension.is_packed(), &extension.default_value());
            let fact = format!("{} of {}, {typed}", extension.number(), extension.containing_message().full_name());
            facts.fixed.insert(format!("extension {}", extension.full_name()), fact);
        }
        facts
    }

    fn message(&mut self, message: &MessageDescriptor) {
        let about = format!("message {}", message.full_name());
        let form = match &message.descriptor_proto().options {
            Some(options) if options.map_entry() => "the entry of a map ",
            Some(options) if options.message_set_wire_format() => "a message set ",
            _ => "",
        };
        self.fixed.insert(about.clone(), format!("{form}in {}", message.parent_file().name()));
        // Go, Java and C++ reject a message that lacks a required field, so a new one rejects the messages of older programs.
        let required: Vec<_> = message.fields().filter(|field| field.is_required()).map(|it| it.number()).collect();
        self.fixed.insert(format!("{about} list of required fields"), format!("{required:?}"));
        for field in message.fields() {
            let oneof = field.containing_oneof().map(|it| format!(", one of {}", it.name())).unwrap_or_default();
            let typed = typed(field.field_descriptor_proto(), field.is_packed(), &field.default_value());
            let fact = format!("{}, as JSON {}, {typed}{oneof}", field.name(), field.json_name());
            self.fixed.insert(format!("{about} field {}", field.number()), fact);
        }
        self.reserved_names(&about, message.reserved_names());
        let inclusive = |range: Range<u32>| i64::from(range.start)..=i64::from(range.end) - 1;
        self.ranges.insert((about.clone(), "reserved"), message.reserved_ranges().map(inclusive).collect());
        self.ranges.insert((about, "open to extensions"), message.extension_ranges().map(inclusive).collect());
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let about = format!("enum {}", enumeration.full_name());
        self.fixed.insert(about.clone(), format!("in {}", enumeration.parent_file().name()));
        // In proto2, the first value is the default whatever its number.
        self.fixed.insert(format!("{about} default"), enumeration.default_value().number().to_string());
        for value in enumeration.values() {
            self.fixed.insert(format!("{about} value {}", value.name()), value.number().to_string());
        }
        self.reserved_names(&about, enumeration.reserved_names());
        let reserved = enumeration.reserved_ranges().map(|range| i64::from(*range.start())..=i64::from(*range.end()));
        self.ranges.insert((about, "reserved"), reserved.collect());
    }

    fn reserved_names<'n>(&mut self, about: &str, names: impl Iterator<Item = &'n str>) {
        self.fixed.extend(names.map(|name| (format!("{about} name {name}"), "reserved".to_owned())));
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let about = format!("service {}", service.full_name());
        self.fixed.insert(about.clone(), "there".to_owned());
        for method in service.methods() {
            let stream = |streams: bool| if streams { "stream of " } else { "" };
            let options = method.method_descriptor_proto().options.clone().unwrap_or_default();
            let fact = format!(
                "{}{} to {}{}, {}",
                stream(method.is_client_streaming()),
                method.input().full_name(),
                stream(method.is_server_streaming()),
                method.output().full_name(),
                options.idempotency_level().as_str_name()
            );
            self.fixed.insert(format!("{about} method {}", method.name()), fact);
        }
    }
}

/// The label, the type and the encoding of a field, and the value that it has when it is absent.
fn typed(field: &FieldDescriptorProto, is_packed: bool, default: &Value) -> String {
    let label = match field.label() {
        _ if field.proto3_optional() => "optional ",
        _ if is_packed => "packed repeated ",
        Label::Repeated => "repeated ",
        Label::Required => "required ",
        Label::Optional => "",
    };
    let kind = field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase();
    let name = field.type_name().replacen('.', " ", 1);
    let has_default = field.label() != Label::Repeated && !matches!(field.r#type(), Type::Message | Type::Group);
    if has_default {
        format!("{label}{kind}{name} with the default {default:?}")
    } else {
        format!("{label}{kind}{name}")
    }
}
