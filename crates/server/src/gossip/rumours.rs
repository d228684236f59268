//! Gives a member time to refute the claim that it has failed.
//!
//! A server that was isolated has declared every other member dead, and gossips that when it returns. Each member refutes it within a
//! second, but a failure that reaches the catalog has already destroyed the node's sessions and released its locks.
use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::time::Instant;

/// Time that a member has for its refutation.
const REFUTATION_TIME: Duration = Duration::from_secs(2);

/// Time after a server has joined in which its old claims may still arrive.
const CLAIMS_ARRIVE_FOR: Duration = Duration::from_secs(5);

/// Failures that are not written to the catalog yet. There is at most one for each member.
#[derive(Default)]
pub(super) struct Rumours {
    server_joined_at: Option<Instant>,
    believed_at: HashMap<Arc<str>, Instant>,
}

impl Rumours {
    pub(super) fn server_joined(&mut self, now: Instant) {
        self.server_joined_at = Some(now);
    }

    /// Returns true if the failure of a member has to wait until it is [due](Self::take_due). While all other servers have been
    /// present, no failure waits.
    pub(super) fn defer(&mut self, member: &Arc<str>, is_a_server_away: bool, now: Instant) -> bool {
        let is_doubtful = is_a_server_away || self.server_joined_at.is_some_and(|at| now < at + CLAIMS_ARRIVE_FOR);
        if is_doubtful {
            self.believed_at.entry(Arc::clone(member)).or_insert(now + REFUTATION_TIME);
        }
        is_doubtful
    }

    pub(super) fn is_deferred(&self, member: &str) -> bool {
        self.believed_at.contains_key(member)
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.believed_at.values().min().copied()
    }

    /// Returns the members whose time is over. Their status at this moment goes into the catalog.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Arc<str>> {
        self.believed_at.extract_if(|_, at| *at <= now).map(|(member, _)| member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_waits_only_while_a_server_is_away_or_has_just_returned() {
        let mut rumours = Rumours::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let web: Arc<str> = "web".into();
        assert!(!rumours.defer(&web, false, at(0)));
        assert!(rumours.defer(&web, true, at(1)) && rumours.defer(&web, true, at(2)));
        assert!(rumours.take_due(at(2)).is_empty() && rumours.is_deferred("web"));
        assert_eq!(rumours.next_due(), Some(at(3)), "a second claim does not extend the wait");
        assert_eq!(rumours.take_due(at(3)), [Arc::clone(&web)]);
        rumours.server_joined(at(10));
        assert!(rumours.defer(&web, false, at(14)) && !rumours.defer(&web, false, at(15)));
    }
}
