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

    /// Returns a description of the type's wire format. Nested types, such as a list's elements, appear as functions that describe them.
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
        /// The width of the floating-point number in bits: 32 or 64.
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
    /// A map with string keys, sorted by their bytes. The function describes the values.
    Map(fn() -> Shape),
    /// A map whose keys are not strings. The first function describes the keys, and the second the values.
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
    /// A structure that is encoded as several consecutive MessagePack values inside one MessagePack string. The [`Layout`] gives their
    /// order, and the function describes the structure's fields.
    Sequence(Layout, fn() -> StructShape),
}

/// The known values of a string that is used like an enum. Unknown strings are accepted too.
#[derive(Clone, Copy, Debug)]
pub struct WordSet {
    /// The name of this enum-like string type.
    pub name: &'static str,
    /// The documentation of this enum-like string type.
    pub doc: &'static str,
    /// Each known value of the string, with its documentation. The most likely value comes first.
    pub words: &'static [(&'static str, &'static str)],
}

/// The known values of an integer that is used like an enum, such as a flag or a status code.
#[derive(Clone, Copy, Debug)]
pub struct NumberSet {
    /// The name of this enum-like integer type.
    pub name: &'static str,
    /// The documentation of this enum-like integer type.
    pub doc: &'static str,
    /// Each number with its name and meaning.
    pub numbers: &'static [(i64, &'static str, &'static str)],
}

/// Describes a tagged union: a value is one of several structures, and a string tag, such as the kind of a Consul config entry, says which.
#[derive(Clone, Copy, Debug)]
pub struct OneOf {
    /// The name of the tagged union.
    pub name: &'static str,
    /// The documentation of the tagged union.
    pub doc: &'static str,
    /// The JSON key of the string that selects the structure. Not every structure has it as a field.
    pub tag: &'static str,
    /// The variants of the tagged union, one for each value of the tag.
    pub arms: &'static [Arm],
}

/// One variant of a tagged union ([`OneOf`]): a value of the tag, and the structure that it selects.
#[derive(Clone, Copy, Debug)]
pub struct Arm {
    /// The value of the union's tag that selects this variant, such as `service-defaults`.
    pub word: &'static str,
    /// Description.
    pub doc: &'static str,
    /// Describes the variant's wire format: a [`Shape::Struct`], or a [`Shape::Nested`] that contains one.
    pub shape: fn() -> Shape,
}

impl OneOf {
    /// Returns the variant of this tagged union whose tag has the value `word`.
    pub fn arm(&self, word: &str) -> Option<&Arm> {
        self.arms.iter().find(|arm| arm.word == word)
    }
}

/// The order of the values in Consul's custom encoding of a message that contains config entries ([`Shape::Sequence`]).
///
/// An entry's kind, a string such as `service-defaults`, is written before the entry, so that the decoder knows the entry's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// First the kind string of the config entry in the field `Entry`, then a map of all the message's fields.
    WordThenFields,
    /// First the kind string of the config entry in the field `Entry`, then that entry, then a map of the message's other fields. Without
    /// an entry, an empty string replaces both kind and entry.
    WordEntryFields,
    /// First the number of config entries in the field `Entries`, then the kind string that they share (the field `Kind`), then a map of
    /// all the message's fields.
    CountWordFields,
    /// First the number of config entries in the field `Entries`, then each entry preceded by its kind string, then a map of the message's
    /// other fields.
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
    /// Describes the wire format of the field's value.
    pub shape: fn() -> Shape,
    /// Its position when the structure is encoded as a list.
    pub position: usize,
    /// Left out when it is the zero value.
    pub omit_empty: bool,
    /// Written as nil when it is empty.
    pub nil_when_empty: bool,
    /// True if the field's type is a [secret](Shaped::IS_SECRET), such as a token, which tools must not print.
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

    /// Records that the most recently appended field is omitted from the encoding when it has its zero value, like Go's `omitempty`.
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
