//! Produces one clear compile error if a service method takes this crate's `Context` by value instead of as `&Context`.
//!
//! The `service` macro sees only the name of a type, and a program may have its own type `Context` as a legitimate argument. So the macro
//! wraps every argument with that name in `NamedContext`, whose const parameter says which of the two types it is. [`check`] rejects this
//! crate's type. Its wrapper has dummy serde implementations, so that no errors about missing serde traits appear as well.
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::Is;
use crate::Context;

const NO_ARGUMENT: &str = "a `Context` is no argument";

/// The `service` macro's wrapper for a by-value argument whose type is named `Context`.
///
/// `IS_OURS` is true if that is this crate's `Context`, which is a compile error, and false for a user's type of the same name.
#[derive(Debug)]
pub struct NamedContext<T, const IS_OURS: bool>(pub T);

impl Is<Context> {
    /// Makes `Is::<T>::CONTEXT` true if `T` is this crate's `Context`, by taking precedence over the trait constant that is false.
    pub const CONTEXT: bool = true;
}

/// Makes `Is::<T>::CONTEXT` false for every type other than this crate's [`Context`], for which an inherent constant takes precedence.
pub trait NotContext {
    /// False, because the tested type is not this crate's `Context`.
    const CONTEXT: bool = false;
}

impl<T> NotContext for Is<T> {}

/// Implemented for a by-value argument named `Context` only if that is the user's own type. For this crate's `Context`, the missing
/// implementation produces the compile error below.
#[diagnostic::on_unimplemented(
    message = "a method takes its `Context` by reference: write `&Context`",
    label = "the server lends this to the handler, and the client's method does not have it"
)]
pub trait OwnContext {}

#[diagnostic::do_not_recommend]
impl<T> OwnContext for NamedContext<T, false> {}

/// A compile-time assertion that the `service` macro emits for a by-value argument whose type is named `Context`. It fails for this crate's
/// [`Context`], which a method must take by reference.
pub const fn check<T: OwnContext>() {}

impl<T: Serialize> Serialize for NamedContext<T, false> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for NamedContext<T, false> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self)
    }
}

impl Serialize for NamedContext<Context, true> {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom(NO_ARGUMENT))
    }
}

impl<'de> Deserialize<'de> for NamedContext<Context, true> {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(de::Error::custom(NO_ARGUMENT))
    }
}
