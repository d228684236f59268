//! The parts of types whose changes cannot be found, with the names of their Rust types.
//!
//! These notes are not in a schema's text, because a type may be renamed freely. The tracer carries them as flags, and they are taken
//! out when it has finished.
use std::collections::BTreeMap;

use super::{
    probe::{Finding, Place, Step},
    text::{Definition, values},
};

/// The flag of a note. Its value is the names of the part's types, with spaces between them.
const NOTE: &str = "hidden";

/// A note of a field whose default is never written: it is one of several values that are skipped, or its whole struct is skipped then.
pub(super) const UNKNOWN_DEFAULT: &str = "hidden-default";

/// Types that stand for their first parameter.
const WRAPPERS: [&str; 5] = ["Option", "Box", "Arc", "Rc", "NamedContext"];

#[derive(Clone, Debug, Default, Eq)]
pub(super) struct Notes {
    /// The notes of each place, such as `Order.price`.
    places: BTreeMap<String, Vec<String>>,
    /// Some part has a type of `proconsul-msgpack`.
    pub(super) has_dialect: bool,
}

/// A schema equals the one that is read from its text.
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

    /// Returns, for each hidden part at this place, the names of its Rust type and of the types around it, from the inside.
    pub(super) fn types_at(&self, place: &str) -> Vec<Vec<&str>> {
        let notes = self.places.get(place).into_iter().flat_map(|notes| values(notes, NOTE));
        notes.map(|names| names.split_whitespace().collect()).collect()
    }

    pub(super) fn has_unknown_default(&self, place: &str) -> bool {
        self.places.get(place).is_some_and(|notes| notes.iter().any(|note| note == UNKNOWN_DEFAULT))
    }
}

/// Returns true if the Rust type of the member at `place` names a type of `proconsul-msgpack`.
pub(super) fn is_of_dialect(place: &Place) -> bool {
    let names = [Step::TypeName, Step::VisitedTypeName].into_iter().filter_map(|step| probed_name(place, step));
    names.chain([place.root_name()]).any(proconsul_compact::is_of_dialect)
}

fn probed_name(place: &Place, step: Step) -> Option<&'static str> {
    if let Finding::TypeName(name) = place.then(step).probe() { Some(name) } else { None }
}

/// Returns the note for the part at `place`. `outer` has the Rust types of the containers around it.
pub(super) fn note(place: &Place, outer: &[&'static str]) -> String {
    let probed = |step| probed_name(place, step);
    let declared = match place.parent() {
        None => Some(place.root_name()),
        Some((_, Step::Inner)) => outer.last().copied(),
        Some(_) => probed(Step::TypeName),
    };
    // Behind `with`, the declared type is a wrapper of serde's, and only the visitor has the user's type.
    let types = declared.into_iter().chain(probed(Step::VisitedTypeName)).chain(outer.iter().rev().copied());
    let names = types.filter_map(plain_name).filter(|name| !name.starts_with("__"));
    format!("{NOTE}={}", Vec::from_iter(names).join(" "))
}

/// Returns `Decimal` for `core::option::Option<rust_decimal::decimal::Decimal>`.
fn plain_name(rust: &str) -> Option<&str> {
    // The path of a type within a function may have the parameters of that function's `impl`.
    if rust.contains(">::") {
        return rust.rsplit(">::").next()?.split('<').next()?.rsplit("::").next().map(|it| it.trim_end_matches('>'));
    }
    // A tuple is not the type of its first part.
    let paths = rust.split('(').next()?.split('<');
    let mut names = paths.filter_map(|path| path.split([',', '>', ';']).next()?.rsplit("::").next());
    names.find(|name| !WRAPPERS.contains(name))
}
