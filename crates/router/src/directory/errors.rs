//! The errors of a server's handlers. They count against it only as far as the other servers do not give them.

/// Calls for each server of a list after which a server with too many errors gets another chance.
pub(super) const TRIAL_AFTER_ROUNDS: u64 = 16;

/// Amount by which a server's share of errors has to exceed the best server's share.
const SHARE_GAP_MAX: f64 = 0.5;

/// A reply, as far as it tells whether its server works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReplyKind {
    #[default]
    Success,
    /// Any error of a handler, which may be the right result of its request. Six in a row stand out.
    Error,
    /// The server says that it cannot serve. Two in a row stand out.
    Unavailable,
    /// The server has refused a call that another server has accepted. One stands out.
    RefusedAlone,
}

#[derive(Debug, Default)]
pub(crate) struct Errors {
    /// Moving average of the replies, in which an error is 1.
    pub(super) share: f64,
    latest: ReplyKind,
    /// The latest reply was an error, and another server has far fewer.
    stands_out: bool,
    /// Number of the list's calls from which a server that stands out is tried again. Each of its attempts postpones that.
    pub(super) trial_at: u64,
}

impl Errors {
    pub(super) fn count(&mut self, kind: ReplyKind) {
        let (value, weight) = match kind {
            ReplyKind::Success => (0.0, 0.125),
            ReplyKind::Error => (1.0, 0.125),
            ReplyKind::Unavailable => (1.0, 0.3),
            ReplyKind::RefusedAlone => (1.0, 1.0),
        };
        *self = Self { share: self.share + (value - self.share) * weight, latest: kind, stands_out: false, ..*self };
    }

    pub(super) fn compare(&mut self, least_share: f64) {
        self.stands_out = self.latest != ReplyKind::Success && self.share - least_share > SHARE_GAP_MAX;
    }

    pub(super) fn is_unavailable(&self) -> bool {
        self.stands_out && self.latest != ReplyKind::Error
    }

    pub(super) fn is_clean(&self) -> bool {
        self.share < SHARE_GAP_MAX / 4.0
    }

    /// Returns true if the list's call of this number should prefer other servers. A sticky call has no other server's results to compare
    /// with, so only unavailability moves it.
    pub(crate) fn repels(&self, call: u64, is_sticky: bool) -> bool {
        call < self.trial_at && if is_sticky { self.is_unavailable() } else { self.stands_out }
    }
}
