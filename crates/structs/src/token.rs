//! ACL tokens on the wire.

use std::fmt;

use proconsul_msgpack::{GoStr, Wire};

/// A token's secret id as it stands in a request: the right to do what the token may do. Empty is the anonymous caller.
///
/// `Debug` does not show it, and there is no `Display`: whoever needs the text says so with [`Token::reveal`].
#[derive(Wire, Clone, Default, PartialEq, Eq, Hash)]
pub struct Token(#[wire(secret)] GoStr);

/// An empty token that was [given](is_given_empty) points to this text, so that the distinction takes no memory.
static GIVEN: &str = "given";

impl Token {
    /// Wraps a secret id.
    pub fn new(secret: impl Into<GoStr>) -> Self {
        let secret = secret.into();
        Self(if secret.is_empty() { GoStr::from_static(&GIVEN[..0]) } else { secret })
    }

    /// The secret itself. Not for logs, spans, metrics or errors.
    pub fn reveal(&self) -> &GoStr {
        &self.0
    }

    /// True if there is no token.
    pub fn is_anonymous(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns true for `Token::new("")`, and false for the default, which means that no token was given. The two are equal, also on the
/// wire. Only a client that has a token of its own must tell them apart.
pub fn is_given_empty(token: &Token) -> bool {
    token.0.is_empty() && std::ptr::eq(token.0.as_ptr(), GIVEN.as_ptr())
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_anonymous() { "<none>" } else { "<hidden>" })
    }
}
