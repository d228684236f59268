//! `Debug` form of a secret.
use std::fmt;

/// A placeholder that `Debug` prints instead of a secret field's value.
pub(crate) struct Hidden;

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}
