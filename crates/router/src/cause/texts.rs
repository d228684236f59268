//! Interprets the errors of Consul's and Nomad's servers. In Go's net/rpc an error is only a string, and only this file matches those
//! strings.
use std::iter;

use proconsul_types::{Advice, WireText, internal::token_limit};

use super::Cause;
use crate::status::Code;

/// Suffixes of an error text which show that a forwarding server has lost its connection to the next server. Consul's connection pool
/// recognises a lost connection by the same texts.
const LOST_ELSEWHERE: &[&str] = &[": EOF", "stream closed", "session shutdown"];

/// The prefixes that a Consul server and a Nomad server, respectively, add to the error of a call that they have forwarded.
const FORWARDED: [&str; 2] = ["rpc error making call: ", "rpc error: "];

/// Prefixes of the error of a server that could not connect to the server to which it had to forward a call.
///
/// Consul has a dedicated prefix for this case. Nomad uses the same prefix as for any forwarded error, so its entries include the text that
/// follows that prefix.
const NOT_CONNECTED: [&str; 3] =
    ["rpc error getting client: ", "rpc error: failed to get conn: ", "rpc error: failed to start stream: "];

/// Suffixes of the errors with which a Consul server says that it has appended nothing to the Raft log, because it has stopped being the
/// leader.
const NOT_LEADING: [&str; 2] = ["node is not the leader", TRANSFERRING];

/// The error of hashicorp/raft for a write that arrives during a leadership transfer. It is returned only before the write is appended to
/// the log.
const TRANSFERRING: &str = "leadership transfer in progress";

/// The prefixes that Consul's methods for keys, transactions, prepared queries and sessions add to a Raft error. Each of these methods
/// appends only one log entry, so if Raft rejected that entry, no part of the call was applied.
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

    /// Returns true if the called server says that the remote datacenter named in the request is down. That server already probes the
    /// datacenter, so retrying the call would only delay the caller's failover to another datacenter.
    pub(crate) fn is_datacenter_down(&self) -> bool {
        self.has_text(&WireText::DATACENTER_NOT_AVAILABLE)
    }

    /// Returns true if the called server forwarded the call, and then lost its connection to the next server.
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

    /// Returns true if the server does not know the ACL token, or the token lacks a permission. As in Consul, a substring of the error is
    /// enough.
    pub(crate) fn is_acl_denial(&self) -> bool {
        matches!(self.code(), Code::PermissionDenied | Code::Unauthenticated)
            || DENIALS.iter().any(|denial| self.message().contains(denial.as_str()))
    }

    /// Returns true if the server's error equals `text`, ignoring the prefixes that forwarding servers have added.
    pub(crate) fn has_text(&self, text: &WireText) -> bool {
        original_text(self) == Some(text.as_str())
    }

    /// Returns true if the called server knows its Raft leader, but gossip does not list that leader. Consul's agent never retries this
    /// error.
    pub(crate) fn has_lost_leader(&self) -> bool {
        matches!(self, Self::Answered(text) if **text == WireText::LEADER_NOT_TRACKED)
    }

    /// Returns true if a server has rejected the call without applying it.
    ///
    /// The error of a per-token rate limit is deliberately left out, so that a call that exceeds that limit is not retried.
    pub(crate) fn is_rejection(&self) -> bool {
        NOT_APPLIED.iter().any(|known| self.has_text(known))
    }

    /// Returns true if the server that was taken for the leader says that it is not the leader any more, and has not appended the write.
    pub(crate) fn is_of_former_leader(&self) -> bool {
        original_text(self).is_some_and(|text| NOT_LEADING.iter().any(|end| text.ends_with(end)))
    }

    /// Returns true if the write was rejected because of a leadership transfer.
    ///
    /// The caller is then told that its write has not run, so the whole text must match: other errors can end with a name that a user
    /// chose.
    pub(crate) fn is_of_leadership_transfer(&self) -> bool {
        let Some(text) = original_text(self) else { return false };
        APPLY_FAILED.iter().any(|start| text.strip_prefix(start) == Some(TRANSFERRING))
    }

    /// Returns true if a server has rejected the call for its rate limit.
    pub(crate) fn is_rate_limit(&self) -> bool {
        let limits = [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER, WireText::RPC_RATE_EXCEEDED];
        limits.iter().any(|limit| self.has_text(limit))
    }

    /// Returns true if the called server says that it cannot serve calls at present, for a reason other than a rate limit.
    pub(crate) fn is_unable_to_serve(&self) -> bool {
        let asks_for_another = matches!(self, Self::Answered(text) if text.advice() == Advice::AskAnother);
        self.is_not_forwarded() || asks_for_another && !self.is_rejection()
    }

    /// Returns true if the ACL token has exceeded its per-token rate limit. Switching servers does not help against that limit.
    pub(crate) fn is_token_limit(&self) -> bool {
        token_limit::is_error(self.message().as_bytes())
    }

    /// Returns true if the server's error reports a failed dial to this address. Go formats such an error as `dial tcp LOCAL->REMOTE: …`.
    pub(crate) fn names_dialled(&self, address: &str) -> bool {
        self.message().split([' ', '>']).any(|word| word.strip_suffix(':') == Some(address))
    }
}

/// Returns the text of a server's error without the prefixes that forwarding servers have added.
fn original_text(cause: &Cause) -> Option<&str> {
    let Cause::Answered(text) = cause else { return None };
    iter::successors(Some(text.as_str()), |text| FORWARDED.iter().find_map(|prefix| text.strip_prefix(prefix))).last()
}

/// Returns true if the error starts with `Permission denied` or `ACL not found`. The call has then not run, and a retry is useless.
pub fn is_denial(cause: &Cause) -> bool {
    original_text(cause).is_some_and(|text| DENIALS.iter().any(|denial| text.starts_with(denial.as_str())))
}

/// Returns true if the error shows that the call was not applied and that retrying it soon is useless: an ACL denial, a datacenter that is
/// down or unknown, or a token's rate limit.
pub fn is_final_rejection(cause: &Cause) -> bool {
    is_denial(cause)
        || cause.is_datacenter_down()
        || cause.has_text(&WireText::NO_PATH_TO_DATACENTER)
        || original_text(cause).is_some_and(|text| token_limit::is_error(text.as_bytes()))
}

/// Returns true if a retry may succeed, and false for an error that every attempt would get again, such as `ACL not found`.
#[cfg(feature = "grpc")]
pub(crate) fn is_transient(status: &tonic::Status) -> bool {
    use tonic::Code;
    let text = WireText::other(status.message().to_owned());
    match status.code() {
        _ if text == WireText::NO_SERVERS || token_limit::is_error(text.as_str().as_bytes()) => false,
        // `RESOURCE_EXHAUSTED` is retried for writes too, so retry it only with the exact message of the server's rate limiter. With any
        // other message, a handler may have run.
        Code::ResourceExhausted => text == WireText::RATE_LIMITED,
        // `CANCELLED` and `INTERNAL` are the codes that a reset HTTP/2 stream produces.
        Code::Cancelled | Code::Internal | Code::DeadlineExceeded | Code::Unavailable => true,
        _ if text == WireText::NO_PATH_TO_DATACENTER => true,
        _ => {
            let as_on_netrpc = Cause::from(text);
            as_on_netrpc.is_not_forwarded() || as_on_netrpc.advice(proconsul_types::Operation::Read).may_retry()
        }
    }
}
