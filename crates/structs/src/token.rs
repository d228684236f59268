//! ACL tokens on the wire.

use std::{
    fmt,
    hash::{Hash, Hasher},
};

use proconsul_msgpack::{GoStr, Shape, Shaped};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::rpc::NO_TEXT;

/// A token's secret id as it stands in a request: the right to do what the token may do. Empty is the anonymous caller.
///
/// The default is a token that was never set, which a client replaces with its own token. Every other token [is set](Self::is_set), also
/// an empty one and a decoded one. A token that was never set equals the empty token, and is the empty text on the wire.
///
/// `Debug` does not show it, and there is no `Display`: whoever needs the text says so with [`Token::reveal`].
#[derive(Clone, Default)]
pub struct Token(Option<GoStr>);

impl Token {
    /// Wraps a secret id.
    pub fn new(secret: impl Into<GoStr>) -> Self {
        Self(Some(secret.into()))
    }

    /// Returns the token of a decoded request that has none. A program that relays the request must not lend it its own token.
    pub(crate) fn missing() -> Self {
        Self::new(GoStr::EMPTY)
    }

    /// The secret itself. Not for logs, spans, metrics or errors.
    pub fn reveal(&self) -> &GoStr {
        self.0.as_ref().unwrap_or(&NO_TEXT)
    }

    /// True if there is no token.
    pub fn is_anonymous(&self) -> bool {
        self.reveal().is_empty()
    }

    /// Returns false for the default, and true for a token that was created from a text or decoded, even if it is empty.
    pub fn is_set(&self) -> bool {
        self.0.is_some()
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.reveal() == other.reveal()
    }
}

impl Eq for Token {}

impl Hash for Token {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.reveal().hash(state);
    }
}

impl Serialize for Token {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.reveal().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Token {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        GoStr::deserialize(deserializer).map(Self::new)
    }
}

impl Shaped for Token {
    const IS_SECRET: bool = true;

    fn shape() -> Shape {
        GoStr::shape()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_anonymous() { "<none>" } else { "<hidden>" })
    }
}
