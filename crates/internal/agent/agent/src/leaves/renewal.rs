//! Decides when a leaf is replaced.
use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_msgpack::GoStr;
use proconsul_structs::connect_ca::{IndexedCaRoots, IssuedCert};
use tokio::time::Instant;

/// A leaf is renewed at a random point of this part of its lifetime, in per cent.
const RENEWAL_PERCENT: std::ops::Range<i64> = 60..90;

/// Least time for which a leaf is used, even if the clocks of agent and CA disagree.
const USE_MIN: Duration = Duration::from_secs(10);

/// Longest time between two renewals, whatever dates the CA has sent.
const USE_SECS_MAX: i64 = 10 * 365 * 24 * 60 * 60;

/// After a change of the root, blocking queries spread their renewals over this time.
const ROTATION_WINDOW: Duration = Duration::from_secs(30);

/// Most windows for which a rate-limited renewal is postponed.
const POSTPONED_WINDOWS_MAX: u32 = 10;

/// Time after which a renewal that has reached no CA is tried again, without its random part.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A leaf in the cache.
#[derive(Clone, Debug)]
pub struct HeldLeaf {
    /// The certificate with its key.
    pub certificate: Arc<IssuedCert>,
    /// Time at which it was received.
    pub issued_at: Instant,
    /// Time at which it is due.
    pub renew_at: Instant,
    /// Time at which it expires.
    pub expires_at: Instant,
    /// Index of the roots that were seen last, at least 1.
    pub roots_index: u64,
    /// IDs of the root and of its signing key when the leaf was requested.
    issuer: Option<[GoStr; 2]>,
    /// A change of the issuer has moved `renew_at`.
    is_rotating: bool,
    /// Renewals in a row that the CA's rate limit has refused.
    refusals: u32,
    /// A renewal has failed or is taking long, so requests do not wait for the next one.
    pub(super) is_overdue: bool,
}

impl HeldLeaf {
    /// Schedules the renewal of a certificate that was requested under these roots. `now` and `clock` are the same moment.
    pub fn new(certificate: IssuedCert, roots: &IndexedCaRoots, now: Instant, clock: SystemTime) -> Self {
        let unix_now = clock.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |time| time.as_secs() as i64);
        let at =
            |unix: i64| now + Duration::from_secs(unix.saturating_sub(unix_now).clamp(0, USE_SECS_MAX).unsigned_abs());
        let ((start, _), (end, _)) = (certificate.valid_after.unix(), certificate.valid_before.unix());
        let due = start.saturating_add(end.saturating_sub(start).saturating_mul(fastrand::i64(RENEWAL_PERCENT)) / 100);
        Self {
            certificate: Arc::new(certificate),
            issued_at: now,
            renew_at: at(due).max(now + USE_MIN),
            expires_at: at(end),
            roots_index: roots.query_meta.index.max(1),
            issuer: issuer(roots),
            is_rotating: false,
            refusals: 0,
            is_overdue: false,
        }
    }

    /// Takes note of the current roots. If another key signs now, the leaf is due after `delay` at the latest. A renewal that was
    /// postponed stays postponed.
    pub fn note_roots(&mut self, roots: &IndexedCaRoots, now: Instant, delay: Duration) {
        self.roots_index = roots.query_meta.index.max(1);
        // Every waiting query reports the change. Only the first draw of the jitter counts, as the least of many would be near zero.
        if issuer(roots) != self.issuer
            && self.refusals == 0
            && !self.is_overdue
            && (delay.is_zero() || !self.is_rotating)
        {
            self.is_rotating = true;
            self.renew_at = self.renew_at.min(now + delay);
        }
    }

    /// Keeps the leaf in use for a few more seconds, and never beyond its expiry, because the CA has not renewed it.
    pub(super) fn retry_soon(&mut self, now: Instant) {
        self.is_overdue = true;
        self.renew_at = self.expires_at.min(now + RETRY_PAUSE.mul_f64(1.0 + fastrand::f64()));
    }

    /// Moves the renewal to a random time, later with each refusal, and never beyond the expiry.
    pub fn postpone(&mut self, now: Instant) {
        self.refusals = (self.refusals + 1).min(POSTPONED_WINDOWS_MAX);
        self.renew_at = self.expires_at.min(now + Duration::from_secs(1) + rotation_jitter() * self.refusals);
    }
}

/// Returns a random delay for a renewal after a change of the root.
pub fn rotation_jitter() -> Duration {
    ROTATION_WINDOW.mul_f64(fastrand::f64())
}

fn issuer(roots: &IndexedCaRoots) -> Option<[GoStr; 2]> {
    let active = roots.roots.iter().flatten().find(|root| root.0.active)?;
    Some([active.0.id.clone(), active.0.signing_key_id.clone()])
}
