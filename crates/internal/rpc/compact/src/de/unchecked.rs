//! The further passes for a type without `Serialize`, such as the reply of a call by name.
//!
//! Its result cannot be compared with the message. So these passes replace single byte strings or map keys, and infer from the type's
//! errors which form it wants.
use super::passes::{Hints, KeyForm, Offers, Pass, Passes, without};
use crate::error::Cause;

impl<'t> Passes<'_, 't> {
    /// Checks that a type without `Serialize` has not misread a byte string or a numeric map key, and decodes again or fails if it may
    /// have.
    ///
    /// The result cannot be compared with the message, so the only evidence is the errors that visitors create, even if an untagged enum or
    /// a flattened `Option` then discards them.
    pub(super) fn unchecked(&self, pass: Pass<'t>) -> Pass<'t> {
        let pass = self.with_wanted_blobs(self.without_positions(self.with_wanted_keys(pass)));
        if pass.result.is_err() || pass.seen.blobs.len() == pass.seen.bytes.len() {
            return pass;
        }
        // Some byte strings could have been taken for text or for an ID. Pass them as lists of numbers, as JSON does, and use that result
        // if decoding succeeds.
        let offers = Offers { bytes: Some(pass.seen.certain_bytes().to_vec()), ..pass.hints.offers.clone() };
        let listed = self.run(Hints { offers, ..pass.hints.clone() });
        if listed.result.is_ok() {
            return self.without_positions(listed);
        }
        // The type cannot read lists here, so check that no `String` has taken a byte string for text: decode with invalid UTF-8 instead,
        // and see if there are more errors. A `String` in an untagged variant that is rejected anyway only changes which error occurs, and
        // not their number.
        let spoiled = self.run(Hints { spoils_utf8: true, ..pass.hints.clone() }).seen.refusals;
        if spoiled.not_utf8 > pass.seen.refusals.not_utf8 && spoiled.count > pass.seen.refusals.count {
            return self.failed(Cause::BytesAsText, without(&pass.seen.bytes, &pass.seen.blobs), pass);
        }
        pass
    }

    /// Returns true if an untagged enum has accepted numeric map keys in one variant, and has a later variant that accepts them as strings.
    ///
    /// That variant may parse the strings, and may be the variant that was sent. A `serde_json::Value` does not count, because it is the
    /// usual last variant for anything unknown.
    fn has_variant_for_string_keys(&self, pass: &Pass<'t>) -> bool {
        if pass.seen.keys.is_empty() {
            return false;
        }
        let offers = Offers { keys: Some(Vec::new()), ..pass.hints.offers.clone() };
        self.run(Hints { offers, ..pass.hints.clone() }).result.is_ok() && {
            // The first variant now rejects a key that is a string, so that the later variant gets the map and rejects a number.
            let probe = self.run(Hints { key_form: KeyForm::Signed, repeats_keys_as_text: true, ..pass.hints.clone() });
            probe.seen.refusals.parsable_kinds & probe.seen.key_kinds != 0
        }
    }

    /// Returns true if a long byte string was rejected by a type that would accept a list of numbers, such as `Vec<u8>` in an untagged
    /// enum.
    fn has_refused_blob(&self, pass: &Pass<'t>) -> bool {
        if pass.seen.blobs.is_empty() || pass.seen.refusals.bytes == 0 {
            return false;
        }
        // Decode again with an empty list for each long byte string, and see if there are fewer errors. Lists of all the bytes could exceed
        // the memory limit.
        let probe = self.run(Hints { empties_blobs: true, ..pass.hints.clone() });
        probe.seen.refusals.count < pass.seen.refusals.count
    }

    /// Returns true if the types that read the map keys or byte strings at the offsets `offers` all want JSON's form: a string or a list.
    ///
    /// It decodes with an unacceptable placeholder there, and looks at what the errors expected.
    fn wants_only_json(&self, hints: &Hints, offers: &[usize]) -> bool {
        let Pass { result, seen, .. } = self.run(Hints { unfit: offers.to_vec(), ..hints.clone() });
        result.is_ok() && !seen.refusals.unfit_for_other
    }

    /// Decodes again with all numeric map keys as strings, if a visitor has rejected such a key. Fails instead if one visitor may need a
    /// key as a number and another as a string.
    fn with_wanted_keys(&self, mut pass: Pass<'t>) -> Pass<'t> {
        let is_refused = self.has_refused_key(&pass);
        if !is_refused && !self.has_variant_for_string_keys(&pass) {
            return pass;
        }
        if !is_refused || !self.wants_only_json(&pass.hints, &pass.seen.keys) {
            return self.failed(Cause::MixedKeys, pass.seen.keys.clone(), pass);
        }
        pass.hints.offers.keys = Some(Vec::new());
        self.until_decoded(self.run(pass.hints))
    }

    /// Decodes again with all long byte strings as lists of numbers, if a visitor that wants a list has rejected one. Fails instead if
    /// another visitor may need one as bytes.
    fn with_wanted_blobs(&self, mut pass: Pass<'t>) -> Pass<'t> {
        if pass.result.is_err() || !self.has_refused_blob(&pass) {
            return pass;
        }
        if !self.wants_only_json(&pass.hints, &pass.seen.blobs) {
            return self.failed(Cause::MixedBytes, pass.seen.blobs.clone(), pass);
        }
        pass.hints.offers.bytes = Some(without(&pass.seen.bytes, &pass.seen.blobs));
        self.without_positions(self.run(pass.hints))
    }

    /// Detects whether serde has taken a numeric map key, such as 0, for the index of a struct field or an enum variant.
    ///
    /// If so, decodes again with small keys as `u32`, which serde does not accept as an index in buffered input.
    pub(super) fn without_positions(&self, pass: Pass<'t>) -> Pass<'t> {
        let takes_positions = pass.seen.has_small_key && pass.result.is_ok() && {
            let probe = self.run(Hints { key_form: KeyForm::Twice, ..pass.hints.clone() });
            probe.seen.refusals.repeated_key || probe.is_too_large()
        };
        if !takes_positions {
            return pass;
        }
        self.until_decoded(self.run(Hints { key_form: KeyForm::U32, ..pass.hints }))
    }
}
