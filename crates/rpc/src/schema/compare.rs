//! Finds the changes between two schemas that would break a peer. `docs/develop/versions.md` has the rules.
//!
//! During a rolling upgrade, old clients call new servers, and new clients call old servers. So each version must be able to read every
//! type as the other version writes it. Types are compared by structure, because type names are not sent on the wire.
use std::collections::BTreeSet;

use super::{
    Schema, SchemaExt,
    text::{
        ACCEPTS, CONTENT, DENY_UNKNOWN_FIELDS, Definition, Member, OPAQUE, OTHER, PRESET, REPEATABLE, Role, SKIPPED,
        STANDARD_MSGPACK, Type, UNASKED, UNWRITTEN, WRITES, WRITTEN, values,
    },
};

/// How many levels of nested structs are compared for changed default values. Defaults matter for a field that the sender may omit
/// (`skip_serializing_if`), because the receiver then fills in its own.
const DEFAULTS_DEPTH_MAX: usize = 4;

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
    /// The pairs of old and new type names that have already been queued in `due`, so that recursive types are compared only once.
    seen: BTreeSet<(&'s str, &'s str, bool)>,
    /// The pairs of an old and a new struct or enum that remain to be compared. The `bool` is true if the type is part of a method's
    /// typed error.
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

    /// Reports each field, argument or reply whose structure serde does not reveal, such as an untagged enum. For these, identical schemas
    /// do not prove compatibility.
    fn opaque_types(&mut self) {
        for definition in &self.new.definitions {
            for member in &definition.members {
                let place = member.place_in(&definition.name);
                let types = self.new.notes.types_at(&place);
                if member.ty.has_any() || member.json_type().has_any() {
                    let why = "serde does not describe this type (as with `tag`, `untagged` and `flatten`)";
                    self.unchecked(&place, &types, why);
                } else if member.has(OPAQUE) || !types.is_empty() {
                    self.unchecked(&place, &types, "this type gives its own meaning to a few numbers or strings");
                }
                let has_unknown_default = member.has(SKIPPED) && values(&member.flags, PRESET).any(|it| it == "?");
                if has_unknown_default || self.new.notes.has_unknown_default(&place) {
                    self.unchecked(&place, &[], "the field is skipped for a default that no sample shows");
                }
            }
            if definition.has(UNASKED) && definition.members.iter().any(|it| it.is_optional() && !it.ty.has_any()) {
                self.unchecked(
                    &definition.name,
                    &[],
                    "no value could be made that shows which fields `Serialize` skips",
                );
            }
        }
    }

    fn is_allowed(&self, place: &str) -> bool {
        self.new.unchecked.iter().any(|allowed| allowed == place)
    }

    /// Reports that breaking changes cannot be detected in `place`, a field, argument or reply such as `Order.price`.
    ///
    /// Nothing is reported if the user has passed `place`, or each of its opaque parts, to `allow_unchecked`.
    ///
    /// `types` has a list of Rust type names for each such part. Exempting any name in a list exempts that part.
    fn unchecked(&mut self, place: &str, types: &[Vec<&str>], why: &str) {
        // The user may name a type with a module path. Compare only the last segment, because that path is often a re-export and not
        // where the type is defined.
        let is_allowed = |name: &&str| self.new.unchecked.iter().any(|it| it.rsplit("::").next() == Some(name));
        let missing = types.iter().find(|names| !names.iter().any(is_allowed));
        if self.is_allowed(place) || missing.is_none() && !types.is_empty() {
            return;
        }
        let of_type = missing.and_then(|names| names.first());
        let of_type = of_type.map(|name| format!("`.allow_unchecked({name:?})` for the type, or ")).unwrap_or_default();
        let advice = format!("test it yourself, and add {of_type}`.allow_unchecked({place:?})`");
        self.report(place, &format!("changes cannot be found, because {why}; {advice}"));
    }

    /// Returns true if a field's default value differs between two versions of a struct, including in nested structs.
    ///
    /// That matters when the sender skips the whole struct, because the receiver then fills in its own defaults for all fields.
    fn have_other_defaults(&self, old: &Type, new: &Type, depth: usize) -> bool {
        let (Some(old), Some(new)) = (self.old.find(&old.name), self.new.find(&new.name)) else { return false };
        let mut shared = old.all(Role::Field).filter_map(|before| Some((before, new.member(&before.name)?)));
        shared.any(|(before, now)| {
            before.is_optional() && now.is_optional() && values(&before.flags, PRESET).ne(values(&now.flags, PRESET))
                || depth < DEFAULTS_DEPTH_MAX && self.have_other_defaults(&before.ty, &now.ty, depth + 1)
        })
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
            match (old.all(role).next(), new.all(role).next()) {
                (Some(old), Some(new)) => self.members(place, what, old, new, role == Role::Error),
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
                // Removing a trailing `Option` argument is safe, and so is adding one. Doing both is not: arguments are matched by
                // position, so the old argument's value would arrive in the new argument.
                let may_be_replaced = before.name != now.name && (before.is_optional() || before.ty.name == "option");
                if may_be_replaced && !self.is_allowed(&format!("{} to {}", before.place_in(place), now.name)) {
                    self.report(
                        place,
                        &format!(
                            "the argument `{}` seems replaced by `{}`, which would get its value",
                            before.name, now.name
                        ),
                    );
                }
                self.members(place, &format!("argument `{}`", now.name), before, now, false);
            }
        }
        for (method, word) in [(old, "removed"), (new, "new")] {
            for argument in method.all(Role::Argument).skip(shared).filter(|argument| !argument.is_optional()) {
                self.report(place, &format!("the {word} argument `{}` is not an `Option`", argument.name));
            }
        }
    }

    /// Compares the old and the new version of one argument, field, variant or reply: its type, the values that it accepts, and how it
    /// is serialized.
    fn members(&mut self, place: &str, what: &str, old: &Member, new: &Member, is_error: bool) {
        if !self.types(place, what, &old.ty, &new.ty, is_error)
            || !self.has_all_flags()
            || !self.types(place, what, &old.json_type(), &new.json_type(), is_error)
        {
            return;
        }
        let differs = |flag| old.has(flag) != new.has(flag) || values(&old.flags, flag).ne(values(&new.flags, flag));
        if differs(ACCEPTS) {
            let [before, now] = [old, new].map(|member| match Vec::from_iter(values(&member.flags, ACCEPTS)) {
                restrictions if restrictions.is_empty() => "every value".to_owned(),
                restrictions => format!("`{}`", restrictions.join(" ")),
            });
            self.report(place, &format!("the {what} accepted {before}, and accepts {now}"));
        } else if differs(OPAQUE) {
            self.report(place, &format!("the {what} keeps every number in only one of the versions"));
        }
        if [CONTENT, UNWRITTEN, WRITES, WRITTEN].into_iter().any(differs) {
            self.report(place, &format!("`Serialize` writes the {what} differently"));
        } else if (old.has(SKIPPED) || new.has(SKIPPED))
            && (differs(PRESET) || self.have_other_defaults(&old.ty, &new.ty, 0))
        {
            self.report(place, &format!("the {what} is skipped for a value that a peer does not have as its default"));
        }
    }

    fn has_all_flags(&self) -> bool {
        self.old.is_format_2 && self.new.is_format_2
    }

    /// Returns true if the `old` and the `new` version of a type have the same structure, apart from the contents of structs and enums.
    /// Otherwise records a breaking change at `place`, and returns false.
    fn types(&mut self, place: &str, what: &str, old: &Type, new: &Type, is_error: bool) -> bool {
        let have_one_shape = self.have_one_shape(old, new, is_error);
        if !have_one_shape {
            let describe = |schema: &Schema, ty: &Type| {
                schema.find(&ty.name).map_or(ty.to_string(), |found| format!("{} {ty}", found.role))
            };
            self.report(
                place,
                &format!("the {what} was {}, and is {}", describe(self.old, old), describe(self.new, new)),
            );
        }
        have_one_shape
    }

    /// Returns true if two types consist of the same scalars and containers, as in `list<option<u8>>`. Pairs of structs or enums inside
    /// them are not compared here, but are added to the work list `self.due`.
    fn have_one_shape(&mut self, old: &Type, new: &Type, is_error: bool) -> bool {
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

    /// Returns true if two types are so similar that a removed member of the type `old` and an added member of the type `new` look like
    /// a rename.
    fn resemble(&self, old: &Type, new: &Type) -> bool {
        let (old, new) = (without_option(old), without_option(new));
        match (self.old.find(&old.name), self.new.find(&new.name)) {
            (Some(old), Some(new)) if old.role == new.role => {
                let mut shared = old.members.iter().filter_map(|member| new.member(&member.name));
                let types = |definition: &'s Definition| definition.members.iter().map(|member| &member.ty);
                old.name == new.name || shared.next().is_some() || types(old).eq(types(new))
            }
            _ => {
                (old.name == new.name || is_number(old) && is_number(new))
                    && old.parts.len() == new.parts.len()
                    && old.parts.iter().zip(&new.parts).all(|(old, new)| self.resemble(old, new))
            }
        }
    }

    fn definitions(&mut self, old: &'s Definition, new: &'s Definition, is_error: bool) {
        let place = &new.name;
        let only_in = |one: &'s Definition, other: &'s Definition| {
            one.members.iter().filter(|member| other.member(&member.name).is_none())
        };
        for before in &old.members {
            let what = format!("{} `{}`", before.role, before.name);
            if let Some(now) = new.member(&before.name) {
                self.members(place, &what, before, now, is_error);
                if before.is_optional() && !now.is_optional() {
                    self.report(place, &format!("the {what} no longer has a default"));
                } else if !before.is_optional() && now.has(SKIPPED) && !before.has(SKIPPED) {
                    self.report(place, &format!("the {what} is now skipped for some values, and old peers require it"));
                }
            } else if let Some(now) = only_in(new, old).find(|now| self.resemble(&before.ty, &now.ty)) {
                // Report a rename even if both fields are optional, because the value would then be lost silently.
                if !self.is_allowed(&format!("{} to {}", before.place_in(place), now.name)) {
                    self.report(place, &format!("the {what} seems renamed to `{}`", now.name));
                }
            }
        }
        for (one, other, word) in [(old, new, "removed"), (new, old, "new")] {
            for member in only_in(one, other) {
                if let Some(harm) = harm_of_absence(member, other, is_error) {
                    self.report(place, &format!("the {word} {} `{}` {harm}", member.role, member.name));
                }
            }
            let is_unknown = |name: &&str| other.member(name).is_none() && !other.only_writes(name);
            if other.has(DENY_UNKNOWN_FIELDS) && self.has_all_flags() {
                for name in values(&one.flags, WRITES).filter(is_unknown) {
                    self.report(place, &format!("the {word} field `{name}` is refused by `deny_unknown_fields`"));
                }
            }
        }
    }
}

fn is_number(ty: &Type) -> bool {
    ty.name.strip_prefix(['u', 'i', 'f']).is_some_and(|bits| bits.parse::<u8>().is_ok())
}

fn without_option(ty: &Type) -> &Type {
    ty.parts.first().filter(|_| ty.name == "option").unwrap_or(ty)
}

/// Returns what goes wrong because `member`, a field or a variant, exists in one version but not in the version `other`. Returns `None`
/// if that is harmless.
fn harm_of_absence(member: &Member, other: &Definition, is_error: bool) -> Option<&'static str> {
    match member.role {
        // An unknown variant is harmless in a method's error type, because a client that cannot decode the error still gets its message. An
        // unknown unit variant is also harmless if the enum has `#[serde(other)]`.
        Role::Variant if is_error || (other.has(OTHER) && !member.has_content()) => None,
        Role::Variant => Some("cannot be decoded by a peer without it"),
        _ if !member.is_optional() => Some("has no default"),
        _ => other.has(DENY_UNKNOWN_FIELDS).then_some("is refused by `deny_unknown_fields`"),
    }
}
