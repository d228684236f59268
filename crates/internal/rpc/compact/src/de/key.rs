//! Reads a map's key that is not a string. JSON writes a number or a bool as a string there, so some types expect that string.
use serde::de::{Error, Unexpected};

use super::{Decoder, Result, passes::KeyForm};
use crate::{
    error::{Cause, scalar_kind},
    reader::Head,
};

/// How a numeric or boolean map key is passed to a visitor that has called `deserialize_any`, as serde does for `flatten` and `untagged`.
pub(super) enum Key {
    Text(String),
    U32(u32),
    Signed(i64),
    Unfit,
    /// The map key needs no conversion and has not been consumed, so the caller decodes it like any other value.
    Unread,
}

impl Decoder<'_> {
    #[inline]
    pub(super) fn is_at_key(&self) -> bool {
        self.key_at == self.reader.rest.len()
    }

    /// Returns true if the next value is a key that JSON would write as a string.
    #[inline]
    pub(super) fn is_at_scalar_key(&self) -> bool {
        self.is_at_key() && is_scalar(self.reader.rest)
    }

    /// Reads a numeric or boolean map key as text, for a type that has asked for a string.
    ///
    /// It fails if the key is the binary representation of a value, and the type has not called `is_human_readable` there. Such a type
    /// would take the key for the human-readable representation.
    #[cold]
    pub(super) fn key_as_string(&mut self) -> Result<String> {
        if self.binary_part().is_some_and(|part| !part.is_asked.get()) {
            return Err(Cause::BinaryInBuffer.into());
        }
        self.key_as_text()
    }

    /// Reads a numeric or boolean map key, and spells it as `serde_json` spells object keys: `7` becomes `"7"`. Any other key fails, as
    /// does a float that may need an exponent.
    #[cold]
    pub(super) fn key_as_text(&mut self) -> Result<String> {
        Ok(match self.reader.head()? {
            Head::Bool(key) => key.to_string(),
            Head::Uint(key) => key.to_string(),
            Head::Int(key) => key.to_string(),
            Head::WideUint(key) => u128::from_be_bytes(*key).to_string(),
            Head::WideInt(key) => i128::from_be_bytes(*key).to_string(),
            Head::F32(key) if has_no_exponent(key.into()) => format!("{key:?}"),
            Head::F64(key) if has_no_exponent(key) => format!("{key:?}"),
            other => return Err(other.unexpected("a string")),
        })
    }

    /// Reads the key as the name of a variant.
    #[cold]
    pub(super) fn key_as_variant(&mut self, variants: &'static [&'static str]) -> Result<&'static str> {
        let name = self.key_as_text()?;
        variants.iter().copied().find(|variant| *variant == name).ok_or_else(|| Error::unknown_variant(&name, variants))
    }

    /// Chooses how a numeric or boolean map key is passed to a visitor that has called `deserialize_any`.
    ///
    /// The first attempt to decode a message passes the key as it was sent. A later attempt may pass it as a string, as JSON would, or in
    /// an altered form that tests how the receiving type uses the key.
    pub(super) fn untyped_key(&mut self) -> Result<Key> {
        if !is_scalar(self.reader.rest) {
            return Ok(Key::Unread);
        }
        let offered = self.offered(self.position(), self.hints.offers.keys.as_deref());
        let Some(offset) = offered.filter(|_| self.key_form != KeyForm::Text) else {
            return self.key_as_text().map(Key::Text);
        };
        self.seen().keys.push(offset);
        if self.hints.repeats_keys_as_text {
            self.repeat_from = Some(self.reader.rest);
        }
        if self.hints.unfit.binary_search(&offset).is_ok() {
            return self.reader.skip(1).map(|()| Key::Unfit);
        }
        let head = Head::read(&mut { self.reader.rest })?;
        let signed = if let Head::Uint(number) = head { i64::try_from(number).ok() } else { None };
        self.seen().key_kinds |= scalar_kind(match (signed, head) {
            (Some(number), _) | (_, Head::Int(number)) => Unexpected::Signed(number),
            (_, Head::Bool(key)) => Unexpected::Bool(key),
            (_, Head::F32(_) | Head::F64(_)) => Unexpected::Float(0.0),
            _ => Unexpected::Unsigned(u64::MAX),
        });
        match (self.key_form, signed, signed.and_then(|number| u16::try_from(number).ok())) {
            (KeyForm::Signed, Some(number), _) => return self.reader.skip(1).map(|()| Key::Signed(number)),
            (KeyForm::U32, _, Some(small)) => return self.reader.skip(1).map(|()| Key::U32(small.into())),
            (KeyForm::Twice, _, Some(_)) => self.repeat_from = Some(self.reader.rest),
            (KeyForm::AsSent, _, Some(_)) => self.seen().has_small_key = true,
            _ => {}
        }
        Ok(Key::Unread)
    }
}

fn is_scalar(mut value: &[u8]) -> bool {
    use Head::{Bool, F32, F64, Int, Uint, WideInt, WideUint};
    matches!(Head::read(&mut value), Ok(Bool(_) | Uint(_) | Int(_) | WideUint(_) | WideInt(_) | F32(_) | F64(_)))
}

/// Rust and `serde_json` spell a float alike if neither uses an exponent.
fn has_no_exponent(number: f64) -> bool {
    number == 0.0 || (1e-4..1e12).contains(&number.abs())
}
