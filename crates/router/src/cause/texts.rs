//! What the errors of Consul's and Nomad's servers mean. Go's net/rpc gives an error only a text, and this file alone reads those texts.
use std::iter;

use proconsul_types::{Advice, WireText, internal::token_limit};

use super::Cause;
use crate::status::Code;

/// Endings of an error text which say that another server's connection closed. Go's pool takes the same ones for a lost connection.
const LOST_ELSEWHERE: &[&str] = &[": EOF", "stream closed", "session shutdown"];

/// What a server of Consul, and one of Nomad, puts before the error of a call that it has forwarded.
const FORWARDED: [&str; 2] = ["rpc error making call: ", "rpc error: "];

/// Beginnings of the error of a server that got no stream to the server to which it had to forward a call. Consul has a prefix of its
/// own for that. Nomad uses its prefix of forwarded errors, so the cause has to tell them apart.
const NOT_CONNECTED: [&str; 3] =
    ["rpc error getting client: ", "rpc error: failed to get conn: ", "rpc error: failed to start stream: "];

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
    /// Returns true if the server, or a server to which it forwarded the call, found no leader. The call was not applied, so even a write
    /// may be made again. The whole text must match, because other errors quote names that a user chose.
    pub(crate) fn is_no_leader(&self) -> bool {
        self.has_text(&WireText::NO_LEADER)
    }

    /// Returns true if the server knows that the datacenter of the request is down. It probes that datacenter itself, so a retry within
    /// the hold time would only delay the caller's failover.
    pub(crate) fn is_datacenter_down(&self) -> bool {
        self.has_text(&WireText::DATACENTER_NOT_AVAILABLE)
    }

    /// Returns true if the server has forwarded the call, and has lost that connection.
    pub(crate) fn is_lost_elsewhere(&self) -> bool {
        matches!(self, Self::Answered(text) if LOST_ELSEWHERE.iter().any(|end| text.as_str().ends_with(end)))
    }

    /// Returns true if the server that was called has no leader itself.
    pub(crate) fn is_own_lack_of_leader(&self) -> bool {
        matches!(self, Self::Answered(text) if **text == WireText::NO_LEADER)
    }

    /// Returns true if the server that was called could not forward the call. Another server may have a route that it lacks.
    pub(crate) fn is_not_forwarded(&self) -> bool {
        let Self::Answered(text) = self else { return false };
        [WireText::NO_LEADER, WireText::LEADER_NOT_TRACKED, WireText::DATACENTER_NOT_AVAILABLE].contains(text)
            || self.is_not_connected()
    }

    /// Returns true if the server that was called could not connect to its leader, or to the request's datacenter.
    pub(crate) fn is_not_connected(&self) -> bool {
        let Self::Answered(text) = self else { return false };
        NOT_CONNECTED.iter().any(|start| text.as_str().starts_with(start))
    }

    /// Returns true if a server does not know the token, or denies it the call. As in Consul, a part of the text decides.
    pub(crate) fn is_acl_denial(&self) -> bool {
        matches!(self.code(), Code::PermissionDenied | Code::Unauthenticated)
            || DENIALS.iter().any(|denial| self.message().contains(denial.as_str()))
    }

    /// Returns true if this is the whole error of the server, or of a server to which it forwarded the call.
    pub(crate) fn has_text(&self, text: &WireText) -> bool {
        original_text(self) == Some(text.as_str())
    }

    /// Returns true if the server's gossip has lost its leader. Consul's agent never retries this error.
    pub(crate) fn has_lost_leader(&self) -> bool {
        matches!(self, Self::Answered(text) if **text == WireText::LEADER_NOT_TRACKED)
    }

    /// Returns true if a server has rejected the call without applying it. The text of a token's own limit equals none of these texts
    /// and has no advice, so that call is neither held nor repeated.
    pub(crate) fn is_rejection(&self) -> bool {
        NOT_APPLIED.iter().any(|known| self.has_text(known))
    }

    /// Returns true if a follower's leader says that it has appended nothing, because it no longer leads.
    pub(crate) fn is_of_former_leader(&self) -> bool {
        original_text(self).is_some_and(|text| NOT_LEADING.iter().any(|end| text.ends_with(end)))
    }

    /// Returns true if a planned change of leader has rejected the write. A program is told that its write has not run, so the whole
    /// text must match: other errors end with names that a user chose.
    pub(crate) fn is_of_leadership_transfer(&self) -> bool {
        let Some(text) = original_text(self) else { return false };
        APPLY_FAILED.iter().any(|start| text.strip_prefix(start) == Some(TRANSFERRING))
    }

    /// Returns true if a server has rejected the call for its rate limit.
    pub(crate) fn is_rate_limit(&self) -> bool {
        let limits = [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER, WireText::RPC_RATE_EXCEEDED];
        limits.iter().any(|limit| self.has_text(limit))
    }

    /// Returns true if the server that was called says that it cannot serve calls now, for another reason than a limit.
    pub(crate) fn is_unable_to_serve(&self) -> bool {
        let asks_for_another = matches!(self, Self::Answered(text) if text.advice() == Advice::AskAnother);
        self.is_not_forwarded() || asks_for_another && !self.is_rejection()
    }

    /// Returns true if a token has exceeded its own rate limit, which follows that token to every server.
    pub(crate) fn is_token_limit(&self) -> bool {
        token_limit::is_error(self.message().as_bytes())
    }

    /// Returns true if the error of a server's failed dial names this address. Go writes `dial tcp LOCAL->REMOTE: …`.
    pub(crate) fn names_dialled(&self, address: &str) -> bool {
        self.message().split([' ', '>']).any(|word| word.strip_suffix(':') == Some(address))
    }
}

/// Returns a server's error without the words of the servers that forwarded the call.
fn original_text(cause: &Cause) -> Option<&str> {
    let Cause::Answered(text) = cause else { return None };
    iter::successors(Some(text.as_str()), |text| FORWARDED.iter().find_map(|prefix| text.strip_prefix(prefix))).last()
}

/// Returns true if the error begins with a denial of the call's token. The call has then not run, and a retry is of no use.
pub fn is_denial(cause: &Cause) -> bool {
    original_text(cause).is_some_and(|text| DENIALS.iter().any(|denial| text.starts_with(denial.as_str())))
}

/// Returns true if the error shows that the call was not applied, and no policy retries it.
pub fn is_final_rejection(cause: &Cause) -> bool {
    is_denial(cause)
        || cause.is_datacenter_down()
        || cause.has_text(&WireText::NO_PATH_TO_DATACENTER)
        || original_text(cause).is_some_and(|text| token_limit::is_error(text.as_bytes()))
}

/// Returns false for the errors that each attempt would get again, such as `ACL not found`.
#[cfg(feature = "grpc")]
pub(crate) fn is_transient(status: &tonic::Status) -> bool {
    use tonic::Code;
    let text = WireText::other(status.message().to_owned());
    match status.code() {
        _ if text == WireText::NO_SERVERS || token_limit::is_error(text.as_str().as_bytes()) => false,
        // Only this text proves that no handler has run, so that a write may be made again too.
        Code::ResourceExhausted => text == WireText::RATE_LIMITED,
        // The first two are the codes of a stream that was reset.
        Code::Cancelled | Code::Internal | Code::DeadlineExceeded | Code::Unavailable => true,
        _ if text == WireText::NO_PATH_TO_DATACENTER => true,
        _ => {
            let as_on_netrpc = Cause::from(text);
            as_on_netrpc.is_not_forwarded() || as_on_netrpc.advice(proconsul_types::Operation::Read).may_retry()
        }
    }
}
