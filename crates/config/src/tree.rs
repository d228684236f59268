//! Content of a configuration file, independent of its language.

/// Value with its line.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    /// Line of the value's key, or of the value itself in a list; from 1.
    pub(super) line: usize,
    pub(super) value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    /// Null in JSON and HCL, which means the same as no key.
    Null,
    Bool(bool),
    /// Whole number; one that does not fit `i64` is a `Float`.
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    /// Blocks of one name in HCL. Each is a table, or an element of a list.
    Blocks(Vec<Node>),
    Map(Vec<Entry>),
}

/// Key with its value.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) node: Node,
}

impl Value {
    /// Names the value's type for operators. The value itself is not shown, as it may be a secret.
    pub(super) fn what(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Int(_) => "a whole number",
            Self::Float(_) => "a number",
            Self::Text(_) => "a text",
            Self::List(_) => "a list",
            Self::Blocks(_) => "a block",
            Self::Map(_) => "an object",
        }
    }

    /// Tells whether the value turns something on: it is not false, empty or null.
    pub(super) fn is_on(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Bool(yes) => *yes,
            Self::Int(_) | Self::Float(_) => true,
            Self::Text(text) => !text.is_empty(),
            Self::List(items) | Self::Blocks(items) => !items.is_empty(),
            Self::Map(entries) => !entries.is_empty(),
        }
    }
}

/// Offsets of the lines of a text, for many look-ups.
pub(super) struct Lines(Vec<usize>);

impl Lines {
    pub(super) fn of(text: &str) -> Self {
        Self(text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at + 1).collect())
    }

    /// Line of the byte at `offset`, from 1.
    pub(super) fn at(&self, offset: usize) -> usize {
        1 + self.0.partition_point(|&start| start <= offset)
    }
}
