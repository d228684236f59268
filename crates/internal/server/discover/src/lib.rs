//! Resolves the address expressions of a configuration: cloud auto-join entries (`provider=…` in `retry_join`), and the templates of
//! [`sockaddr`], which select addresses of this machine.
//!
//! [`Entry::parse`] reads an entry, and [`Entry::addresses`] asks its provider. A lookup keeps nothing, not even credentials, and is
//! limited in time, requests and bytes. No error and no `Debug` output has a secret of the entry, or text of a response other than an
//! error code. The caller decides when to repeat a lookup, and records its metrics.
//!
//! Source: go-discover 1.0.0 for the arguments, and the clouds' SDKs for the environment variables.
pub mod aws; // EC2 and ECS; credentials and signatures, which `login` uses too
mod azure; // network interfaces of a subscription or a scale set
mod crypto; // the cryptography of reqsign
mod entry; // the `key=value` pairs, and the table of providers
mod environment; // variables, files and helper programs
mod gce; // instances of Google Compute Engine
mod http; // requests within the limits of one lookup
mod k8s; // pods of Kubernetes
pub mod sockaddr; // addresses of this machine, by go-sockaddr templates
mod srv; // SRV records

pub use {
    entry::{ADDRESSES_MAX, Entry, LOOKUP_TIME_MAX},
    environment::Environment,
};

/// Failure of a lookup, or fault of an entry. The text may be logged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

type Result<T> = std::result::Result<T, Error>;

impl Error {
    fn new(text: impl Into<String>) -> Self {
        Self(proconsul_types::internal::key_text::hide_keys(&text.into()).into_owned())
    }

    /// Puts the step that failed before the cause.
    fn during(self, step: &str) -> Self {
        Self::new(format!("{step}: {self}"))
    }
}

impl From<reqsign_core::Error> for Error {
    /// Takes only the message. The context and the source may repeat a response.
    fn from(error: reqsign_core::Error) -> Self {
        Self::new(error.to_string())
    }
}

/// Gives bytes to every parser of this crate, and returns how many accept them. For fuzzing.
pub fn parse_untrusted(bytes: &[u8]) -> usize {
    let text = String::from_utf8_lossy(bytes);
    let accepted = [
        Entry::parse(&text).is_ok(),
        aws::xml(&text).is_ok(),
        !aws::ini::parse(&text).is_empty(),
        k8s::yaml::parse(&text).is_ok(),
        srv::message::records(bytes).is_some(),
        http::error_code(&text).is_some(),
    ];
    accepted.into_iter().filter(|is_ok| *is_ok).count()
}

#[cfg(test)]
mod tests;
