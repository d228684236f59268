//! Vault's PKI secrets engine as the certificate authority of the service mesh.
//!
//! Start at [`Vault`], which is made from a [`Config`]. It calls only the paths that Consul 1.21.4 calls, because the Vault policies of
//! existing clusters allow no others. The caller stores and validates the certificates, and decides when to renew them.
mod config; // the provider's configuration
mod error; // errors
mod files; // credential files, and the directories that they may be in
mod login; // auth methods
mod pki; // the calls of the PKI secrets engine
mod session; // the token: login, renewal, and requests that carry it
#[cfg(test)]
mod tests;
mod tls; // TLS to Vault
mod transport; // HTTP requests, bounded in time, size and number

pub use {
    config::Config,
    error::Error,
    pki::{CaSubject, IntermediateRequest},
    session::Vault,
    transport::{IN_FLIGHT_MAX, REQUEST_TIME_MAX},
};

/// Body of the fuzz target: reads any JSON as a configuration, and any bytes as an error response of Vault.
pub fn fuzz(bytes: &[u8]) {
    if let Ok(config) = Config::read(&serde_json::from_slice(bytes).unwrap_or_default()) {
        let _either = config.check_supported();
    }
    transport::error_text(bytes, &["secret"]);
}
