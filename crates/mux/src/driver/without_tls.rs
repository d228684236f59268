//! Stand-ins for the types of `proconsul-tls` in a build without the feature `tls`. No value has such a type, so `tls: None` compiles with
//! and without the feature.

/// The certificates of a port. There are none without the feature `tls`.
#[derive(Clone, Debug)]
pub enum Tls {}

/// The certificate of a client. There is none without the feature `tls`.
#[derive(Clone, Debug)]
pub enum PeerCertificate {}
