//! Finds values that a type accepts.
use std::collections::BTreeMap;

use super::{
    probe::{Finding, Place, Step},
    sample::Sample,
    scalars,
};

/// Longest path to a part of a sample.
const PATH_MAX: usize = 64;

/// Places that are visited for one sample, at most. Types that contain each other could otherwise take for ever.
const VISITS_MAX: usize = 5000;

/// Deepest nesting of the maps that are [guessed](guess).
const GUESSED_DEPTH_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Sampler {
    /// The least samples of structs and enums, by the names that Rust and serde give them.
    known: BTreeMap<(&'static str, &'static [&'static str]), Sample>,
    /// The types whose samples are being made. A container has no names.
    outer: Vec<(&'static str, &'static [&'static str])>,
    visits: usize,
}

impl Sampler {
    /// Returns a sample with as little in it as the type allows.
    pub(super) fn least(&mut self, place: &Place) -> Option<Sample> {
        self.visits = 0;
        self.find(place, false)
    }

    /// Returns a sample that is not empty, down to the next struct or enum.
    pub(super) fn filled(&mut self, place: &Place) -> Option<Sample> {
        self.visits = 0;
        self.find(place, true)
    }

    /// Returns the places of a container's parts. A tuple's list ends after the first part without a sample.
    pub(super) fn parts(&mut self, place: &Place, container: &str, count: usize) -> Vec<Place> {
        self.visits = 0;
        self.find_parts(place, container, count)
    }

    /// Returns a sample of the whole type that has `sample` at `place`.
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
                // The long list of integers is rarely needed.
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

    /// Returns the sample of a struct or an enum, unless that would contain itself.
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

    /// Adds the fields that serde misses, one by one.
    fn required_fields(&mut self, place: &Place) -> Option<Sample> {
        let mut fields = Sample::Map(Vec::new());
        while let Finding::MissingField(name) = place.give(&fields) {
            let value = self.find(&place.then(Step::Field(name)), false).filter(|_| fields.field(name).is_none())?;
            fields = fields.with_field(name, Some(value));
        }
        Some(fields)
    }

    /// Returns a sample of an enum with this variant.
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

/// Returns true for a struct with a flattened field, which asks for a map.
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

/// Finds a value for a type that does not say what it expects, such as an enum with a tag, from the errors that `test` returns.
///
/// Below depth 0 the value is one field of a map that is still incomplete. It is right if serde goes on to miss another field.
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
            // The field belongs to a map around this one.
            break;
        }
        let value = (depth < GUESSED_DEPTH_MAX).then(|| guess(&with, depth + 1))??;
        map = map.with_field(name, Some(value));
    }
    Some(map).filter(is_right)
}
