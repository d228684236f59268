//! Structures that are encoded twice: on the wire, a msgpack raw value contains the structure's own encoding.

use std::ops::{Deref, DerefMut};

use proconsul_msgpack::{Shape, Shaped, nested};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};

/// Wraps a struct that is encoded twice, as Go does for some types: on the wire, one msgpack raw value contains the struct's own encoding.
///
/// In Rust, the wrapper dereferences to the struct.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Nested<T>(pub T);

impl<T> Deref for Nested<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Nested<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> From<T> for Nested<T> {
    fn from(content: T) -> Self {
        Self(content)
    }
}

impl<T: Shaped> Shaped for Nested<T> {
    const IS_SECRET: bool = T::IS_SECRET;

    fn shape() -> Shape {
        nested::shape::<T>()
    }
}

impl<T: Serialize> Serialize for Nested<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        nested::serialize(&self.0, to)
    }
}

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for Nested<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        nested::deserialize(from).map(Self)
    }
}
