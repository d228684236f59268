//! Placeholders for the types of `proconsul-tls` in a build without the feature `tls`.
//!
//! These enums have no values. They exist so that code such as `tls: None` compiles both with and without the feature.

/// A placeholder for a port's TLS settings. Without the feature `tls`, no value of this type exists.
#[derive(Clone, Debug)]
pub enum Tls {}

/// A placeholder for a client's certificate. Without the feature `tls`, no value of this type exists.
#[derive(Clone, Debug)]
pub enum PeerCertificate {}
