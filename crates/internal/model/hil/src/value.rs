//! Values and their conversions.
use proconsul_types::internal::GoQuoted;

use crate::go_number;

#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub(crate) enum Value {
    Text(String),
    Int(i64),
    Float(f64),
    Bool(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Text,
    Int,
    Float,
    Bool,
}

impl Type {
    /// Name in error texts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Text => "String",
            Self::Int => "Int",
            Self::Float => "Float",
            Self::Bool => "Bool",
        }
    }

    pub(crate) fn lowercase(self) -> String {
        self.name().to_ascii_lowercase()
    }

    pub(crate) fn zero(self) -> Value {
        match self {
            Self::Text => Value::Text(String::new()),
            Self::Int => Value::Int(0),
            Self::Float => Value::Float(0.0),
            Self::Bool => Value::Bool(false),
        }
    }

    /// Reads a value of this type. The error is the same as in Go's `strconv`.
    pub(crate) fn parse(self, text: String) -> Result<Value, String> {
        match self {
            Self::Text => Ok(Value::Text(text)),
            Self::Int => go_number::parse_int(&text).map(Value::Int),
            Self::Bool => proconsul_bexpr::go_bool(text.as_bytes()).map(Value::Bool),
            Self::Float => text
                .parse()
                .map(Value::Float)
                .map_err(|_| format!("strconv.ParseFloat: parsing {}: invalid syntax", GoQuoted(&text))),
        }
    }
}

impl Value {
    pub(crate) fn kind(&self) -> Type {
        match self {
            Self::Text(_) => Type::Text,
            Self::Int(_) => Type::Int,
            Self::Float(_) => Type::Float,
            Self::Bool(_) => Type::Bool,
        }
    }

    pub(crate) fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Int(number) => number.to_string(),
            Self::Float(number) => go_number::float(number),
            Self::Bool(truth) => truth.to_string(),
        }
    }
}
