//! Errors for rejected keys, requests and certificates. Their texts reach clients, and match Consul 1.21.4 where it rejects the same
//! input.
use crate::PEM_BYTES_MAX;

/// Reason why a key, request or certificate is refused. It never holds a part of a private key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The text has no PEM block.
    #[error("no PEM-encoded data found")]
    NoPem,
    /// The text is longer than [`PEM_BYTES_MAX`].
    #[error("PEM-encoded data is longer than {PEM_BYTES_MAX} bytes")]
    TooLong,
    /// The first block lacks this label.
    #[error("first PEM-block should be {0} type")]
    Label(&'static str),
    /// The first block has this label, which is no private key's.
    #[error("unknown PEM block type for signing key: {0}")]
    KeyLabel(String),
    /// The named structure cannot be read or written.
    #[error("x509: malformed {0}")]
    Malformed(&'static str),
    /// The key is an Ed25519 key.
    #[error("invalid key type: ed25519.PublicKey")]
    Ed25519,
    /// The key is of no [`KeyKind`](crate::KeyKind).
    #[error("unsupported key: use EC with 256, 384 or 521 bits, or RSA with 2048, 3072, 4096 or 8192 bits")]
    UnsupportedKey,
    /// The signature is of this algorithm, which is weak, unknown, or for another kind of key.
    #[error("unsupported signature algorithm {0}: use ECDSA or RSA with SHA-256, SHA-384 or SHA-512")]
    UnsupportedSignature(String),
    /// The signature was not made by the key.
    #[error("the signature does not match the public key")]
    WrongSignature,
    /// The certificate may not sign others.
    #[error("the certificate is not a CA certificate")]
    NotCa,
    /// Certificate and private key are no pair.
    #[error("the certificate is for a different private key")]
    OtherKey,
    /// The URI has another scheme.
    #[error("SPIFFE ID must have 'spiffe' scheme")]
    Scheme,
    /// This URI names no [`Identity`](crate::Identity).
    #[error("SPIFFE ID is not in the expected format: {0}")]
    SpiffeFormat(String),
    /// The cryptographic library failed.
    #[error("the cryptographic library could not make a key or a signature")]
    Crypto,
}
