//! Descriptions of types on the wire, as data: for documentation, for examples, and for checking JSON before it is sent.
//!
//! Reading and writing do not use shapes. Structures refer to each other by functions, so a shape is cheap to create, and a type
//! may contain itself.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use crate::{GoStr, Time, Value};

/// A type that can describe its form on the wire. The derive implements it beside serde's traits.
pub trait Shaped {
    /// True for a secret, such as a token or a private key, and for an option, list or map of secrets. Tools that print values hide it.
    const IS_SECRET: bool = false;

    /// Returns its shape, one level deep.
    fn shape() -> Shape;
}

/// Form of a value on the wire.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// True or false.
    Bool,
    /// A whole number that has to fit this many bits.
    Int {
        /// 8, 16, 32 or 64.
        bits: u8,
        /// True if it may be negative.
        signed: bool,
    },
    /// A floating-point number.
    Float {
        /// 32 or 64.
        bits: u8,
    },
    /// A string: usually UTF-8, never checked to be.
    Text,
    /// A byte string.
    Bytes,
    /// A point in time, in Go's binary form.
    Time,
    /// Nanoseconds, possibly negative.
    Duration,
    /// A value of any type.
    Any,
    /// Nil, or the value.
    Optional(fn() -> Shape),
    /// Any number of values.
    List(fn() -> Shape),
    /// Values by text, in order of the keys' bytes.
    Map(fn() -> Shape),
    /// Values by keys that are no text: the shapes of key and value.
    Pairs(fn() -> Shape, fn() -> Shape),
    /// A string from a set of known values, like an enum. Unknown strings are accepted too.
    Words(&'static WordSet),
    /// A whole number with a meaning, such as a flag or code; unknown ones are accepted.
    Numbers(&'static NumberSet),
    /// Fields by name.
    Struct(fn() -> StructShape),
    /// A MessagePack string whose bytes are the encoded value.
    Nested(fn() -> Shape),
    /// A MessagePack string whose bytes are a protobuf message with this full name.
    Proto(&'static str),
    /// One of several structures. A string, such as a config entry's kind, selects the structure, and is encoded before it or as one of its
    /// fields.
    OneOf(&'static OneOf),
    /// A MessagePack string whose bytes are several encoded values in sequence, which together make up these fields.
    Sequence(Layout, fn() -> StructShape),
}

/// The known values of a string that is used like an enum. Unknown strings are accepted too.
#[derive(Clone, Copy, Debug)]
pub struct WordSet {
    /// Its name.
    pub name: &'static str,
    /// Description of the words.
    pub doc: &'static str,
    /// Each word with its meaning, the most likely first.
    pub words: &'static [(&'static str, &'static str)],
}

/// A set of numbers with meanings.
#[derive(Clone, Copy, Debug)]
pub struct NumberSet {
    /// Its name.
    pub name: &'static str,
    /// Description of the numbers.
    pub doc: &'static str,
    /// Each number with its name and meaning.
    pub numbers: &'static [(i64, &'static str, &'static str)],
}

/// A set of structures, of which a string such as a config entry's kind selects one.
#[derive(Clone, Copy, Debug)]
pub struct OneOf {
    /// Its name.
    pub name: &'static str,
    /// Description of the structures.
    pub doc: &'static str,
    /// The JSON key of the string that selects the structure. Not every structure has it as a field.
    pub tag: &'static str,
    /// The structures.
    pub arms: &'static [Arm],
}

/// One of the structures of a [`OneOf`].
#[derive(Clone, Copy, Debug)]
pub struct Arm {
    /// The string that selects this structure.
    pub word: &'static str,
    /// Description.
    pub doc: &'static str,
    /// Its shape: [`Shape::Struct`], or a [`Shape::Nested`] that contains one.
    pub shape: fn() -> Shape,
}

impl OneOf {
    /// Returns the structure for a word.
    pub fn arm(&self, word: &str) -> Option<&Arm> {
        self.arms.iter().find(|arm| arm.word == word)
    }
}

/// The order of the values in a [`Shape::Sequence`], as Consul encodes its config entries. The *word* is the string with an entry's kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The word for `Entry`, then a map of all fields.
    WordThenFields,
    /// The word for `Entry`, then `Entry`, then a map of the other fields. Without an entry, an empty word takes the place of
    /// both.
    WordEntryFields,
    /// The number of `Entries`, the word, then a map of all fields. Its field `Kind` is the word for all entries.
    CountWordFields,
    /// The number of `Entries`, then each entry after its word, then a map of the other fields.
    CountEntriesFields,
}

/// Fields of a structure, including the fields of embedded structures, sorted by key: the order in which they are written.
#[derive(Clone, Debug)]
pub struct StructShape {
    /// Name of the type in Rust.
    pub name: &'static str,
    /// Description.
    pub doc: &'static str,
    /// Its fields.
    pub fields: Vec<FieldShape>,
    /// True if unknown fields are kept and written back.
    pub keeps_rest: bool,
}

/// One field of a structure.
#[derive(Clone, Copy, Debug)]
pub struct FieldShape {
    /// Its key on the wire.
    pub key: &'static str,
    /// Description.
    pub doc: &'static str,
    /// Its shape.
    pub shape: fn() -> Shape,
    /// Its position when the structure is encoded as a list.
    pub position: usize,
    /// Left out when it is the zero value.
    pub omit_empty: bool,
    /// Written as nil when it is empty.
    pub nil_when_empty: bool,
    /// Its type is a [secret](Shaped::IS_SECRET).
    pub is_secret: bool,
}

impl StructShape {
    /// Creates a structure without fields.
    pub const fn new(name: &'static str, doc: &'static str) -> Self {
        Self { name, doc, fields: Vec::new(), keeps_rest: false }
    }

    /// Appends a field, in order of declaration.
    #[must_use]
    pub fn field(mut self, key: &'static str, doc: &'static str, shape: fn() -> Shape) -> Self {
        let position = self.fields.len();
        let (omit_empty, nil_when_empty, is_secret) = (false, false, false);
        self.fields.push(FieldShape { key, doc, shape, position, omit_empty, nil_when_empty, is_secret });
        self
    }

    /// Marks the last field as a secret if `is_secret` is true.
    #[inline]
    #[must_use]
    pub fn secret_if(mut self, is_secret: bool) -> Self {
        if is_secret && let Some(last) = self.fields.last_mut() {
            last.is_secret = true;
        }
        self
    }

    /// Marks the last field as left out when it is the zero value.
    #[must_use]
    pub fn omit_empty(mut self) -> Self {
        if let Some(last) = self.fields.last_mut() {
            last.omit_empty = true;
        }
        self
    }

    /// Marks the last field as written as nil when it is empty.
    #[must_use]
    pub fn nil_when_empty(mut self) -> Self {
        if let Some(last) = self.fields.last_mut() {
            last.nil_when_empty = true;
        }
        self
    }

    /// Appends the fields of an embedded structure.
    #[must_use]
    pub fn embed(mut self, embedded: fn() -> Shape) -> Self {
        if let Shape::Struct(embedded) = embedded() {
            let mut fields = embedded().fields;
            fields.sort_by_key(|field| field.position);
            for field in fields {
                let position = self.fields.len();
                self.fields.push(FieldShape { position, ..field });
            }
        }
        self
    }

    /// Marks the structure as one that keeps unknown fields.
    #[must_use]
    pub fn keeps_rest(mut self) -> Self {
        self.keeps_rest = true;
        self
    }

    /// Sorts the fields, once all are there.
    #[must_use]
    pub fn finish(mut self) -> Self {
        self.fields.sort_by_key(|field| field.key);
        self
    }

    /// Returns the field with this key.
    pub fn get(&self, key: &str) -> Option<&FieldShape> {
        self.fields.binary_search_by(|field| field.key.cmp(key)).ok().map(|at| &self.fields[at])
    }
}

macro_rules! shaped {
    ($($ty:ty: $shape:expr,)*) => {
        $(impl Shaped for $ty {
            fn shape() -> Shape {
                $shape
            }
        })*
    };
}

shaped! {
    bool: Shape::Bool,
    u8: Shape::Int { bits: 8, signed: false },
    u16: Shape::Int { bits: 16, signed: false },
    u32: Shape::Int { bits: 32, signed: false },
    u64: Shape::Int { bits: 64, signed: false },
    usize: Shape::Int { bits: 64, signed: false },
    i8: Shape::Int { bits: 8, signed: true },
    i16: Shape::Int { bits: 16, signed: true },
    i32: Shape::Int { bits: 32, signed: true },
    i64: Shape::Int { bits: 64, signed: true },
    isize: Shape::Int { bits: 64, signed: true },
    f32: Shape::Float { bits: 32 },
    f64: Shape::Float { bits: 64 },
    str: Shape::Text,
    String: Shape::Text,
    GoStr: Shape::Text,
    Bytes: Shape::Bytes,
    Time: Shape::Time,
    Value: Shape::Any,
}

macro_rules! shaped_as_content {
    ($($ty:ty,)*) => {
        $(impl<T: Shaped + ?Sized> Shaped for $ty {
            const IS_SECRET: bool = T::IS_SECRET;

            fn shape() -> Shape {
                T::shape()
            }
        })*
    };
}

shaped_as_content! { &T, Box<T>, Arc<T>, }

impl<T: Shaped> Shaped for Option<T> {
    const IS_SECRET: bool = T::IS_SECRET;

    fn shape() -> Shape {
        Shape::Optional(T::shape)
    }
}

impl<T: Shaped> Shaped for Vec<T> {
    const IS_SECRET: bool = T::IS_SECRET;

    fn shape() -> Shape {
        Shape::List(T::shape)
    }
}

impl<T: Shaped, const N: usize> Shaped for [T; N] {
    const IS_SECRET: bool = T::IS_SECRET;

    fn shape() -> Shape {
        Shape::List(T::shape)
    }
}

fn map<K: Shaped, V: Shaped>() -> Shape {
    match K::shape() {
        Shape::Text | Shape::Words(_) => Shape::Map(V::shape),
        _ => Shape::Pairs(K::shape, V::shape),
    }
}

impl<K: Shaped, V: Shaped> Shaped for BTreeMap<K, V> {
    const IS_SECRET: bool = K::IS_SECRET || V::IS_SECRET;

    fn shape() -> Shape {
        map::<K, V>()
    }
}

impl<K: Shaped, V: Shaped, S> Shaped for HashMap<K, V, S> {
    const IS_SECRET: bool = K::IS_SECRET || V::IS_SECRET;

    fn shape() -> Shape {
        map::<K, V>()
    }
}
