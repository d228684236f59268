//! TLS as a Consul server does it: certificates, verification policy per listener, hot reload.
//!
//! [`Tls`] is loaded from [`Settings`] and has a rustls configuration for every kind of incoming ([`Incoming`]) and
//! outgoing ([`Outgoing`]) connection. A reload swaps all of them at once. No process-wide crypto provider is installed
//! or used. The caller owns the sockets, reads a connection's first bytes, and chooses the configuration.
#![doc = include_str!("../README.md")]

mod automatic; // a certificate held in memory
mod chain_cache; // cache of verified chains
mod concerns; // warnings about certificates that peers will refuse
mod configs; // one generation of rustls configurations
pub mod create; // creates CAs and certificates for tests and trials
mod curves; // key exchanges
mod der; // reads and writes DER values
mod error; // errors of loading, dialling and authorizing
mod error_text; // texts for TLS errors, with remedies
mod expiry; // expiry of the certificates in use
mod explain; // explains why a file has no certificate or key
mod files; // reads the PEM files of a policy
mod incoming; // rustls configurations of listeners
mod limits; // validity dates and usages of certificates
mod outgoing; // rustls configurations of dials
mod pair; // a chain and the key of its leaf
mod peer; // details of a certificate, for operators
mod pem; // PEM texts, read as Go reads them
mod policies; // certificate policies and their constraints
mod pool; // trusted CAs and verification of chains
mod presented; // rewrites certificates that Go accepts and webpki refuses
mod provider; // cryptography and cipher suites
mod recheck; // verifies the peers of open connections again
mod renewal; // keeps a valid certificate while its replacement is expired or not yet valid
mod settings; // the `tls` stanza
mod target; // verifies the targets of health checks
mod tls; // current configurations, swapped on reload
mod verify; // certificate verifiers for rustls
#[cfg(feature = "tokio")]
pub mod watch; // reloads when files change

#[doc(hidden)]
pub mod internal;

pub use {
    automatic::Automatic,
    curves::{Curve, EcdhCurves, UnknownCurve},
    error::{DialError, Fault, LoadError, NotAServer, Place},
    error_text::in_words,
    expiry::{Expiry, ExpiryThresholds},
    incoming::{Incoming, decline_expired_sessions},
    outgoing::{Dial, Outgoing},
    peer::{NotACertificate, PeerCertificate},
    provider::{TICKET_SECS_MAX, cipher_suites, provider},
    settings::{BadMinVersion, MinVersion, Policy, Settings},
    tls::Tls,
};
