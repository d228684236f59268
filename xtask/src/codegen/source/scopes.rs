//! Spells out the relative names that have a dot, such as `config.core.v3.Address`.
//!
//! The first part of such a name is looked up from the innermost scope outwards. protoc considers only what the file imports, and
//! protox every file that it has read. With protox alone, the package `envoy.extensions.config` would hide `envoy.config` from
//! all of Envoy's extensions.
use std::collections::HashSet;

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

/// The packages, messages and enums that a file can see, by their full names with a leading dot.
#[derive(Default)]
pub(super) struct Visible(HashSet<String>);

/// Qualifies the names of the custom options of a declaration. Each kind of declaration has its own type of options.
macro_rules! qualify_options {
    ($visible:expr, $scope:expr, $declaration:expr) => {
        if let Some(options) = &mut $declaration.options {
            $visible.options($scope, &mut options.uninterpreted_option);
        }
    };
}

impl Visible {
    /// Adds what a file declares.
    pub(super) fn add(&mut self, file: &FileDescriptorProto) {
        let package = scope_of(file);
        self.0.extend(outwards(&package).map(str::to_owned));
        self.add_types(&package, &file.message_type, &file.enum_type);
    }

    fn add_types(&mut self, scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) {
        self.0.extend(enums.iter().map(|enumeration| format!("{scope}.{}", enumeration.name())));
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add_types(&name, &message.nested_type, &message.enum_type);
            self.0.insert(name);
        }
    }

    /// Rewrites the names of types and options in a file. A name that is not found stays as it is, for protox to report.
    pub(super) fn qualify(&self, file: &mut FileDescriptorProto) {
        let scope = &scope_of(file);
        qualify_options!(self, scope, file);
        file.message_type.iter_mut().for_each(|message| self.message(scope, message));
        file.enum_type.iter_mut().for_each(|enumeration| self.enumeration(scope, enumeration));
        file.extension.iter_mut().for_each(|extension| self.field(scope, extension));
        for service in &mut file.service {
            qualify_options!(self, scope, service);
            for method in &mut service.method {
                qualify_options!(self, scope, method);
                method.input_type.iter_mut().chain(&mut method.output_type).for_each(|name| self.name(scope, name));
            }
        }
    }

    fn message(&self, outer: &str, message: &mut DescriptorProto) {
        qualify_options!(self, outer, message);
        let scope = &format!("{outer}.{}", message.name());
        message.field.iter_mut().chain(&mut message.extension).for_each(|field| self.field(scope, field));
        message.nested_type.iter_mut().for_each(|nested| self.message(scope, nested));
        message.enum_type.iter_mut().for_each(|enumeration| self.enumeration(scope, enumeration));
        message.oneof_decl.iter_mut().for_each(|oneof| qualify_options!(self, scope, oneof));
        message.extension_range.iter_mut().for_each(|range| qualify_options!(self, outer, range));
    }

    fn enumeration(&self, scope: &str, enumeration: &mut EnumDescriptorProto) {
        qualify_options!(self, scope, enumeration);
        enumeration.value.iter_mut().for_each(|value| qualify_options!(self, scope, value));
    }

    fn field(&self, scope: &str, field: &mut FieldDescriptorProto) {
        qualify_options!(self, scope, field);
        field.type_name.iter_mut().chain(&mut field.extendee).for_each(|name| self.name(scope, name));
    }

    fn options(&self, scope: &str, options: &mut [UninterpretedOption]) {
        let parts = options.iter_mut().flat_map(|option| &mut option.name);
        parts.filter(|part| part.is_extension).for_each(|part| self.name(scope, &mut part.name_part));
    }

    fn name(&self, scope: &str, name: &mut String) {
        let Some((first, _)) = name.split_once('.').filter(|(first, _)| !first.is_empty()) else { return };
        if let Some(scope) = outwards(scope).find(|scope| self.0.contains(&format!("{scope}.{first}"))) {
            *name = format!("{scope}.{name}");
        }
    }
}

fn scope_of(file: &FileDescriptorProto) -> String {
    file.package.as_ref().map(|package| format!(".{package}")).unwrap_or_default()
}

/// Yields `.a.b`, `.a` and the empty name for `.a.b`.
fn outwards(scope: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0))
}
