//! Classifies the error texts of net/rpc, so that the HTTP API, DNS and the agent can match on a kind of error.
use proconsul_types::WireText;

/// What an error means to its caller.
///
/// Any call may be forwarded, and net/rpc carries an error as text alone. This table reads such a text, so that HTTP, DNS and the agent
/// decide by type. A caller compares a text itself only where it must match more strictly, or in another order, as Consul does.
///
/// ```
/// use proconsul_backend::ErrorKind;
///
/// assert_eq!(ErrorKind::of(b"rpc error making call: ACL not found"), ErrorKind::UnknownToken);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The token lacks a permission.
    PermissionDenied,
    /// The token is unknown. The ACL methods report a missing policy or role in the same way.
    UnknownToken,
    /// The ACL system has its first token already.
    BootstrapClosed,
    /// There is no leader.
    NoLeader,
    /// The request names a datacenter of which no server is known.
    UnknownDatacenter,
    /// The rate limit of this agent or of one server is reached. Another server may have room.
    RateLimited,
    /// The rate limit of the leader is reached, and no other server may answer.
    RateLimitedAtLeader,
    /// The CA has reached `csr_max_per_second` or `csr_max_concurrent`.
    SigningRateLimited,
    /// The prepared query, intention, service or check that the request names does not exist.
    NotFound,
    /// The ID of an intention is no UUID.
    MalformedId,
    /// Any other error.
    Other,
}

impl ErrorKind {
    /// Classifies an error text. Each server that forwards it puts words in front, so a phrase counts anywhere in the text. ACL errors
    /// come first, as they quote names that a user chose.
    pub fn of(text: &[u8]) -> Self {
        let has = |phrase: &str| text.windows(phrase.len()).any(|part| part == phrase.as_bytes());
        let rows = [
            (WireText::PERMISSION_DENIED, Self::PermissionDenied),
            (WireText::ACL_NOT_FOUND, Self::UnknownToken),
            (WireText::ACL_BOOTSTRAP_NOT_ALLOWED, Self::BootstrapClosed),
            (WireText::RPC_RATE_EXCEEDED, Self::RateLimited),
            (WireText::RATE_LIMITED, Self::RateLimited),
            (WireText::RATE_LIMITED_AT_LEADER, Self::RateLimitedAtLeader),
            (WireText::NO_LEADER, Self::NoLeader),
            (WireText::LEADER_NOT_TRACKED, Self::NoLeader),
            (WireText::NO_PATH_TO_DATACENTER, Self::UnknownDatacenter),
        ];
        let known = rows.iter().map(|(phrase, kind)| (phrase.as_str(), *kind));
        known.chain(PHRASES).find(|(phrase, _)| has(phrase)).map_or(Self::Other, |(_, kind)| kind)
    }

    /// True if the token is unknown or lacks a permission.
    pub fn is_acl_error(self) -> bool {
        matches!(self, Self::PermissionDenied | Self::UnknownToken)
    }
}

/// Phrases of single methods.
const PHRASES: [(&str, ErrorKind); 6] = [
    ("Rate limit reached, try again later", ErrorKind::SigningRateLimited),
    ("Query not found", ErrorKind::NotFound),
    ("Intention not found", ErrorKind::NotFound),
    ("Unknown service", ErrorKind::NotFound),
    ("Unknown check", ErrorKind::NotFound),
    ("UUID", ErrorKind::MalformedId),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_has_the_same_kind_after_it_was_forwarded() {
        let cases = [
            (
                "Permission denied: token lacks permission 'service:write' on \"Unknown service\"",
                ErrorKind::PermissionDenied,
            ),
            ("ACL not found", ErrorKind::UnknownToken),
            ("ACL bootstrap no longer allowed (reset index: 7)", ErrorKind::BootstrapClosed),
            ("No cluster leader", ErrorKind::NoLeader),
            ("Raft leader not found in server lookup mapping", ErrorKind::NoLeader),
            ("No path to datacenter", ErrorKind::UnknownDatacenter),
            ("RPC rate limit exceeded", ErrorKind::RateLimited),
            ("Rate limit reached, try again later", ErrorKind::SigningRateLimited),
            ("Query not found", ErrorKind::NotFound),
            ("Unknown check ID 'a'", ErrorKind::NotFound),
            ("UUID must be 36 characters", ErrorKind::MalformedId),
            ("Must provide key", ErrorKind::Other),
            ("", ErrorKind::Other),
        ];
        for (text, kind) in cases {
            assert_eq!(ErrorKind::of(text.as_bytes()), kind, "{text}");
            assert_eq!(ErrorKind::of(format!("rpc error making call: {text}").as_bytes()), kind, "{text}");
        }
    }
}
