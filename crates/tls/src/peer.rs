//! The details of a certificate that are shown to operators.
use std::{fmt::Write, net::IpAddr, time::SystemTime};

use rustls_pki_types::CertificateDer;
use x509_parser::{
    extensions::GeneralName,
    prelude::{FromDer, X509Certificate, X509Name},
};

use crate::pool::moment;

/// The names, issuer and dates of a leaf certificate. Its texts are untrusted, so control characters are escaped, and
/// each text is truncated at [`PeerCertificate::TEXT_BYTES_MAX`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    /// Subject alternative names: DNS names, addresses and URIs; the first [`PeerCertificate::NAMES_MAX`].
    pub names: Vec<String>,
    /// The subject's common name.
    pub common_name: Option<String>,
    /// The issuer's common name, or its whole name if it has none.
    pub issuer: String,
    /// The serial number, in hexadecimal digits.
    pub serial: String,
    /// Start of the validity.
    pub not_before: SystemTime,
    /// End of the validity.
    pub not_after: SystemTime,
}

/// Error: the bytes are no X.509 certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is no X.509 certificate")]
pub struct NotACertificate;

impl PeerCertificate {
    /// The maximum number of a certificate's subject alternative names that are recorded. Further names are dropped.
    pub const NAMES_MAX: usize = 32;
    /// Length in bytes at which a text is cut; an escape at the end may exceed it a little.
    pub const TEXT_BYTES_MAX: usize = 256;

    /// Returns the names, issuer and dates of a chain's leaf; `None` for an empty chain, or if the leaf is no certificate.
    pub fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        Self::parse(chain.first()?).ok()
    }

    /// Parses a DER certificate, and returns its names, issuer, serial number and validity dates.
    ///
    /// # Errors
    /// [`NotACertificate`].
    pub fn parse(der: &[u8]) -> Result<Self, NotACertificate> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| NotACertificate)?;
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let names =
            alternatives.iter().flat_map(|names| &names.value.general_names).filter_map(name).take(Self::NAMES_MAX);
        let issuer = certificate.issuer();
        Ok(Self {
            names: names.collect(),
            common_name: common_name(certificate.subject()),
            issuer: common_name(issuer).unwrap_or_else(|| plain(&issuer.to_string())),
            serial: hex(certificate.raw_serial()),
            not_before: moment(certificate.validity().not_before.timestamp()),
            not_after: moment(certificate.validity().not_after.timestamp()),
        })
    }

    /// Returns true if the certificate is valid at `now`, by its dates.
    pub fn good_at(&self, now: SystemTime) -> bool {
        self.not_before <= now && now <= self.not_after
    }
}

/// Returns the common name of a subject or issuer, with control characters escaped.
pub(crate) fn common_name(name: &X509Name<'_>) -> Option<String> {
    name.iter_common_name().next()?.as_str().ok().map(plain)
}

fn name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(text) | GeneralName::URI(text) => Some(plain(text)),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(*bytes).ok().map(|bytes| IpAddr::from(bytes).to_string()),
            _ => <[u8; 16]>::try_from(*bytes).ok().map(|bytes| IpAddr::from(bytes).to_string()),
        },
        _ => None,
    }
}

/// Truncates a peer's text, and escapes its control characters, which a terminal could interpret.
fn plain(text: &str) -> String {
    let mut plain = String::new();
    for character in text.chars() {
        if plain.len() >= PeerCertificate::TEXT_BYTES_MAX {
            break;
        }
        match character.is_control() {
            true => plain.extend(character.escape_default()),
            false => plain.push(character),
        }
    }
    plain
}

fn hex(bytes: &[u8]) -> String {
    // RFC 5280 allows 20 bytes; longer numbers are cut.
    bytes.iter().take(20).fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}"); // writing to a String cannot fail
        text
    })
}
