//! Certificates of the service mesh: roots, intermediates and leaves with SPIFFE names.
//!
//! Start at [`Signer`]. Permissions, serial numbers, rate limits and the rotation of roots belong to `proconsul-services`.
#![doc = include_str!("../README.md")]

pub mod agent; // certificates of agents, for proconsul-tls
mod certificate; // parsed certificates
mod csr; // certificate signing requests
mod error; // errors
mod extension; // X.509 extensions, for writing
mod names; // subject alternative names
mod private_key; // private keys
mod public_key; // kinds of keys, and verification of signatures
mod signer; // a CA's certificate with its key
mod spiffe; // SPIFFE IDs
#[cfg(test)]
mod tests;
mod text; // PEM, DER and hexadecimal forms

pub use {
    certificate::Certificate,
    csr::{Csr, VerifiedCsr},
    error::Error,
    names::Names,
    private_key::PrivateKey,
    public_key::KeyKind,
    signer::{Signer, Terms},
    spiffe::{Identity, SpiffeId},
    text::{PEM_BYTES_MAX, serial_text, sha256_text},
};
