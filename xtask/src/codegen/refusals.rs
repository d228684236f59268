//! Refuses the valid protobuf for which prost or tonic would panic, or write Rust that does not compile.
//!
//! Stock tonic fails on each of these inputs too. CI's step `protos` checks that, and that everything else compiles.
mod services; // the limits of tonic

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use anyhow::{Result, ensure};
use prost_reflect::{
    DescriptorPool, EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor,
};

use super::{
    names::{self, camel, snake},
    source::line_of,
};

/// Descriptor path of a file's `package` statement.
const PACKAGE: [i32; 1] = [2];

/// The beginnings of the names in `google.protobuf` that are newer than the crate prost-types.
const NOT_IN_PROST_TYPES: [&str; 6] = [
    "Edition",
    "ExtensionRangeOptions.",
    "FeatureSet",
    "FieldOptions.Edition",
    "FieldOptions.Option",
    "GeneratedCodeInfo.Annotation.Semantic",
];

/// Checks the files of one crate.
///
/// # Errors
/// A line for each declaration that cannot be compiled, with its file, line and cause.
pub(super) fn check(files: &[FileDescriptor]) -> Result<()> {
    let mut checker = Checker::default();
    files.iter().filter(|file| names::has_code(file)).for_each(|file| checker.file(file));
    ensure!(checker.refusals.is_empty(), "{}", checker.refusals.join("\n"));
    Ok(())
}

/// A declaration in a `.proto` file.
#[derive(Clone)]
struct Declaration {
    file: FileDescriptor,
    path: Vec<i32>,
    full_name: String,
}

/// The [`Declaration`] of a descriptor. The kinds of descriptors have these methods in common, but no trait.
macro_rules! declaration {
    ($descriptor:expr) => {
        &$crate::codegen::refusals::Declaration {
            file: $descriptor.parent_file(),
            path: $descriptor.path().to_vec(),
            full_name: $descriptor.full_name().to_owned(),
        }
    };
}
use declaration;

impl Declaration {
    fn position(&self) -> String {
        format!("{}:{}", self.file.name(), line_of(self.file.file_descriptor_proto(), &self.path))
    }
}

/// A place in which Rust's names must be unique. Each has the Rust path of its module or type.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Namespace {
    Items(String),
    /// The fields of a struct, or the variants of an enum.
    Members(String),
    Methods(String),
}

#[derive(Default)]
struct Checker {
    defined: BTreeMap<(Namespace, String), Declaration>,
    refusals: Vec<String>,
}

impl Checker {
    fn refuse(&mut self, declaration: &Declaration, cause: &str) {
        let refusal = format!("{}: {} {cause}", declaration.position(), declaration.full_name);
        if !self.refusals.contains(&refusal) {
            self.refusals.push(refusal);
        }
    }

    fn define(&mut self, namespace: &Namespace, name: String, declaration: &Declaration) {
        if name.is_empty() {
            return self.refuse(declaration, "has no name in Rust, where prost drops its underscores: rename it");
        }
        match self.defined.entry((namespace.clone(), name)) {
            Entry::Vacant(free) => drop(free.insert(declaration.clone())),
            // Packages share their modules.
            Entry::Occupied(taken) if taken.get().path == PACKAGE && declaration.path == PACKAGE => {}
            Entry::Occupied(taken) => {
                let (name, other, position) = (&taken.key().1, &taken.get().full_name, taken.get().position());
                let cause = format!("and {other} ({position}) both need the name `{name}` in Rust: rename one of them");
                self.refuse(declaration, &cause);
            }
        }
    }

    fn file(&mut self, file: &FileDescriptor) {
        let package = file.package_name();
        let declaration = Declaration { file: file.clone(), path: PACKAGE.to_vec(), full_name: package.to_owned() };
        let mut module = String::new();
        for part in package.split_terminator('.').map(snake) {
            self.define(&Namespace::Items(module.clone()), part.clone(), &declaration);
            module = format!("{module}::{part}");
        }
        if !names::is_well_known(package) {
            file.messages().for_each(|message| self.message(&module, &message));
            file.enums().for_each(|enumeration| self.enumeration(&module, &enumeration));
        }
        file.services().for_each(|service| self.service(&module, &service));
    }

    fn message(&mut self, module: &str, message: &MessageDescriptor) {
        for name in [camel(message.name())].into_iter().chain(names::nested_module(message)) {
            self.define(&Namespace::Items(module.to_owned()), name, declaration!(message));
        }
        let (path, inner) =
            (format!("{module}::{}", camel(message.name())), format!("{module}::{}", snake(message.name())));
        for field in names::struct_fields(message) {
            self.define(&Namespace::Members(path.clone()), snake(field.name()), declaration!(field));
            for accessor in accessors(&field) {
                self.define(&Namespace::Methods(path.clone()), accessor, declaration!(field));
            }
            self.field(module, &field);
        }
        for oneof in names::oneofs(message) {
            self.define(&Namespace::Members(path.clone()), snake(oneof.name()), declaration!(oneof));
            self.oneof(&inner, &oneof);
        }
        names::nested_messages(message).for_each(|nested| self.message(&inner, &nested));
        message.child_enums().for_each(|nested| self.enumeration(&inner, &nested));
    }

    fn oneof(&mut self, module: &str, oneof: &OneofDescriptor) {
        let name = names::oneof_type(oneof);
        let variants = Namespace::Members(format!("{module}::{name}"));
        self.define(&Namespace::Items(module.to_owned()), name, declaration!(oneof));
        for field in oneof.fields() {
            self.define(&variants, camel(field.name()), declaration!(field));
            self.field(module, &field);
        }
    }

