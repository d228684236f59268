//! `Secret`, a wrapper that keeps a sensitive value such as a private key out of `Debug` output and logs.

use std::fmt;

use proconsul_msgpack::{GoStr, Wire};

/// Wraps a private key, a password, or a struct that may hold one. It is encoded exactly like the wrapped value.
///
/// `Debug` hides the value and there is no `Display`, so code must call [`Secret::reveal`] to read it. For ACL tokens, use
/// [`crate::Token`].
#[derive(Wire, Clone, Default, PartialEq, Eq)]
pub struct Secret<T = GoStr>(#[wire(secret)] T);

impl<T> Secret<T> {
    /// Wraps a secret.
    pub fn new(secret: impl Into<T>) -> Self {
        Self(secret.into())
    }

    /// Returns the secret value. Do not put it into logs, spans, metrics or errors.
    pub fn reveal(&self) -> &T {
        &self.0
    }

    /// Returns the secret value for modification.
    pub fn reveal_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T: Default + PartialEq> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 == T::default() { "<none>" } else { "<hidden>" })
    }
}
