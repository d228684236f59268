//! The Rust names that prost and tonic derive from protobuf's names. Neither library exports its rules.
use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context, Result};
use heck::{ToSnakeCase, ToUpperCamelCase};
use prost_reflect::{FieldDescriptor, FileDescriptor, MessageDescriptor, OneofDescriptor, ServiceDescriptor};
use syn::{Ident, Item, ItemMod, visit::Visit};

/// The package of protobuf's own types, which prost takes from the crate prost-types.
pub(super) const WELL_KNOWN: &str = "google.protobuf";

/// Returns the name of a field, a method or a module. It is empty for a name that has only underscores.
pub(super) fn snake(name: &str) -> String {
    escaped(&name.to_snake_case())
}

/// Returns the name of a type or a variant.
pub(super) fn camel(name: &str) -> String {
    escaped(&name.to_upper_camel_case())
}

/// Makes an identifier of a keyword, or of a word that begins with a digit.
pub(super) fn escaped(word: &str) -> String {
    match word {
        "" => String::new(),
        "_" | "self" | "Self" | "super" | "crate" | "extern" => format!("{word}_"),
        _ if word.starts_with(char::is_numeric) => format!("_{word}"),
        // syn does not know the keyword of the edition 2024.
        _ if word == "gen" || syn::parse_str::<Ident>(word).is_err() => format!("r#{word}"),
        _ => word.to_owned(),
    }
}

/// Appends underscores to a name until it is not `taken`, and takes it.
pub(super) fn claim(mut name: String, taken: &mut BTreeSet<String>) -> String {
    while !taken.insert(name.clone()) {
        name = format!("{}_", name.trim_start_matches("r#"));
    }
    name
}

/// Returns the modules of a package, or of the types within a message: `a::r#type::outer` for `a.type.Outer`.
pub(super) fn modules(full_name: &str) -> String {
    full_name.split('.').map(snake).collect::<Vec<_>>().join("::")
}

/// Returns the path of a message or an enum: `a::outer::Inner` for `a.Outer.Inner`.
pub(super) fn type_path(full_name: &str) -> String {
    match full_name.rsplit_once('.') {
        Some((parent, name)) => format!("{}::{}", modules(parent), camel(name)),
        None => camel(full_name),
    }
}

/// Returns the variant for a value of an enum, without the enum's name as a prefix.
pub(super) fn variant(enum_name: &str, value: &str) -> String {
    let name = camel(value);
    name.strip_prefix(&camel(enum_name))
        .filter(|rest| rest.starts_with(char::is_uppercase))
        .map_or(name.clone(), escaped)
}

/// Returns the name of a oneof's enum, which gives way to a nested type of the same name.
pub(super) fn oneof_type(oneof: &OneofDescriptor) -> String {
    let (name, message) = (camel(oneof.name()), oneof.parent_message().descriptor_proto());
    let mut nested = message.nested_type.iter().map(|it| it.name()).chain(message.enum_type.iter().map(|it| it.name()));
    if nested.any(|nested| camel(nested) == name) { name + "OneOf" } else { name }
}

/// Returns the modules of a service's client and server. tonic begins a new word at every capital letter.
pub(super) fn service_modules(service: &ServiceDescriptor) -> [String; 2] {
    let mut stem = String::new();
    for letter in camel(service.name()).chars() {
        if letter.is_uppercase() && !stem.is_empty() {
            stem.push('_');
        }
        stem.push(letter.to_ascii_lowercase());
    }
    [format!("{stem}_client"), format!("{stem}_server")]
}

/// Returns the oneofs of a message, without those that stand for `optional` in proto3.
pub(super) fn oneofs(message: &MessageDescriptor) -> impl Iterator<Item = OneofDescriptor> {
    message.oneofs().filter(|oneof| !oneof.is_synthetic())
}

/// Returns the fields that are in no oneof, in the order of their declaration.
pub(super) fn struct_fields(message: &MessageDescriptor) -> impl Iterator<Item = FieldDescriptor> {
    let declared = message.descriptor_proto().field.iter().filter_map(|field| message.get_field_by_name(field.name()));
    declared.filter(|field| field.containing_oneof().is_none_or(|oneof| oneof.is_synthetic()))
}

/// Returns the messages that are declared within a message, without the entries of its maps.
pub(super) fn nested_messages(message: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    message.child_messages().filter(|nested| !nested.is_map_entry())
}

/// Returns the module that prost writes beside a message's struct, if the message declares any types.
pub(super) fn nested_module(message: &MessageDescriptor) -> Option<String> {
    let types = nested_messages(message).count() + message.child_enums().len() + oneofs(message).count();
    (types > 0).then(|| snake(message.name()))
}

/// True for `google.protobuf` and the packages below it.
pub(super) fn is_well_known(package: &str) -> bool {
    package.strip_prefix(WELL_KNOWN).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// True if prost writes code for a file. It writes none for options and extensions.
pub(super) fn has_code(file: &FileDescriptor) -> bool {
    let has_types = file.messages().len() + file.enums().len() > 0;
    file.services().next().is_some() || has_types && !is_well_known(file.package_name())
}

/// Returns the names in the `mod` and `use` items of a Rust file, which a generated module in that file must avoid.
pub(super) fn taken_in(file: &Path) -> Result<BTreeSet<String>> {
    let context = || file.display().to_string();
    let items = syn::parse_file(&fs::read_to_string(file).with_context(context)?).with_context(context)?.items;
    let mut names = Identifiers::default();
    for item in &items {
        match item {
            Item::Mod(ItemMod { ident, .. }) => names.visit_ident(ident),
            Item::Use(import) => names.visit_use_tree(&import.tree),
            _ => {}
        }
    }
    Ok(names.0)
}

/// The identifiers that a visit has met.
#[derive(Default)]
struct Identifiers(BTreeSet<String>);

impl Visit<'_> for Identifiers {
    fn visit_ident(&mut self, ident: &Ident) {
        self.0.insert(ident.to_string());
    }
}
