//! The syntax tree of a text, with its labels, and before repeated keys are merged.
use crate::tree::{Position, Value};

/// `name = value`, `name { … }` or `name "label" { … }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    /// Its name.
    pub name: Name,
    /// Labels of a block.
    pub labels: Vec<Name>,
    /// It is written with `=`, which JSON never is.
    pub is_assigned: bool,
    /// Its value.
    pub value: Written,
}

/// A key or a label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// Position of its first character.
    pub at: Position,
    /// Without quotes.
    pub text: String,
    /// It stands in quotes.
    pub is_quoted: bool,
}

/// A value and its place.
#[derive(Clone, Debug, PartialEq)]
pub struct Written {
    /// Position of the value's first character.
    pub at: Position,
    /// The value.
    pub form: Form,
}

/// Form of a value.
#[derive(Clone, Debug, PartialEq)]
pub enum Form {
    /// A Boolean, a number or a text.
    Scalar(Value),
    /// Values in brackets.
    List(Vec<Written>),
    /// Items in braces.
    Items(Vec<Item>),
}
