//! Builds the schema of a service's methods. It discovers each type by running its `Deserialize` against [a deserializer that records what
//! the type asks for](super::probe).
//!
//! A type may have two representations. For example, a UUID is bytes in MessagePack, but a string in JSON and in the compact encoding. So
//! each type is examined twice. The first run, with `is_human_readable` false, produces the definitions of the structs and enums. The
//! second, with it true, annotates them with differences and restrictions, such as `json=string`.
use std::collections::BTreeMap;

use super::{
    hidden,
    probe::{Finding, Place, Step},
    sample::Sample,
    sampler::{Sampler, empty_container, is_flattened},
    scalars,
    text::{
        ACCEPTS, BUILT_IN, CONTENT, DEFAULT, DENY_UNKNOWN_FIELDS, DEPTH_MAX, Definition, EXAMPLE, JSON, Member, OPAQUE,
        OTHER, REPEATABLE, Role, STANDARD_MSGPACK, Type,
    },
    written,
};
use crate::{
    codec::Codec,
    method::{Returns, Signature},
};

/// A name that no real field or variant has. It is fed to a type's `Deserialize` to see how the type treats unknown names.
const UNKNOWN: &str = "\0";

/// Returns the definitions of the methods, in declaration order, followed by the structs and enums that they use.
///
/// The `bool` is true if the methods use any type of `proconsul-msgpack`.
pub(super) fn describe(signatures: &[Signature]) -> (Vec<Definition>, bool) {
    let mut has_dialect = false;
    let [mut definitions, readable] = [false, true].map(|is_readable| {
        let mut tracer = Tracer { is_readable, ..Tracer::default() };
        let methods: Vec<_> = signatures.iter().map(|signature| tracer.method(signature)).collect();
        has_dialect |= tracer.has_dialect;
        methods.into_iter().chain(tracer.types.into_values()).collect::<Vec<_>>()
    });
    for second in readable {
        match definitions.iter_mut().find(|first| first.name == second.name) {
            Some(first) => merge(first, second),
            None => definitions.push(second),
        }
    }
    (definitions, has_dialect)
}

/// Merges two descriptions of the same method or type: `first` was discovered with serde's `is_human_readable` false, and `second` with it
/// true. A field is optional only if it is optional in both.
fn merge(first: &mut Definition, second: Definition) {
    first.flags = second.flags;
    for member in &mut first.members {
        let Some(other) = second.members.iter().find(|it| (it.role, &it.name) == (member.role, &member.name)) else {
            continue;
        };
        let is_optional = member.is_optional();
        member.flags = other.flags.iter().filter(|flag| *flag != DEFAULT || is_optional).cloned().collect();
        if other.ty != member.ty {
            member.flags.insert(member.is_optional().into(), format!("{JSON}={}", other.ty));
        }
    }
}

#[derive(Default)]
struct Tracer {
    is_readable: bool,
    has_dialect: bool,
    sampler: Sampler,
    /// The name that each struct or enum has in the schema, keyed by its Rust type name and its serde name.
    names: BTreeMap<(&'static str, String), String>,
    types: BTreeMap<String, Definition>,
}

fn flags<const N: usize>(flags: [(bool, &str); N]) -> Vec<String> {
    flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag.to_owned()).collect()
}

