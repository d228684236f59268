//! Records the fields, arguments and replies in which comparing two schemas cannot detect breaking changes, such as untagged enums,
//! together with the names of their Rust types.
//!
//! These records are left out of the schema's text, because renaming a Rust type is not a breaking change. While a schema is built, they
//! are stored as temporary flags on each field, argument or reply. `Notes::take_from` then moves them out.
use std::collections::BTreeMap;

use super::{
    probe::{Finding, Place, Step},
    text::{Definition, values},
};

/// The name of a temporary schema flag, `hidden=…`, for a value in which breaking changes cannot be detected, such as an untagged enum.
///
/// The flag lists the Rust types of that value and its containers, separated by spaces. It exists only while the schema is built.
const NOTE: &str = "hidden";

/// A flag, set only while a schema is built, for a struct field whose default value cannot be observed because `Serialize` never writes it.
///
/// Either `skip_serializing_if` omits the field for more values than its default, or the whole struct is omitted when the field has its
/// default.
pub(super) const UNKNOWN_DEFAULT: &str = "hidden-default";

/// Wrapper types that are left out when a schema compatibility report names a Rust type, so that it says `Decimal` for `Option<Decimal>`.
const WRAPPERS: [&str; 5] = ["Option", "Box", "Arc", "Rc", "NamedContext"];

#[derive(Clone, Debug, Default, Eq)]
pub(super) struct Notes {
    /// For each field, argument or reply, the Rust types in it whose breaking changes a comparison of schemas cannot detect. The key is a
    /// name such as `Order.price`.
    places: BTreeMap<String, Vec<String>>,
    /// The service uses at least one type of `proconsul-msgpack`.
    pub(super) has_dialect: bool,
}

/// Always equal. `Notes` holds Rust type names that a schema's text omits, and a schema must equal the result of parsing its own text.
impl PartialEq for Notes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Notes {
    pub(super) fn take_from(definitions: &mut [Definition], has_dialect: bool) -> Self {
        let mut notes = BTreeMap::new();
        for Definition { name, members, .. } in definitions {
            for member in members {
                let taken = Vec::from_iter(member.flags.extract_if(.., |flag| flag.starts_with(NOTE)));
                notes.extend((!taken.is_empty()).then(|| (member.place_in(name), taken)));
            }
        }
        Self { places: notes, has_dialect }
    }

    /// Returns the Rust type names of each opaque value, such as an untagged enum, within the field, argument or reply `place`.
    ///
    /// Each list starts with the value's type, followed by its containers from the inside out.
    pub(super) fn types_at(&self, place: &str) -> Vec<Vec<&str>> {
        let notes = self.places.get(place).into_iter().flat_map(|notes| values(notes, NOTE));
        notes.map(|names| names.split_whitespace().collect()).collect()
    }

    pub(super) fn has_unknown_default(&self, place: &str) -> bool {
        self.places.get(place).is_some_and(|notes| notes.iter().any(|note| note == UNKNOWN_DEFAULT))
    }
}

/// Returns true if the Rust type of the field, argument or reply at `place` mentions a type of `proconsul-msgpack`, such as `GoStr`.
pub(super) fn is_of_dialect(place: &Place) -> bool {
    let names = [Step::TypeName, Step::VisitedTypeName].into_iter().filter_map(|step| probed_name(place, step));
    names.chain([place.root_name()]).any(|name| name.contains("proconsul_msgpack::"))
}

fn probed_name(place: &Place, step: Step) -> Option<&'static str> {
    if let Finding::TypeName(name) = place.then(step).probe() { Some(name) } else { None }
}

/// Returns a schema flag such as `hidden=Decimal Vec`, which says that breaking changes in the value at `place` cannot be detected. `outer`
/// lists the Rust types of the enclosing containers.
pub(super) fn note(place: &Place, outer: &[&'static str]) -> String {
    let probed = |step| probed_name(place, step);
    let declared = match place.parent() {
        None => Some(place.root_name()),
        Some((_, Step::Inner)) => outer.last().copied(),
        Some(_) => probed(Step::TypeName),
    };
    // With `#[serde(with = "…")]`, the declared type is a wrapper that serde generates, and only the visitor reveals the user's type.
    // So collect both names, and drop serde's, which start with `__`.
    let types = declared.into_iter().chain(probed(Step::VisitedTypeName)).chain(outer.iter().rev().copied());
    let names = types.filter_map(plain_name).filter(|name| !name.starts_with("__"));
    format!("{NOTE}={}", Vec::from_iter(names).join(" "))
}

/// Returns `Decimal` for `core::option::Option<rust_decimal::decimal::Decimal>`.
fn plain_name(rust: &str) -> Option<&str> {
    // A type that is declared inside a method can have the generic parameters of the method's `impl` in its path. Take the name after
    // those parameters.
    if rust.contains(">::") {
        return rust.rsplit(">::").next()?.split('<').next()?.rsplit("::").next().map(|it| it.trim_end_matches('>'));
    }
    // Stop at a parenthesis, so that a tuple is not named after its first element.
    let paths = rust.split('(').next()?.split('<');
    let mut names = paths.filter_map(|path| path.split([',', '>', ';']).next()?.rsplit("::").next());
    names.find(|name| !WRAPPERS.contains(name))
}
