//! Erases the type into which a message is decoded.
//!
//! Most messages are decoded once, by code that is generic over their type. The rules for decoding a message again are long and rarely
//! needed. They see the type only as a [`Target`], so that they are compiled once, and not for each type of a program.
use std::cell::Cell;

use serde::{Serialize, de::DeserializeOwned};

use super::{Decoder, Offers, Result};
use crate::ser::Reencode;

/// How the decoder finds out whether a type has misread a byte string, a numeric map key or a `Some(None)`, as can happen under `tag`,
/// `untagged` and `flatten`.
#[derive(Clone, Copy)]
pub(crate) enum Check<'a> {
    /// The decoded value is serialized again, and the output is compared with the received message.
    Result,
    /// The type has no `Serialize`, so its result cannot be checked.
    ///
    /// It gets byte strings and map keys in the forms that were verified for another type that reads the same message, as when a middleware
    /// layer follows the handler's argument type.
    Like(&'a dyn Fn() -> Offers),
    /// The type has no `Serialize`, so the only evidence of a misread value is the errors that are created while decoding.
    None,
}

/// A type into which a message can be decoded.
pub(crate) trait Target {
    fn check(&self) -> Check<'_>;

    /// Makes one attempt to decode the message.
    fn decode(&self, decoder: &mut Decoder<'_>) -> Result<Value<'_>>;
}

/// A value that a [`Target`] has decoded.
pub(crate) type Value<'t> = Box<dyn ErasedValue + 't>;

pub(crate) trait ErasedValue {
    /// Returns the value for comparisons. A type without `Serialize` gives `()`.
    fn view(&self) -> &dyn Reencode;

    /// Moves the value into the target that has decoded it.
    fn move_to_target(self: Box<Self>);
}

/// The [`Target`] for the type `T`.
pub(crate) struct TargetOf<'a, T> {
    check: Check<'a>,
    view: fn(&T) -> &dyn Reencode,
    /// The way back from a [`Value`] to a `T`. A downcast with `Any` would require that `T` is `'static`.
    returned: Cell<Option<T>>,
}

impl<'a, T> TargetOf<'a, T> {
    /// Returns a target whose values are checked by serializing them.
    #[inline]
    pub(crate) fn verified() -> Self
    where
        T: Serialize,
    {
        Self { check: Check::Result, view: |value| value, returned: Cell::new(None) }
    }

    /// Returns a target for a type without `Serialize`.
    #[inline]
    pub(crate) fn unverified(check: Check<'a>) -> Self {
        Self { check, view: |_| &(), returned: Cell::new(None) }
    }

    pub(super) fn erase(&self, result: Result<T>) -> Result<Value<'_>> {
        match result {
            Ok(value) => Ok(Box::new(Typed { value, target: self })),
            Err(error) => Err(error),
        }
    }

    /// Gives its type back to a value that this target has decoded.
    #[expect(clippy::expect_used, reason = "no input can cause it: each caller has only one target")]
    pub(crate) fn restore(&self, result: Result<Value<'_>>) -> Result<T> {
        result?.move_to_target();
        Ok(self.returned.take().expect("this target has decoded the value"))
    }
}

impl<T: DeserializeOwned> Target for TargetOf<'_, T> {
    fn check(&self) -> Check<'_> {
        self.check
    }

    fn decode(&self, decoder: &mut Decoder<'_>) -> Result<Value<'_>> {
        self.erase(decoder.pass())
    }
}

struct Typed<'t, T> {
    value: T,
    target: &'t TargetOf<'t, T>,
}

impl<T> ErasedValue for Typed<'_, T> {
    fn view(&self) -> &dyn Reencode {
        (self.target.view)(&self.value)
    }

    fn move_to_target(self: Box<Self>) {
        self.target.returned.set(Some(self.value));
    }
}
