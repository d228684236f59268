//! Errors with their sources in one line.
use std::{error::Error, fmt};

/// Displays an error and its sources in one line.
#[derive(Clone, Copy, Debug)]
pub struct ErrorChain<'e>(pub &'e dyn Error);

impl fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.0.to_string();
        // Some errors already include their sources in their own text. Do not print those sources twice.
        match self.0.source().map(|source| format!(": {}", Self(source))) {
            Some(sources) if !own.ends_with(&sources) => write!(f, "{own}{sources}"),
            _ => f.write_str(&own),
        }
    }
}
