//! Gives one compile error for a `Context` that a method takes by value.
//!
//! The macro sees only the name of a type, and a program may have a `Context` of its own as an argument. So it wraps such an argument, and
//! the compiler tells the two apart. The wrapper of this crate's `Context` has serde's traits, so that [`check`] is the only error.
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::Is;
use crate::Context;

const NO_ARGUMENT: &str = "a `Context` is no argument";

/// An argument whose type is named `Context`.
#[derive(Debug)]
pub struct NamedContext<T, const IS_OURS: bool>(pub T);

impl Is<Context> {
    /// See [`Is`].
    pub const CONTEXT: bool = true;
}

/// As [`NotOption`](super::NotOption), for this crate's [`Context`].
pub trait NotContext {
    /// See [`Is`].
    const CONTEXT: bool = false;
}

impl<T> NotContext for Is<T> {}

/// A type of the user's own.
#[diagnostic::on_unimplemented(
    message = "a method takes its `Context` by reference: write `&Context`",
    label = "the server lends this to the handler, and the client's method does not have it"
)]
pub trait OwnContext {}

#[diagnostic::do_not_recommend]
impl<T> OwnContext for NamedContext<T, false> {}

/// Compiles unless the argument is this crate's [`Context`].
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
