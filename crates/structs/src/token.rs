//! `Token`, which holds the secret ID of an ACL token in a request and keeps it out of `Debug` output.

use std::{
    fmt,
    hash::{Hash, Hasher},
};

use proconsul_msgpack::{GoStr, Shape, Shaped};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::rpc::NO_TEXT;

/// The secret ID of an ACL token, as a request carries it. An empty token means an anonymous caller.
///
/// The default value is an unset token, which a client replaces with its configured token. Every other token [is set](Self::is_set),
/// including an explicitly empty token and a decoded token. An unset token compares equal to the empty token, and is encoded as an empty
/// string.
///
/// `Debug` hides the secret and there is no `Display`, so code must call [`Token::reveal`] to read it.
#[derive(Clone, Default)]
pub struct Token(Option<GoStr>);

impl Token {
    /// Wraps a secret id.
    pub fn new(secret: impl Into<GoStr>) -> Self {
        Self(Some(secret.into()))
    }

    /// Returns the value for a decoded request that has no token field: an empty token that counts as set.
    ///
    /// A program that relays the request therefore does not substitute its own token.
    pub(crate) fn missing() -> Self {
        Self::new(GoStr::EMPTY)
    }

    /// Returns the secret ID. Do not put it into logs, spans, metrics or errors.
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
