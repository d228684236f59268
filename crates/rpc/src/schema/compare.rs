//! The changes between two schemas that break a peer. `docs/develop/versions.md` has the rules.
//!
//! In a rolling upgrade old clients call new servers, and new clients call old servers. So every type is written by one version and read
//! by the other in both directions. Types are compared by their content, because their names are not on the wire.
use std::collections::BTreeSet;

use super::{
    Schema,
    text::{DENY_UNKNOWN_FIELDS, Definition, Member, OTHER, REPEATABLE, Role, STANDARD_MSGPACK, Type},
};

pub(super) fn breaking_changes(old: &Schema, new: &Schema) -> Vec<String> {
    let mut comparison = Comparison { old, new, seen: BTreeSet::new(), due: Vec::new(), changes: Vec::new() };
    for method in old.definitions.iter().filter(|definition| definition.role == Role::Method) {
        match new.find(&method.name) {
            Some(current) => comparison.methods(method, current),
            None => comparison.report(&method.name, "the method was removed or renamed"),
        }
    }
    while let Some((old, new, is_error)) = comparison.due.pop() {
        comparison.definitions(old, new, is_error);
    }
    comparison.opaque_types();
    comparison.changes
}

struct Comparison<'s> {
    old: &'s Schema,
    new: &'s Schema,
    /// The pairs of structs and enums that have been in `due`.
    seen: BTreeSet<(&'s str, &'s str, bool)>,
    /// Pairs of an old and a new struct or enum, and whether they are a part of a typed error.
    due: Vec<(&'s Definition, &'s Definition, bool)>,
    changes: Vec<String>,
}

impl<'s> Comparison<'s> {
    fn report(&mut self, place: &str, change: &str) {
        let change = format!("{place}: {change}");
        if !self.changes.contains(&change) {
            self.changes.push(change);
        }
    }

    /// Reports the places whose types hide their content. Equal texts prove nothing there.
    fn opaque_types(&mut self) {
        for definition in &self.new.definitions {
            for member in definition.members.iter().filter(|member| is_opaque(&member.ty)) {
                let name = if member.role.has_name() { member.name.clone() } else { member.role.to_string() };
                let place = format!("{}.{name}", definition.name);
                if !self.new.unchecked.contains(&place) {
                    let advice = format!(
                        "changes cannot be found, because serde does not describe this type (as with `tag`, `untagged` and `flatten`); \
                         use a plain enum or struct, or test the type yourself and add `.allow_unchecked({place:?})`"
                    );
                    self.report(&place, &advice);
                }
            }
        }
    }

    fn methods(&mut self, old: &'s Definition, new: &'s Definition) {
        let place = &new.name;
        if old.has(REPEATABLE) && !new.has(REPEATABLE) {
            self.report(place, "it is no longer repeatable, and old clients still repeat it");
        }
        if old.has(STANDARD_MSGPACK) != new.has(STANDARD_MSGPACK) {
            self.report(place, "the option `standard_msgpack` has changed");
        }
        self.arguments(old, new);
        let parts = [
            (Role::Requests, "stream of requests"),
            (Role::Reply, "reply"),
            (Role::Replies, "stream of replies"),
            (Role::Watched, "watched value"),
            (Role::Error, "typed error"),
        ];
        for (role, what) in parts {
            match (old.type_of(role), new.type_of(role)) {
                (Some(old), Some(new)) => self.types(place, what, old, new, role == Role::Error),
                (Some(_), None) if role != Role::Reply => self.report(place, &format!("it no longer has a {what}")),
                (None, Some(_)) if !matches!(role, Role::Reply | Role::Error) => {
                    self.report(place, &format!("it now has a {what}"))
                }
                _ => {}
            }
        }
    }

    fn arguments(&mut self, old: &'s Definition, new: &'s Definition) {
        let place = &new.name;
        let mut shared = 0;
        for (before, now) in old.all(Role::Argument).zip(new.all(Role::Argument)) {
            shared += 1;
            if before.name != now.name && new.member(&before.name).is_some() {
                self.report(place, &format!("the argument `{}` has moved", before.name));
            } else if before.name != now.name && old.member(&now.name).is_some() {
                self.report(place, &format!("the argument `{}` has moved", now.name));
            } else {
                self.types(place, &format!("argument `{}`", now.name), &before.ty, &now.ty, false);
            }
        }
        for (method, word) in [(old, "removed"), (new, "new")] {
            for argument in method.all(Role::Argument).skip(shared).filter(|argument| !argument.is_optional()) {
                self.report(place, &format!("the {word} argument `{}` is not an `Option`", argument.name));
            }
        }
    }

    fn types(&mut self, place: &str, what: &str, old: &'s Type, new: &'s Type, is_error: bool) {
        if !self.have_one_shape(old, new, is_error) {
            let describe = |schema: &Schema, ty: &Type| {
                schema.find(&ty.name).map_or(ty.to_string(), |found| format!("{} {ty}", found.role))
            };
            self.report(
                place,
                &format!("the {what} was {}, and is {}", describe(self.old, old), describe(self.new, new)),
            );
        }
    }

    /// Compares two types down to their structs and enums, which are compared later.
    fn have_one_shape(&mut self, old: &'s Type, new: &'s Type, is_error: bool) -> bool {
        if let (Some(old), Some(new)) = (self.old.find(&old.name), self.new.find(&new.name)) {
            if old.role == new.role && self.seen.insert((&old.name, &new.name, is_error)) {
                self.due.push((old, new, is_error));
            }
            return old.role == new.role;
        }
        old.name == new.name
            && old.parts.len() == new.parts.len()
            && old.parts.iter().zip(&new.parts).all(|(old, new)| self.have_one_shape(old, new, is_error))
    }

    fn definitions(&mut self, old: &'s Definition, new: &'s Definition, is_error: bool) {
        let place = &new.name;
        let only_in = |one: &'s Definition, other: &'s Definition| {
            one.members.iter().filter(|member| other.member(&member.name).is_none())
        };
        for before in &old.members {
            let what = format!("{} `{}`", before.role, before.name);
            if let Some(now) = new.member(&before.name) {
                self.types(place, &what, &before.ty, &now.ty, is_error);
                if before.is_optional() && !now.is_optional() {
                    self.report(place, &format!("the {what} no longer has a default"));
                }
            } else if let Some(now) = only_in(new, old).find(|now| now.ty == before.ty) {
                // Also where both are optional, the value would be lost without an error.
                self.report(place, &format!("the {what} seems renamed to `{}`", now.name));
            }
        }
        for (one, other, word) in [(old, new, "removed"), (new, old, "new")] {
            for member in only_in(one, other) {
                if let Some(harm) = harm_of_absence(member, other, is_error) {
                    self.report(place, &format!("the {word} {} `{}` {harm}", member.role, member.name));
                }
            }
        }
    }
}

fn is_opaque(ty: &Type) -> bool {
    ty.name == "any" || ty.parts.iter().any(is_opaque)
}

/// Says what goes wrong with a field or a variant that the version `other` does not have.
fn harm_of_absence(member: &Member, other: &Definition, is_error: bool) -> Option<&'static str> {
    match member.role {
        // An error that cannot be decoded arrives as its text.
        Role::Variant if is_error || (other.has(OTHER) && member.ty.name == "unit") => None,
        Role::Variant => Some("cannot be decoded by a peer without it"),
        _ if !member.is_optional() => Some("has no default"),
        _ => other.has(DENY_UNKNOWN_FIELDS).then_some("is refused by `deny_unknown_fields`"),
    }
}
