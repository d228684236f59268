//! Discovers what a type's `Serialize` writes, by deserializing a sample, serializing the result, and comparing the output with the
//! sample.
use super::{
    hidden::UNKNOWN_DEFAULT,
    probe::{Finding, Place, Step},
    sample::Sample,
    sampler::Sampler,
    scalars,
    text::{Definition, PRESET, SKIPPED, UNASKED, UNWRITTEN, WRITES, WRITTEN},
};

/// Builds a whole message with the test value `sample` at the path `place`, deserializes it and serializes it again. Returns what the
/// output has at that path.
///
/// Returns `Some(None)` if `Serialize` fails. Returns `None` if the sample is rejected, or if the output has nothing at `place`.
fn rewritten(sampler: &mut Sampler, place: &Place, sample: Sample) -> Option<Option<Sample>> {
    let Some(whole) = place.rewrite_root(&sampler.embedded(place, sample)?)? else { return Some(None) };
    let part = place.path.iter().try_fold(&whole, |outer, step| match (step, outer) {
        (Step::Inner, _) => Some(outer),
        (Step::Element, Sample::List(elements)) => elements.first(),
        (Step::After(earlier), Sample::List(elements)) => elements.get(earlier.len()),
        (Step::Key, _) => outer.entries().first().map(|(key, _)| key),
        (Step::Value(_), _) => outer.entries().first().map(|(_, value)| value),
        (Step::Field(name) | Step::Variant(name), _) => outer.field(name),
        _ => None,
    });
    part.map(|part| Some(part.clone()))
}

/// Returns a schema annotation such as `written=string` if a value was deserialized from one kind of data (`given`) and serialized as
/// another (`written`), such as an integer that became a string.
pub(super) fn other_kind(given: &Sample, written: &Sample) -> Option<String> {
    let differs = match (given, written) {
        (Sample::List(given), Sample::List(written)) => {
            return given.iter().zip(written).find_map(|(given, written)| other_kind(given, written));
        }
        // These differences are harmless: bytes and a list of numbers can be deserialized as each other, and `Some(())` is serialized
        // as nil.
        (Sample::List(_) | Sample::Bytes(_), Sample::List(_) | Sample::Bytes(_))
        | (Sample::Nil, _)
        | (_, Sample::Nil) => false,
        _ => given.kind() != written.kind(),
    };
    differs.then(|| format!("{WRITTEN}={}", written.kind()))
}

/// Deserializes a test value as an argument or a reply, and serializes it again. Returns a schema annotation such as `written=string` if
/// the output is another kind of data than the input.
pub(super) fn of_root(sampler: &mut Sampler, place: &Place) -> Option<String> {
    let given = sampler.filled(place)?;
    other_kind(&given, &rewritten(sampler, place, given.clone())??)
}

/// Returns true if an arbitrary integer comes back from a round trip as a different integer. That indicates an enum with a catch-all
/// variant for unknown numbers.
pub(super) fn changes_number(sampler: &mut Sampler, place: &Place) -> bool {
    const UNUSUAL: i128 = 101;
    matches!(rewritten(sampler, place, Sample::Int(UNUSUAL)), Some(Some(Sample::Int(written))) if written != UNUSUAL)
}

/// Returns true if two different strings come back from a round trip as the same string. That indicates an enum with a catch-all
/// variant for unknown names.
pub(super) fn merges_texts(sampler: &mut Sampler, place: &Place) -> bool {
    let given = ["unusual", "Two words"];
    let [one, other] = given.map(|text| rewritten(sampler, place, Sample::text(text)).flatten());
    one.as_ref().is_some_and(|written| written.as_text().is_some()) && one == other
}

/// Adds flags to `definition` that describe how the struct's fields are serialized. `names` lists the fields in the order of
/// `definition.members`.
pub(super) fn of_struct(sampler: &mut Sampler, place: &Place, names: &[&'static str], definition: &mut Definition) {
    let Some(least) = sampler.least(place) else { return definition.flags.push(UNASKED.to_owned()) };
    // Prefer a test value of the struct whose fields are non-empty, because an enclosing struct may skip this struct entirely if all its
    // fields are empty.
    let filled = names.iter().fold(least.clone(), |fields, name| {
        let more = fields.with_field(name, sampler.filled(&place.then(Step::Field(name))));
        if place.accepts(&more) { more } else { fields }
    });
    let bases = [filled, least];
    let Some(whole) = bases.iter().find_map(|base| rewritten(sampler, place, base.clone())?) else {
        return definition.flags.push(UNASKED.to_owned());
    };
    let unread = whole.entries().iter().filter_map(|(key, _)| key.as_text()).filter(|key| !names.contains(key));
    definition.flags.extend(unread.map(|name| format!("{WRITES}={name}")));
    for (member, name) in definition.members.iter_mut().zip(names) {
        let mut field = Field { sampler, place, name, bases: &bases };
        member.flags.extend(field.flags(member.is_optional()));
    }
}

struct Field<'a> {
    sampler: &'a mut Sampler,
    /// The path from the message's outermost type to the struct that contains this field.
    place: &'a Place,
    name: &'static str,
    /// Values of the whole struct that its `Deserialize` accepts. The field is tested by replacing it in these values.
    bases: &'a [Sample],
}