    fn enumeration(&mut self, module: &str, enumeration: &EnumDescriptor) {
        let name = camel(enumeration.name());
        let variants = Namespace::Members(format!("{module}::{name}"));
        self.define(&Namespace::Items(module.to_owned()), name, declaration!(enumeration));
        for value in enumeration.values().filter(|value| !is_alias(enumeration, value.name())) {
            self.define(&variants, names::variant(enumeration.name(), value.name()), declaration!(value));
        }
    }

    /// Checks a field whose struct or oneof is in `module`.
    fn field(&mut self, module: &str, field: &FieldDescriptor) {
        let declaration = declaration!(field);
        match value_kind(field) {
            Kind::Message(message) => {
                self.used_type(declaration, message.full_name(), &message.parent_file());
                if field.is_group() && !field.is_list() && has_unboxed_cycle(field) {
                    self.refuse(declaration, "is a recursive group, which prost does not box: make it a message");
                }
            }
            Kind::Enum(enumeration) => {
                self.used_type(declaration, enumeration.full_name(), &enumeration.parent_file());
                self.enum_field(module, field, &enumeration);
            }
            _ => {}
        }
    }

    fn enum_field(&mut self, module: &str, field: &FieldDescriptor, enumeration: &EnumDescriptor) {
        let declaration = declaration!(field);
        if is_alias(enumeration, field.field_descriptor_proto().default_value()) {
            self.refuse(
                declaration,
                "has an alias as its default, and prost omits aliases: use the value's first name",
            );
        }
        if field.is_map() && snake(field.name()).starts_with("r#") {
            self.refuse(
                declaration,
                "is a map of enums that is named by a keyword, which prost cannot derive: rename it",
            );
        }
        // The derived `Debug` declares these types, and they hide an enum of the same name in the same module.
        let helpers: &[&str] = match field {
            _ if field.is_map() => &["MapWrapper", "ValueWrapper"],
            _ if field.is_list() || is_option(field) => &["ScalarWrapper", "Inner"],
            _ => &["ScalarWrapper"],
        };
        let path = format!("::{}", names::type_path(enumeration.full_name()));
        if let Some(name) = helpers.iter().find(|name| path == format!("{module}::{name}")) {
            self.refuse(declaration, &format!("has an enum named `{name}`, a name that prost needs: rename the enum"));
        }
    }

    /// Checks that Rust has the message or enum that a field or a method uses.
    fn used_type(&mut self, user: &Declaration, full_name: &str, file: &FileDescriptor) {
        let Some(name) = full_name.strip_prefix(names::WELL_KNOWN).and_then(|name| name.strip_prefix('.')) else {
            return;
        };
        let is_built_in = DescriptorPool::global().get_file_by_name(file.name()).is_some();
        if !is_built_in || NOT_IN_PROST_TYPES.iter().any(|newer| name.starts_with(newer)) {
            self.refuse(user, &format!("uses {full_name}, which prost-types lacks: declare it in another package"));
        }
    }
}

/// The type of a field, or of the values of a map.
fn value_kind(field: &FieldDescriptor) -> Kind {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

/// True if the field has the type `Option` in its message's struct.
fn is_option(field: &FieldDescriptor) -> bool {
    let is_variant = field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic());
    field.supports_presence() && !field.is_required() && !is_variant
}

/// The methods that prost derives for a field of a struct.
fn accessors(field: &FieldDescriptor) -> Vec<String> {
    let name = snake(field.name());
    let with = |prefix: &str| format!("{prefix}_{}", name.trim_start_matches("r#"));
    match value_kind(field) {
        Kind::Enum(_) if field.is_map() => vec![with("get"), with("insert")],
        Kind::Enum(_) => vec![with(if field.is_list() { "push" } else { "set" }), name],
        Kind::Message(_) => Vec::new(),
        _ => Vec::from_iter(is_option(field).then_some(name)),
    }
}

/// True if an earlier value of the enum has the number of the value `name`.
fn is_alias(enumeration: &EnumDescriptor, name: &str) -> bool {
    let values = &enumeration.enum_descriptor_proto().value;
    let Some(at) = values.iter().position(|value| value.name() == name) else { return false };
    values[..at].iter().any(|earlier| earlier.number == values[at].number)
}

/// True if a group contains its parent without a box in between. prost does not look through groups when it decides on a box.
fn has_unboxed_cycle(group: &FieldDescriptor) -> bool {
    let is_boxed = |field: &FieldDescriptor| leads_to_its_parent(field, &|step| !step.is_group());
    !is_boxed(group) && leads_to_its_parent(group, &|step| !is_boxed(step))
}

/// True if a field's type contains the field's parent, through fields that are not repeated and that `follows` accepts.
fn leads_to_its_parent(field: &FieldDescriptor, follows: &dyn Fn(&FieldDescriptor) -> bool) -> bool {
    let mut pending = Vec::from_iter(field.kind().as_message().cloned());
    let mut seen = BTreeSet::new();
    while let Some(message) = pending.pop() {
        if message == *field.parent_message() {
            return true;
        }
        if seen.insert(message.full_name().to_owned()) {
            let steps = message.fields().filter(|step| !step.is_list() && !step.is_map() && follows(step));
            pending.extend(steps.filter_map(|step| step.kind().as_message().cloned()));
        }
    }
    false
}
