//! What Consul's error texts mean, and the times that follow from Consul's own.
use std::time::Duration;

use proconsul_types::{Advice, WireText};

use crate::{
    cause::{Cause, original_text},
    status::Code,
};

/// Time for which Consul waits on a silent connection. A follower keeps a write from a silent leader as long.
pub const SILENCE_WAIT: Duration = Duration::from_secs(40);

/// Least pause after a refused dial while a server is silent. It is shorter than the hold time, so a held call finds a server that returns.
pub(crate) const SILENCE_DIAL_PAUSE: Duration = Duration::from_secs(5);

/// Suffixes of the errors by which a Consul server says that it has appended nothing, because it no longer leads.
const NOT_LEADING: [&str; 2] = ["node is not the leader", TRANSFERRING];

/// The error of hashicorp/raft for a write that arrives during a planned change of leader. It comes only before the write is appended.
const TRANSFERRING: &str = "leadership transfer in progress";

/// What the methods of keys, transactions, queries and sessions, which append one entry each, put before an error of Raft.
const APPLY_FAILED: [&str; 2] = ["raft apply failed: ", "apply failed: "];

static DENIALS: [WireText; 2] = [WireText::PERMISSION_DENIED, WireText::ACL_NOT_FOUND];

/// Errors with which a Consul server rejects a call that it has not applied.
static NOT_APPLIED: [WireText; 10] = [
    WireText::NO_LEADER,
    WireText::RATE_LIMITED,
    WireText::RATE_LIMITED_AT_LEADER,
    WireText::RPC_RATE_EXCEEDED,
    WireText::LEADER_NOT_TRACKED,
    WireText::NO_SERVERS,
    WireText::NOT_READY_FOR_CONSISTENT_READS,
    WireText::PLEASE_RECHUNK,
    WireText::SHUTTING_DOWN,
    WireText::ACL_UNRESOLVED,
];

impl Cause {
    /// Returns true if a server does not know the token, or denies it the call. As in Consul, a part of the text decides.
    pub(crate) fn is_acl_denial(&self) -> bool {
        matches!(self.code(false), Code::PermissionDenied | Code::Unauthenticated)
            || DENIALS.iter().any(|denial| self.message().contains(denial.as_str()))
    }

    /// Returns true if the error begins with such a denial, so that its status is `PERMISSION_DENIED`.
    pub(super) fn is_whole_denial(&self) -> bool {
        original_text(self).is_some_and(|text| DENIALS.iter().any(|denial| text.starts_with(denial.as_str())))
    }

    /// Returns true if this is the whole error of the server, or of a server to which it forwarded the call.
    pub(super) fn has_text(&self, text: &WireText) -> bool {
        original_text(self) == Some(text.as_str())
    }

    /// Returns true if the server's gossip has lost its leader. Consul's agent never retries this error.
    pub(super) fn has_lost_leader(&self) -> bool {
        matches!(self, Self::Answered(text) if *text == WireText::LEADER_NOT_TRACKED)
    }

    /// Returns true if a server has rejected the call without applying it. The text of a token's own limit equals none of these texts
    /// and has no advice, so that call is neither held nor repeated.
    pub(super) fn is_rejection(&self) -> bool {
        NOT_APPLIED.iter().any(|known| self.has_text(known))
    }

    /// Returns true if a follower's leader says that it has appended nothing, because it no longer leads.
    pub(super) fn is_of_former_leader(&self) -> bool {
        original_text(self).is_some_and(|text| NOT_LEADING.iter().any(|end| text.ends_with(end)))
    }

    /// Returns true if a planned change of leader has rejected the write. A program is told that its write has not run, so the whole
    /// text must match: other errors end with names that a user chose.
    pub(super) fn is_of_leadership_transfer(&self) -> bool {
        let Some(text) = original_text(self) else { return false };
        APPLY_FAILED.iter().any(|start| text.strip_prefix(start) == Some(TRANSFERRING))
    }

    /// Returns true if a server has rejected the call for its rate limit.
    pub(crate) fn is_rate_limit(&self) -> bool {
        let limits = [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER, WireText::RPC_RATE_EXCEEDED];
        limits.iter().any(|limit| self.has_text(limit))
    }

    /// Returns true if the server that was called says that it cannot serve calls now, for another reason than a limit.
    pub(super) fn is_unable_to_serve(&self) -> bool {
        let asks_for_another = matches!(self, Self::Answered(text) if text.advice() == Advice::AskAnother);
        self.is_not_forwarded() || asks_for_another && !self.is_rejection()
    }
}
