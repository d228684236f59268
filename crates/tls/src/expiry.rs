//! Reports when the certificates in use expire, and decides when an approaching expiry is logged as a warning or as an error.
use std::time::{Duration, SystemTime};

use rustls_pki_types::CertificateDer;

use crate::{Place, peer::PeerCertificate};

/// How long before a certificate's expiry a warning and an error are logged. By default, the warning starts when 28 days are left, or 30 %
/// of the validity if that is shorter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiryThresholds(Option<[Duration; 2]>);

/// Urgency of an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg(feature = "tokio")]
pub(crate) enum Urgency {
    None,
    Warning,
    Critical,
}

impl ExpiryThresholds {
    /// Disables both the log messages and the metric about certificate expiry.
    pub const OFF: Self = Self(None);

    /// Logs a warning from `warning` on, and an error from `critical` on. For a short-lived certificate they shrink to 30 % and 10 % of
    /// its validity.
    pub const fn new(warning: Duration, critical: Duration) -> Self {
        Self(Some([warning, critical]))
    }

    /// Returns `None` if expiries are not reported.
    #[cfg(feature = "tokio")]
    pub(crate) fn urgency(self, expiry: &Expiry, now: SystemTime) -> Option<Urgency> {
        let [warning, critical] = self.0?;
        let tenth = expiry.not_after.duration_since(expiry.not_before).unwrap_or_default() / 10;
        Some(match expiry.not_after.duration_since(now).unwrap_or_default() {
            left if left < critical.min(tenth) => Urgency::Critical,
            left if left < warning.min(expiry.renewal_margin()) => Urgency::Warning,
            _ => Urgency::None,
        })
    }
}

impl Default for ExpiryThresholds {
    fn default() -> Self {
        Self::new(Expiry::WARN_BEFORE, Duration::ZERO)
    }
}

/// Validity of a certificate in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Listener that uses the certificate.
    pub place: Place,
    /// True if the listener has no certificate file, and so uses a certificate that was generated or supplied in memory.
    pub automatic: bool,
    /// Subject alternative names, or the common name if there are none.
    pub names: Vec<String>,
    /// Start of the leaf's validity.
    pub not_before: SystemTime,
    /// Earliest end of validity in the chain, usually the leaf's.
    pub not_after: SystemTime,
}

/// Seconds of a day.
const DAY_SECS: u64 = 24 * 60 * 60;

impl Expiry {
    /// A warning is logged once a certificate has less than this much validity left. The threshold is lower for short-lived certificates,
    /// see [`Expiry::soon`].
    pub const WARN_BEFORE: Duration = Duration::from_secs(28 * DAY_SECS);

    pub(crate) fn of(place: Place, automatic: bool, chain: &[CertificateDer<'_>]) -> Option<Self> {
        let leaf = PeerCertificate::of(chain)?;
        let ends =
            chain.iter().filter_map(|der| PeerCertificate::parse(der).ok()).map(|certificate| certificate.not_after);
        let not_after = ends.min().unwrap_or(leaf.not_after);
        let names = if leaf.names.is_empty() { leaf.common_name.into_iter().collect() } else { leaf.names };
        Some(Self { place, automatic, names, not_before: leaf.not_before, not_after })
    }

    /// Returns the remaining validity at `now` in seconds; negative after the end.
    pub fn seconds_left(&self, now: SystemTime) -> i64 {
        let seconds = |duration: Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
        match self.not_after.duration_since(now) {
            Ok(left) => seconds(left),
            Err(over) => -seconds(over.duration()),
        }
    }

    /// Returns the remaining validity at `now` in whole days, rounded towards zero.
    pub fn days_left(&self, now: SystemTime) -> i64 {
        self.seconds_left(now) / DAY_SECS as i64
    }

    /// Returns true if the certificate should be replaced: it has less than 28 days left, or less than 30 % of its validity if
    /// that is shorter.
    pub fn soon(&self, now: SystemTime) -> bool {
        let warn = Self::WARN_BEFORE.min(self.renewal_margin());
        self.seconds_left(now) < i64::try_from(warn.as_secs()).unwrap_or(i64::MAX)
    }

    /// Returns 30 % of the validity. The usual issuers renew a certificate when a third is left, so by then a renewal has been missed.
    fn renewal_margin(&self) -> Duration {
        self.not_after.duration_since(self.not_before).unwrap_or_default() / 10 * 3
    }
}

#[cfg(all(test, feature = "tokio"))]
mod tests {
    use super::*;

    #[test]
    fn the_thresholds_decide_the_urgency_and_shrink_for_a_short_life() {
        let days = |days: u64| Duration::from_secs(days * DAY_SECS);
        let thresholds = ExpiryThresholds::new(days(30), days(7));
        for (life, left, expected) in [
            (365, 31, Urgency::None),
            (365, 29, Urgency::Warning),
            (365, 6, Urgency::Critical),
            (10, 6, Urgency::None),
            (9, 3, Urgency::None),
            (10, 2, Urgency::Warning),
            (10, 0, Urgency::Critical),
        ] {
            let not_before = SystemTime::UNIX_EPOCH;
            let not_after = not_before + days(life);
            let expiry = Expiry { place: Place::Grpc, automatic: false, names: Vec::new(), not_before, not_after };
            assert_eq!(thresholds.urgency(&expiry, not_after - days(left)), Some(expected), "{left} of {life}");
            assert_eq!(ExpiryThresholds::OFF.urgency(&expiry, not_after), None);
        }
    }
}
