//! Checks the limits that a certificate places on its own use: its validity period, its extended key usages and, for a CA, its path
//! length.
use std::time::Duration;

use rustls::CertificateError;
use rustls_pki_types::UnixTime;
use webpki::{ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage, RequiredEkuNotFoundContext};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::peer::common_name;

/// Limits that a CA's own certificate sets.
#[derive(Clone)]
pub(crate) struct CaConstraints {
    /// The CA's validity period. A certificate that an expired CA has signed is rejected.
    pub(crate) dates: Dates,
    server: bool,
    client: bool,
    /// The CA's `pathLenConstraint`: the maximum number of intermediate CAs between it and a leaf.
    between_max: Option<u32>,
    /// Common name of the subject, for messages.
    pub(crate) name: String,
}

/// Start and end of a validity, both included; in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Dates {
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// Use of a certificate in a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The certificate authenticates a TLS server.
    Server,
    /// The certificate authenticates a TLS client.
    Client,
}

impl CaConstraints {
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        let [server, client] = [Usage::Server, Usage::Client].map(|usage| allows(certificate, usage).is_ok());
        let name = common_name(certificate.subject()).unwrap_or_else(|| "without a common name".into());
        let constraints = certificate.basic_constraints().ok().flatten();
        let between_max = constraints.and_then(|constraints| constraints.value.path_len_constraint);
        Self { dates: Dates::of(certificate), server, client, between_max, name }
    }

    /// Checks that this CA may be the trust anchor of a chain with this usage and with `between` intermediate CAs.
    pub(crate) fn check(&self, usage: Usage, now: UnixTime, between: usize) -> Result<(), webpki::Error> {
        self.dates.check(now)?;
        if self.between_max.is_some_and(|max| usize::try_from(max).is_ok_and(|max| between > max)) {
            return Err(webpki::Error::PathLenConstraintViolated);
        }
        match usage {
            Usage::Server if !self.server => Err(purpose(usage)),
            Usage::Client if !self.client => Err(purpose(usage)),
            _ => Ok(()),
        }
    }
}

impl Dates {
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        let validity = certificate.validity();
        Self { from: validity.not_before.timestamp(), to: validity.not_after.timestamp() }
    }

    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        X509Certificate::from_der(der).ok().map(|(_, certificate)| Self::of(&certificate))
    }

    /// Returns the intersection of two validity periods.
    pub(crate) fn and(self, other: Self) -> Self {
        Self { from: self.from.max(other.from), to: self.to.min(other.to) }
    }

    pub(crate) fn check(self, now: UnixTime) -> Result<(), webpki::Error> {
        let unix = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
        let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if seconds < self.from {
            return Err(webpki::Error::CertNotValidYet { time: now, not_before: unix(self.from) });
        }
        if seconds > self.to {
            return Err(webpki::Error::CertExpired { time: now, not_after: unix(self.to) });
        }
        Ok(())
    }
}

/// Validates extended key usages. A certificate that lists any must list this usage or `anyExtendedKeyUsage`.
pub(crate) struct UsageValidator(pub(crate) Usage);

impl ExtendedKeyUsageValidator for UsageValidator {
    fn validate(&self, usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        const SERVER: KeyPurposeId<'_> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 1]);
        const CLIENT: KeyPurposeId<'_> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 2]);
        const ANY: KeyPurposeId<'_> = KeyPurposeId::new(&[0x55, 0x1d, 0x25, 0]);
        let wanted = match self.0 {
            Usage::Server => SERVER,
            Usage::Client => CLIENT,
        };
        let mut none = true;
        for usage in usages {
            let usage = usage?;
            if usage == wanted || usage == ANY {
                return Ok(());
            }
            none = false;
        }
        if none { Ok(()) } else { Err(purpose(self.0)) }
    }
}

/// Returns the error for a certificate whose extended key usages do not allow `usage`.
fn purpose(usage: Usage) -> webpki::Error {
    let required = match usage {
        Usage::Server => KeyUsage::server_auth(),
        Usage::Client => KeyUsage::client_auth(),
    };
    webpki::Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext { required, present: Vec::new() })
}

/// Checks a certificate's extended key usages. Without any, every usage is allowed.
pub(crate) fn allows(certificate: &X509Certificate<'_>, usage: Usage) -> Result<(), CertificateError> {
    match certificate.extended_key_usage() {
        Ok(None) => Ok(()),
        Ok(Some(usages)) if usages.value.any => Ok(()),
        Ok(Some(usages)) if usage == Usage::Server && usages.value.server_auth => Ok(()),
        Ok(Some(usages)) if usage == Usage::Client && usages.value.client_auth => Ok(()),
        Ok(Some(_)) => Err(CertificateError::InvalidPurpose),
        Err(_) => Err(CertificateError::BadEncoding),
    }
}
