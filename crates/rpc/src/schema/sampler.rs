//! Generates test values ("samples") that a type's `Deserialize` accepts. The schema builder uses them to discover the type's structure and
//! how it is serialized.
use std::collections::BTreeMap;

use super::{
    probe::{Finding, Place, Step},
    sample::Sample,
    scalars,
};

/// The schema builder searches for a value that a type's `Deserialize` accepts. This is the maximum nesting depth of that search.
const PATH_MAX: usize = 64;

/// The maximum number of fields, elements and variants that are visited in one search for a value that a type's `Deserialize` accepts.
///
/// Mutually recursive types could otherwise make the search take too long.
const VISITS_MAX: usize = 5000;

/// The maximum nesting depth of the maps that [`guess`] tries as input for a type that does not reveal its structure, such as an internally
/// tagged enum.
const GUESSED_DEPTH_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Sampler {
    /// Cache of the minimal samples of structs and enums, keyed by the Rust type name and the names of the fields or variants.
    known: BTreeMap<(&'static str, &'static [&'static str]), Sample>,
    /// The stack of nested types for which a valid test value is being built, each with its field or variant names (none for a container).
    /// It detects recursive types.
    outer: Vec<(&'static str, &'static [&'static str])>,
    visits: usize,
}

impl Sampler {
    /// Returns a minimal value that the type at `place` accepts, such as zero, `None` or an empty list.
    pub(super) fn least(&mut self, place: &Place) -> Option<Sample> {
        self.visits = 0;
        self.find(place, false)
    }

    /// Returns a test value that deserializes as the nested type that the path `place` leads to. It prefers non-empty containers and
    /// non-zero scalars, except inside structs and enums.
    pub(super) fn filled(&mut self, place: &Place) -> Option<Sample> {
        self.visits = 0;
        self.find(place, true)
    }

    /// Returns the paths to the types inside the container type at `place`: a list's element, a map's key and value, a tuple's elements, or
    /// the content of an option or a newtype.
    ///
    /// To reach an element of a tuple, all earlier elements must be deserialized from valid test values. So the result ends with the first
    /// element for which no such value is found.
    pub(super) fn parts(&mut self, place: &Place, container: &str, count: usize) -> Vec<Place> {
        self.visits = 0;
        self.find_parts(place, container, count)
    }

    /// Builds a test value of a whole message around `sample`, the test value for one nested part. `place` is the path from the message to
    /// that part. Other required parts get minimal values.
    pub(super) fn embedded(&mut self, place: &Place, sample: Sample) -> Option<Sample> {
        let Some((parent, step)) = place.parent() else { return Some(sample) };
        let around = match step {
            Step::Element => Sample::List(vec![sample]),
            Step::After(earlier) => {
                let Sample::List(mut parts) = self.least(&parent)? else { return None };
                *parts.get_mut(earlier.len())? = sample;
                Sample::List(parts)
            }
            Step::Key => Sample::Map(vec![(sample.clone(), self.least(&parent.then(Step::Value(Some(sample))))?)]),
            Step::Value(key) => Sample::Map(vec![(key.clone()?, sample)]),
            Step::Field(name) => self.least(&parent)?.with_field(name, Some(sample)),
            Step::Variant(name) => Sample::named(name, sample),
            _ => sample,
        };
        self.embedded(&parent, around)
    }

    fn find_parts(&mut self, place: &Place, container: &str, count: usize) -> Vec<Place> {
        match container {
            "list" => vec![place.then(Step::Element)],
            "map" => {
                let key = place.then(Step::Key);
                let value = place.then(Step::Value(self.find(&key, true)));
                vec![key, value]
            }
            "tuple" => {
                let (mut places, mut earlier) = (Vec::new(), Vec::new());
                while places.len() == earlier.len() && places.len() < count {
                    let part = place.then(Step::After(earlier.clone()));
                    earlier.extend(self.find(&part, false));
                    places.push(part);
                }
                places
            }
            _ => vec![place.then(Step::Inner)],
        }
    }

    fn find(&mut self, place: &Place, is_filled: bool) -> Option<Sample> {
        self.visits += 1;
        if self.visits > VISITS_MAX || place.path.len() > PATH_MAX {
            return None;
        }
        let accepted = |sample: Sample| Some(sample).filter(|sample| place.accepts(sample));
        match place.probe() {
            Finding::Scalar(name) if name != "any" => {
                // For an integer, try 0 or 1 first. That nearly always succeeds, and avoids building the long list of test values.
                scalars::integer_range(name).and_then(|_| accepted(Sample::Int(is_filled.into()))).or_else(|| {
                    let mut values = scalars::values(name);
                    values.rotate_left(is_filled.into());
                    values.into_iter().find_map(|(_, value)| accepted(value))
                })
            }
            Finding::Container { name, parts, rust } if !is_flattened(place, name) => {
                let is_filled = is_filled && !self.outer.contains(&(rust, &[]));
                let empty = || empty_container(name).and_then(accepted);
                if !is_filled && let Some(empty) = empty() {
                    return Some(empty);
                }
                self.outer.push((rust, &[]));
                let sample = self.container(place, name, parts, is_filled);
                self.outer.pop();
                sample.and_then(accepted).or_else(empty)
            }
            Finding::Struct { fields, rust, .. } => self.named(place, (rust, fields), |sampler| {
                sampler.required_fields(place).and_then(accepted).or_else(|| guess(&|it| place.give(it), 0))
            }),
            Finding::Enum { variants, rust, .. } => self.named(place, (rust, variants), |sampler| {
                variants.iter().find_map(|variant| sampler.find_variant(place, variant))
            }),
            _ => guess(&|sample| place.give(sample), 0).and_then(accepted),
        }
    }

    fn container(&mut self, place: &Place, name: &str, count: usize, is_filled: bool) -> Option<Sample> {
        let parts = self.find_parts(place, name, count);
        let mut samples = parts.iter().map(|part| self.find(part, is_filled));
        Some(match name {
            "list" | "tuple" => Sample::List(samples.collect::<Option<_>>()?),
            "map" => Sample::Map(vec![(samples.next()??, samples.next()??)]),
            _ => samples.next()??,
        })
    }

    /// Returns a test value that the struct or enum at `place` accepts, from the cache or built with `make`. Returns `None` if none is
    /// found, or on recursion, when a value of the same type is already being built.
    fn named(
        &mut self,
        place: &Place,
        key: (&'static str, &'static [&'static str]),
        make: impl FnOnce(&mut Self) -> Option<Sample>,
    ) -> Option<Sample> {
        if let Some(known) = self.known.get(&key).filter(|known| place.accepts(known)) {
            return Some(known.clone());
        }
        if self.outer.contains(&key) {
            return None;
        }
        self.outer.push(key);
        let sample = make(self).filter(|sample| place.accepts(sample));
        self.outer.pop();
        self.known.extend(sample.clone().map(|sample| (key, sample)));
        sample
    }

    /// Builds a struct's sample by starting with an empty map, and adding each field that serde reports as missing.
    fn required_fields(&mut self, place: &Place) -> Option<Sample> {
        let mut fields = Sample::Map(Vec::new());
        while let Finding::MissingField(name) = place.give(&fields) {
            let value = self.find(&place.then(Step::Field(name)), false).filter(|_| fields.field(name).is_none())?;
            fields = fields.with_field(name, Some(value));
        }
        Some(fields)
    }

    /// Returns a test value that the enum at `place` deserializes as `variant`, or `None` if none is found.
    pub(super) fn variant(&mut self, place: &Place, variant: &'static str) -> Option<Sample> {
        self.visits = 0;
        self.find_variant(place, variant)
    }

    fn find_variant(&mut self, place: &Place, variant: &'static str) -> Option<Sample> {
        let accepted = |sample: Sample| Some(sample).filter(|sample| place.accepts(sample));
        accepted(Sample::text(variant))
            .or_else(|| accepted(Sample::named(variant, self.find(&place.then(Step::Variant(variant)), false)?)))
    }
}

/// Returns true if the map at `place` is really a struct with a `#[serde(flatten)]` field. serde deserializes such a struct as a map
/// whose keys are identifiers.
pub(super) fn is_flattened(place: &Place, container: &str) -> bool {
    container == "map" && matches!(place.then(Step::Key).probe(), Finding::Identifier)
}

pub(super) fn empty_container(name: &str) -> Option<Sample> {
    match name {
        "option" => Some(Sample::Nil),
        "list" => Some(Sample::List(Vec::new())),
        "map" => Some(Sample::Map(Vec::new())),
        _ => None,
    }
}

/// Finds a value by trial and error for a type that does not reveal its structure, such as an internally tagged enum.
///
/// `test` deserializes a candidate, and its errors guide the search. At a `depth` greater than 0, the candidate is one field of a map
/// that is still incomplete. So the candidate also counts as valid if serde then reports another field as missing.
fn guess(test: &dyn Fn(&Sample) -> Finding, depth: usize) -> Option<Sample> {
    let is_right = |sample: &Sample| match test(sample) {
        Finding::Accepted => true,
        Finding::MissingField(_) => depth > 0,
        _ => false,
    };
    let variants = if let Finding::UnknownVariant(variants) = test(&Sample::text("\0")) { variants } else { &[] };
    let pair = |sample: Sample| Sample::List(vec![sample; 2]);
    let plain = [Sample::Nil, Sample::Int(0), Sample::Int(1), Sample::Bool(false)];
    let lists = [Sample::List(Vec::new()), pair(Sample::Int(0)), pair(Sample::text(""))];
    let texts = scalars::values("string").into_iter().map(|(_, text)| text);
    let mut simple = variants.iter().map(|name| Sample::text(name)).chain(plain).chain(texts).chain(lists);
    if let Some(sample) = simple.find(is_right) {
        return Some(sample);
    }
    let mut map = Sample::Map(Vec::new());
    while let Finding::MissingField(name) = test(&map) {
        let with = |value: &Sample| test(&map.with_field(name, Some(value.clone())));
        if map.field(name).is_some() || matches!(with(&Sample::Nil), Finding::MissingField(still) if still == name) {
            // serde still reports the field as missing although this map has it, so the field belongs to an enclosing map.
            break;
        }
        let value = (depth < GUESSED_DEPTH_MAX).then(|| guess(&with, depth + 1))??;
        map = map.with_field(name, Some(value));
    }
    Some(map).filter(is_right)
}
