//! Values that the commands of a pipeline take and return.
use std::fmt;

use crate::sockaddr::{InterfaceAddress, TemplateError};

/// A value of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Addresses(Vec<InterfaceAddress>),
    Address(InterfaceAddress),
    Text(String),
    Int(i64),
    Bool(bool),
}

impl Value {
    /// Truth of the value in `if` and `with`: false for zero, `false`, and an empty text or list.
    pub(crate) fn is_truthy(&self) -> bool {
        match self {
            Self::Addresses(all) => !all.is_empty(),
            Self::Address(_) => true,
            Self::Text(text) => !text.is_empty(),
            Self::Int(number) => *number != 0,
            Self::Bool(yes) => *yes,
        }
    }

    /// Kind of the value, for error texts.
    pub(crate) fn kind_name(&self) -> &'static str {
        match self {
            Self::Addresses(_) => "a list of addresses",
            Self::Address(_) => "an address with its interface",
            Self::Text(_) => "a text",
            Self::Int(_) => "a number",
            Self::Bool(_) => "true or false",
        }
    }

    pub(crate) fn text(self) -> Result<String, TemplateError> {
        if let Self::Text(text) = self { Ok(text) } else { Err(self.is_not("a text in quotes")) }
    }

    pub(crate) fn int(self) -> Result<i64, TemplateError> {
        if let Self::Int(number) = self { Ok(number) } else { Err(self.is_not("a number without quotes")) }
    }

    pub(crate) fn addresses(self) -> Result<Vec<InterfaceAddress>, TemplateError> {
        if let Self::Addresses(all) = self { Ok(all) } else { Err(self.is_not("a list of addresses")) }
    }

    fn is_not(&self, expected: &str) -> TemplateError {
        TemplateError::failed(format!("{expected} belongs where {} stands", self.kind_name()))
    }
}

/// Formats the value as `print` does.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = |one: &InterfaceAddress| format!("{} {{{} {}}}", one.network, one.name, one.flags);
        match self {
            Self::Addresses(all) => write!(f, "[{}]", all.iter().map(address).collect::<Vec<_>>().join(" ")),
            Self::Address(one) => f.write_str(&address(one)),
            Self::Text(text) => f.write_str(text),
            Self::Int(number) => number.fmt(f),
            Self::Bool(yes) => yes.fmt(f),
        }
    }
}
