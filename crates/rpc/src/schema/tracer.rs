//! Describes methods and their types, by [probing](super::probe) every part of each type.
use std::collections::BTreeMap;

use super::{
    probe::{Finding, Step, TEXTS, Traced},
    text::{
        BUILT_IN, DEFAULT, DENY_UNKNOWN_FIELDS, DEPTH_MAX, Definition, Member, OTHER, REPEATABLE, Role,
        STANDARD_MSGPACK, Type,
    },
};
use crate::{
    codec::Codec,
    method::{Returns, Signature},
};

/// A name that no field or variant has.
const UNKNOWN: &str = "\0";

/// Returns the methods in their order, and then their structs and enums by name.
pub(super) fn describe(signatures: &[Signature]) -> Vec<Definition> {
    let mut tracer = Tracer::default();
    let mut definitions: Vec<_> = signatures.iter().map(|signature| tracer.method(signature)).collect();
    definitions.extend(tracer.types.into_values());
    definitions
}

#[derive(Default)]
struct Tracer {
    /// Names in the schema, by the names that Rust and serde give a type.
    names: BTreeMap<(&'static str, String), String>,
    types: BTreeMap<String, Definition>,
}

/// A place inside a type.
#[derive(Clone)]
struct Place {
    root: Traced,
    path: Vec<Step>,
}

impl Place {
    fn then(&self, step: Step) -> Self {
        Self { root: self.root, path: [&self.path[..], &[step]].concat() }
    }

    fn probe(&self) -> Finding {
        self.root.probe(&self.path)
    }

    /// Returns the place of a container's part, with the first text that gets past the earlier parts.
    fn part(&self, position: usize) -> Option<Self> {
        let places = TEXTS.into_iter().map(|text| self.then(Step::Part(position, text)));
        places.into_iter().find(|place| !matches!(place.probe(), Finding::Nothing))
    }
}

fn flags<const N: usize>(flags: [(bool, &str); N]) -> Vec<String> {
    flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag.to_owned()).collect()
}

impl Tracer {
    fn method(&mut self, signature: &Signature) -> Definition {
        let mut member = |role, name: &str, root, is_option| {
            let ty = self.trace(&Place { root, path: Vec::new() }, "", &[]);
            Member { role, name: name.to_owned(), ty, flags: flags([(is_option, DEFAULT)]) }
        };
        let returns = match signature.returns {
            Returns::Reply => Role::Reply,
            Returns::Replies => Role::Replies,
            Returns::Watched => Role::Watched,
        };
        let mut members: Vec<_> = signature
            .parameters
            .iter()
            .map(|one| member(Role::Argument, one.name, one.traced, one.is_option))
            .collect();
        for (role, traced) in
            [(Role::Requests, signature.requests), (returns, Some(signature.reply)), (Role::Error, signature.error)]
        {
            members.extend(traced.map(|traced| member(role, "", traced, false)));
        }
        let flags =
            flags([(signature.is_repeatable, REPEATABLE), (signature.codec != Codec::Consul, STANDARD_MSGPACK)]);
        Definition { role: Role::Method, name: signature.name.to_owned(), flags, members }
    }

    /// Returns the type at `place`. `variant` names a struct that has no name of its own. `outer` has the containers since the last
    /// struct or enum: one that contains itself has no name to refer to, so it is `any` there.
    fn trace(&mut self, place: &Place, variant: &str, outer: &[&'static str]) -> Type {
        match place.probe() {
            Finding::Scalar(name) => Type::named(name),
            Finding::Container { name, parts, rust } if outer.len() < DEPTH_MAX && !outer.contains(&rust) => {
                if name == "map" && place.part(0).is_some_and(|key| matches!(key.probe(), Finding::Identifier)) {
                    return Type::named("any");
                }
                let outer = [outer, &[rust]].concat();
                let mut part =
                    |position| place.part(position).map_or(Type::named("any"), |part| self.trace(&part, "", &outer));
                if name.is_empty() {
                    part(0)
                } else {
                    Type { name: name.to_owned(), parts: (0..parts).map(part).collect() }
                }
            }
            Finding::Struct { name, fields, rust } => {
                self.define(rust, if name.is_empty() { variant } else { name }, |tracer, name| {
                    tracer.structure(place, name, fields)
                })
            }
            Finding::Enum { name, variants, rust } => {
                self.define(rust, name, |tracer, name| tracer.enumeration(place, name, variants))
            }
            _ => Type::named("any"),
        }
    }

    /// Returns the name of a struct or an enum, and describes it at its first use. A second type of one name gets a number.
    fn define(
        &mut self,
        rust: &'static str,
        wanted: &str,
        describe: impl FnOnce(&mut Self, String) -> Definition,
    ) -> Type {
        let key = (rust, wanted.to_owned());
        if let Some(name) = self.names.get(&key) {
            return Type::named(name);
        }
        let mut name = wanted.to_owned();
        let mut number = 1;
        while BUILT_IN.contains(&&*name) || self.names.values().any(|taken| *taken == name) {
            number += 1;
            name = format!("{wanted}#{number}");
        }
        self.names.insert(key, name.clone());
        let definition = describe(self, name.clone());
        self.types.insert(name.clone(), definition);
        Type::named(name)
    }

    fn structure(&mut self, place: &Place, name: String, fields: &[&'static str]) -> Definition {
        let given = |fields| place.then(Step::Given(fields)).probe();
        // Serde complains about a field that is given twice, by its own name and not by an alias, once it has accepted the sample.
        let mut samples = BTreeMap::new();
        let mut own_names = Vec::new();
        for &field in fields {
            let accepted = TEXTS.into_iter().find_map(|text| match given(vec![(field, text); 2]) {
                Finding::DuplicateField(own_name) => Some((own_name, text)),
                _ => None,
            });
            samples.extend(accepted);
            own_names.extend(accepted.is_none_or(|(own_name, _)| own_name == field).then_some(field));
        }
        // Serde names the first required field that is missing. Behind a required field without a sample, only the type can tell.
        let mut required = Vec::new();
        let unknown_from = loop {
            match given(required.clone()) {
                Finding::Accepted => break own_names.len(),
                Finding::MissingField(field) => match samples.remove_entry(field) {
                    Some(sample) => required.push(sample),
                    None => break own_names.iter().position(|name| *name == field).unwrap_or(0),
                },
                _ => break 0,
            }
        };
        let member = |(position, field): (usize, &'static str)| {
            let ty = self.trace(&place.then(Step::Named(field)), "", &[]);
            let has_default =
                required.iter().all(|(name, _)| *name != field) && (position < unknown_from || ty.name == "option");
            Member { role: Role::Field, name: field.to_owned(), ty, flags: flags([(has_default, DEFAULT)]) }
        };
        let members = own_names.into_iter().enumerate().map(member).collect();
        let is_closed = matches!(given(vec![(UNKNOWN, "")]), Finding::UnknownField);
        Definition { role: Role::Struct, name, flags: flags([(is_closed, DENY_UNKNOWN_FIELDS)]), members }
    }

    fn enumeration(&mut self, place: &Place, name: String, variants: &[&'static str]) -> Definition {
        let member = |&variant: &&'static str| {
            let ty = self.trace(&place.then(Step::Named(variant)), &format!("{name}::{variant}"), &[]);
            Member { role: Role::Variant, name: variant.to_owned(), ty, flags: Vec::new() }
        };
        let members = variants.iter().map(member).collect();
        let is_open = matches!(place.then(Step::Named(UNKNOWN)).probe(), Finding::Scalar("unit"));
        Definition { role: Role::Enum, name, flags: flags([(is_open, OTHER)]), members }
    }
}