impl Tracer {
    fn method(&mut self, signature: &Signature) -> Definition {
        let mut member = |role, name: &str, root, is_option| {
            let place = Place::root(root, self.is_readable);
            let mut member = self.member(role, name, &place, "", is_option);
            if self.is_readable {
                member.flags.extend(written::of_root(&mut self.sampler, &place));
            }
            member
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

    /// Describes the argument, field, variant or reply at `place`. Adds an example value if the type alone does not show which values
    /// are valid.
    fn member(&mut self, role: Role, name: &str, place: &Place, variant: &str, is_optional: bool) -> Member {
        self.has_dialect = self.has_dialect || hidden::is_of_dialect(place);
        let mut found = Vec::new();
        let ty = self.trace(place, variant, &[], &mut found);
        if self.is_readable && (ty.has_any() || !found.is_empty()) {
            found.extend(self.sampler.filled(place).map(|sample| format!("{EXAMPLE}={sample}")));
        }
        Member { role, name: name.to_owned(), ty, flags: [flags([(is_optional, DEFAULT)]), found].concat() }
    }

    /// Returns the schema type of the nested Rust type that the path `place` leads to.
    ///
    /// It adds an annotation to `found`, such as `accepts=non-empty`, for each part that rejects some values or whose structure serde does
    /// not reveal.
    ///
    /// `variant` is the name to use for the fields of a struct variant, which have no type name. `outer` lists the containers that were
    /// entered since the nearest struct or enum. A container that contains itself has no name by which the schema could refer to it, so
    /// its inner occurrence becomes `any`.
    fn trace(&mut self, place: &Place, variant: &str, outer: &[&'static str], found: &mut Vec<String>) -> Type {
        match place.probe() {
            Finding::Scalar(name) => {
                let mut is_hidden = name == "any";
                if let Some(restriction) = self.is_readable.then(|| scalars::restriction(place, name)).flatten() {
                    found.push(format!("{ACCEPTS}={}", restriction.accepted));
                    found.extend(flags([(restriction.hides_meaning, OPAQUE)]));
                    is_hidden |= restriction.hides_meaning
                        || name == "string" && scalars::takes_only_names(&restriction.accepted);
                } else if self.is_readable && scalars::integer_range(name).is_some() {
                    is_hidden = written::changes_number(&mut self.sampler, place);
                    found.extend(flags([(is_hidden, OPAQUE)]));
                } else if self.is_readable && name == "string" {
                    is_hidden = written::merges_texts(&mut self.sampler, place);
                }
                found.extend(is_hidden.then(|| hidden::note(place, outer)));
                Type::named(name)
            }
            Finding::Container { name, parts, rust }
                if outer.len() < DEPTH_MAX && !outer.contains(&rust) && !is_flattened(place, name) =>
            {
                if self.is_readable && empty_container(name).is_some_and(|empty| !place.accepts(&empty)) {
                    found.push(format!("{ACCEPTS}=non-empty"));
                }
                // Record that this list is a set. Changing a list to a set is a breaking change, because the set would drop duplicates
                // that a peer sends.
                if self.is_readable && name == "list" && rust.split('<').next().is_some_and(|it| it.ends_with("Set")) {
                    found.push(format!("{ACCEPTS}=distinct"));
                }
                let outer = [outer, &[rust]].concat();
                let places = self.sampler.parts(place, name, parts);
                let mut part = |position| match places.get(position) {
                    Some(part) => self.trace(part, "", &outer, found),
                    None => {
                        found.push(hidden::note(place, &outer));
                        Type::named("any")
                    }
                };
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
            _ => {
                found.push(hidden::note(place, outer));
                Type::named("any")
            }
        }
    }

    /// Returns a reference to a struct or an enum, and calls `describe` to define it on first use. If another type already has the
    /// name, a suffix such as `#2` is added.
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
        let given = |fields: &Sample| place.then(Step::GiveFields(fields.clone())).probe();
        // `fields` includes aliases, which must be filtered out. To detect an alias, supply the field twice: serde's "duplicate field"
        // error uses the field's primary name. That works only for a field for which a valid test value (`sample`) was found.
        let mut samples = BTreeMap::new();
        let mut own_names = Vec::new();
        for &field in fields {
            let sample = self.sampler.least(&place.then(Step::Field(field)));
            let twice = sample.clone().map(|sample| given(&Sample::Map(vec![(Sample::text(field), sample); 2])));
            if !matches!(twice, Some(Finding::DuplicateField(own_name)) if own_name != field) {
                own_names.push(field);
                samples.extend(sample.map(|sample| (field, sample)));
            }
        }
        // Find the required fields by adding each field that serde reports as missing. serde reports only the first missing field, so the
        // search stops at a required field for which no valid test value was found. From that position on, a field counts as optional only
        // if its type is an `Option`.
        let mut required = Sample::Map(Vec::new());
        let unknown_from = loop {
            match given(&required) {
                Finding::Accepted => break own_names.len(),
                Finding::MissingField(field) => match samples.remove(field) {
                    Some(sample) => required = required.with_field(field, Some(sample)),
                    None => break own_names.iter().position(|name| *name == field).unwrap_or(0),
                },
                _ => break 0,
            }
        };
        let member = |(position, &field): (usize, &&'static str)| {
            let place = place.then(Step::Field(field));
            // Test whether the field's type is `Option`, which makes the field optional. With `deserialize_with`, this sees serde's wrapper
            // type and returns false. That is right, because serde does require such a field.
            let is_option = || matches!(place.then(Step::TypeName).probe(), Finding::TypeName(it) if it.starts_with("core::option::"));
            let has_default = required.field(field).is_none() && (position < unknown_from || is_option());
            self.member(Role::Field, field, &place, "", has_default)
        };
        let members = own_names.iter().enumerate().map(member).collect();
        let is_closed = matches!(given(&Sample::named(UNKNOWN, Sample::Nil)), Finding::UnknownField);
        let flags = flags([(is_closed, DENY_UNKNOWN_FIELDS)]);
        let mut definition = Definition { role: Role::Struct, name, flags, members };
        if self.is_readable {
            written::of_struct(&mut self.sampler, place, &own_names, &mut definition);
            // An adjacently tagged enum (`tag` and `content`) looks like a struct, but only matching values of its two fields are
            // valid. Record an example if the independently chosen field values are rejected.
            if !place.accepts(&required) {
                definition.flags.extend(self.sampler.least(place).map(|sample| format!("{EXAMPLE}={sample}")));
            }
        }
        definition
    }

    fn enumeration(&mut self, place: &Place, name: String, variants: &[&'static str]) -> Definition {
        let member = |&variant: &&'static str| {
            let content = place.then(Step::Variant(variant));
            let mut member = self.member(Role::Variant, variant, &content, &format!("{name}::{variant}"), false);
            if self.is_readable {
                let has_content = matches!(place.give(&Sample::text(variant)), Finding::Nothing);
                member.flags.extend(flags([(member.ty.name == "unit" && has_content, CONTENT)]));
                member.flags.extend(written::of_variant(&mut self.sampler, place, variant));
            }
            member
        };
        let members = variants.iter().map(member).collect();
        let is_open = matches!(place.then(Step::Variant(UNKNOWN)).probe(), Finding::Scalar("unit"));
        Definition { role: Role::Enum, name, flags: flags([(is_open, OTHER)]), members }
    }
}
