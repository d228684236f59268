//! The errors after which Consul's callers change their server.
//!
//! Consul's agent changes its server after every error. proconsul stays after an error that every server would give, such as a denial or
//! an invalid request, because each change costs a connection and may show an older state. net/rpc has only texts, so a part of the
//! text decides. If an error quotes such a part from a name that a user chose, the caller changes its server as Consul's would.
use proconsul_types::WireText;

use crate::Cause;

/// Errors that describe the state of a server, or of its way to the leader or to another datacenter.
static SERVER_STATES: [WireText; 10] = [
    WireText::NO_LEADER,
    WireText::LEADER_NOT_TRACKED,
    WireText::NO_PATH_TO_DATACENTER,
    WireText::DATACENTER_NOT_AVAILABLE,
    WireText::NOT_READY_FOR_CONSISTENT_READS,
    WireText::PLEASE_RECHUNK,
    WireText::RATE_LIMITED,
    WireText::RATE_LIMITED_AT_LEADER,
    WireText::SHUTTING_DOWN,
    WireText::ACL_UNRESOLVED,
];

/// Parts of the errors with which a server reports that it could not forward a call, commit it, or find its method.
const SERVER_FAILURES: [&str; 19] = [
    // Consul's connection pool, and Go's `net` and `crypto/tls`.
    "rpc error getting client",
    "rpc error making call: EOF",
    "unexpected EOF",
    "read tcp ",
    "write tcp ",
    "i/o timeout",
    "remote error: tls",
    // yamux.
    "i/o deadline reached",
    "stream closed",
    "session shutdown",
    "connection reset",
    "keepalive timeout",
    "connection write timeout",
    // Raft.
    "node is not the leader",
    "leadership lost",
    "leadership transfer in progress",
    "timed out enqueuing operation",
    "raft is already shutdown",
    // net/rpc, at a server of an older version.
    "rpc: can't find",
];

/// Returns true if a server has responded with an error that another server may not give.
pub(crate) fn depends_on_server(cause: &Cause) -> bool {
    let (text, is_by_code) = match cause {
        Cause::Answered(text) | Cause::Refused(text) => (text.as_str(), cause.is_lost_elsewhere()),
        #[cfg(feature = "grpc")]
        Cause::Grpc(fact, status) if *fact != crate::cause::Fact::Unsent => {
            use tonic::Code::{DeadlineExceeded, ResourceExhausted, Unavailable, Unimplemented};
            (
                status.message(),
                matches!(status.code(), DeadlineExceeded | ResourceExhausted | Unavailable | Unimplemented),
            )
        }
        _ => return false,
    };
    let mut parts = SERVER_STATES.iter().map(WireText::as_str).chain(SERVER_FAILURES);
    // A token's own limit follows the token to every server.
    !WireText::is_token_limit(text.as_bytes()) && (is_by_code || parts.any(|part| text.contains(part)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_forwarding_depend_on_the_server_and_those_of_the_request_do_not() {
        for (text, expected) in [
            ("No path to datacenter", true),
            ("rpc error making call: No cluster leader", true),
            ("rpc error making call: EOF", true),
            ("rpc error making call: read tcp 10.0.0.1:4->10.0.0.2:8300: read: connection timed out", true),
            ("rpc error getting client: failed to get conn: dial tcp 10.0.0.2:8300: connect: no route to host", true),
            ("raft apply failed: leadership lost while committing log", true),
            ("rate limit exceeded, try again later or against a different server", true),
            ("rate limit exceeded, try again later or against a different server (limits.token_limits)", false),
            ("rpc error making call: ACL not found", false),
            ("Permission denied: anonymous token lacks permission 'key:write' on \"a\"", false),
            ("rpc error making call: invalid session \"7\"", false),
        ] {
            assert_eq!(depends_on_server(&Cause::Answered(WireText::other(text))), expected, "{text}");
        }
    }

    #[cfg(feature = "grpc")]
    #[test]
    fn a_grpc_error_depends_on_the_server_by_its_code_or_its_text() {
        use tonic::Status;
        for (status, expected) in [
            (Status::unavailable(""), true),
            (Status::resource_exhausted(""), true),
            (Status::unknown("No path to datacenter"), true),
            (Status::unknown("ACL not found"), false),
            (Status::invalid_argument("a name is required"), false),
        ] {
            let cause = Cause::Grpc(crate::cause::Fact::Answered, status);
            assert_eq!(depends_on_server(&cause), expected, "{cause:?}");
        }
    }
}
