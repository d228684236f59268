//! Vault as the CA.