impl Field<'_> {
    /// Round-trips the struct with this field set to `value`, or omitted if `value` is `None`, and returns what is serialized for the
    /// field.
    ///
    /// Returns `Some(None)` if `Serialize` skips the field, and `None` if the round trip fails.
    fn written(&mut self, value: Option<&Sample>) -> Option<Option<Sample>> {
        let whole = self
            .bases
            .iter()
            .find_map(|base| rewritten(self.sampler, self.place, base.with_field(self.name, value.cloned()))?);
        whole.map(|whole| whole.field(self.name).cloned())
    }

    fn flags(&mut self, is_optional: bool) -> Vec<String> {
        let place = self.place.then(Step::Field(self.name));
        let (least, filled) = (self.sampler.least(&place), self.sampler.filled(&place));
        let [of_least, of_filled] = [&least, &filled].map(|value| self.written(Some(value.as_ref()?)));
        let of_default = is_optional.then(|| self.written(None)).flatten();
        let results = [&of_least, &of_filled, &of_default];
        let mut flags = Vec::new();
        if let (Some(given), Some(Some(written))) = (&filled, &of_filled) {
            flags.extend(other_kind(given, written));
        }
        if results.contains(&&Some(None)) {
            flags.push(SKIPPED.to_owned());
        }
        if least != filled && of_filled == Some(None) && results.iter().all(|result| !matches!(result, Some(Some(_)))) {
            flags.push(UNWRITTEN.to_owned());
            if self.writes_greatest(&place) {
                flags.push(UNKNOWN_DEFAULT.to_owned());
            }
            return flags;
        }
        let default = match of_default {
            None => {
                // Deserializing the struct without this field and serializing it again gave no output, perhaps because an enclosing struct
                // skips it. If the same happens with the field's zero or empty value (`least`), that value is taken to be the default.
                // Otherwise the default is unknown.
                let is_accepted = |base: &Sample| self.place.accepts(&base.with_field(self.name, None));
                if is_optional && of_least.is_some() && self.bases.iter().any(is_accepted) {
                    flags.push(UNKNOWN_DEFAULT.to_owned());
                }
                return flags;
            }
            // Deserialize the default a second time. A default that changes, such as the current time, is written to the schema as unknown
            // (`?`).
            Some(Some(written)) => Some(written).filter(|first| self.written(None).flatten().as_ref() == Some(first)),
            Some(None) => self.skipped_value(&place, least),
        };
        match default {
            Some(value) if value.is_empty() => {}
            Some(value @ (Sample::Bool(_) | Sample::Int(_))) => flags.push(format!("{PRESET}={value}")),
            Some(value) => flags.push(format!("{PRESET}=#{:08x}", checksum(&value.to_string()))),
            None => flags.push(format!("{PRESET}=?")),
        }
        flags
    }

    /// Returns true if `Serialize` writes this scalar field when it holds an extreme value, such as the maximum of an integer type or a
    /// very long string.
    fn writes_greatest(&mut self, place: &Place) -> bool {
        let Finding::Scalar(name) = place.probe() else { return false };
        scalars::values(name).pop().is_some_and(|(_, value)| matches!(self.written(Some(&value)), Some(Some(_))))
    }

    /// Searches for a value for which `Serialize` skips this field. The caller takes that value to be the field's default.
    fn skipped_value(&mut self, place: &Place, least: Option<Sample>) -> Option<Sample> {
        if self.written(least.as_ref()) == Some(None) {
            return least;
        }
        let values: Vec<_> = match place.probe() {
            Finding::Scalar(name) => scalars::values(name).into_iter().map(|(_, value)| value).collect(),
            Finding::Enum { variants, .. } => {
                variants.iter().filter_map(|it| self.sampler.variant(place, it)).collect()
            }
            _ => Vec::new(),
        };
        values.into_iter().find(|value| self.written(Some(value)) == Some(None))
    }
}

/// Returns the 32-bit FNV-1a hash of `text`.
///
/// A schema records a hash of a default value, because a server exposes its schema to callers, who need not see the value itself.
fn checksum(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |sum, byte| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// Returns a schema annotation, such as `writes=OtherName`, if an enum variant does not round-trip: it fails to serialize, or is serialized
/// under another name or as another kind of value.
pub(super) fn of_variant(sampler: &mut Sampler, place: &Place, variant: &'static str) -> Option<String> {
    let given = sampler.variant(place, variant)?;
    let Some(written) = rewritten(sampler, place, given.clone())? else { return Some(UNWRITTEN.to_owned()) };
    let name = written.entries().first().map_or(&written, |(key, _)| key).as_text();
    match (name, given.field(variant), written.field(variant)) {
        (Some(name), ..) if name != variant => Some(format!("{WRITES}={name}")),
        (_, Some(given), Some(written)) => other_kind(given, written),
        _ => other_kind(&given, &written),
    }
}
