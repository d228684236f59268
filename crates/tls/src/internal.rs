//! Items that only proconsul's own crates need. They may change in any release.
pub mod names; // names in servers' certificates

pub use crate::{
    error_text::{alert_name, io_in_words, tls_error},
    files::{read_certificates, read_pair},
    limits::Usage,
    outgoing::unverified_dial,
    pair::BadPair,
    policies::check_certificate,
    pool::Pool,
    recheck::{RecheckExt, VerifiedPeer},
    target::TargetVerifier,
    tls::TlsExt,
    verify::{ServerVerifier, proves_tls12, proves_tls13},
};

/// Returns a fault's error message for an application that uses this crate in its own service. It mentions none of Consul's configuration
/// keys.
pub fn fault_for_service(fault: &crate::Fault) -> String {
    fault.for_service()
}
