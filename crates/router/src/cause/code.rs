//! The status code of a failed attempt.
//!
//! A response of Go's net/rpc has no field for a status code, only an error text. The texts of the RPC system's own errors are therefore
//! part of the protocol, and only this file maps them to gRPC's codes.
use proconsul_netrpc::internal::REFUSED_PREFIX;

use super::{Cause, Fact};
use crate::status::{Code, FinalStatus, is_server_fault};

/// Prefix of every error that comes from the RPC system itself, as in Go's net/rpc. `proconsul-rpc` ensures that a handler's error never
/// starts with it.
const SYSTEM_PREFIX: &str = "rpc: ";

/// The error text with which a server rejects a call that only its leader can serve.
///
/// Clients honour this text only in a response that the server has marked as a rejection. A handler cannot set that mark.
pub const NOT_LEADER: &str = "the server is not the leader";

/// Error with which a service's `Status.Ping` reports that its server wants no calls.
const NOT_SERVING: &str = "rpc: not serving";

/// Prefix of the error with which a net/rpc server of `proconsul-rpc` rejects a call because too many calls are waiting.
const OVERLOADED: &str = "rpc: server is overloaded";

/// Prefix of a tonic `Status` in its printed form. A middleware's rejection with a `Status` arrives in this form.
const STATUS_PREFIX: &str = "code: '";

/// Maps the start of the reason for a rejection to its status code. A reason that is not listed here counts as overload.
const REFUSALS: [(&str, Code); 11] = [
    (NOT_LEADER, Code::Unavailable),
    ("permission denied", Code::PermissionDenied),
    ("the argument of ", Code::InvalidArgument),
    ("code: 'The caller does not have permission", Code::PermissionDenied),
    ("code: 'The request does not have valid authentication", Code::Unauthenticated),
    ("code: 'Client specified an invalid", Code::InvalidArgument),
    ("code: 'Some requested entity was not", Code::NotFound),
    ("code: 'Some entity that we attempted", Code::AlreadyExists),
    ("code: 'The system is not in a state", Code::FailedPrecondition),
    ("code: 'The operation was aborted", Code::Aborted),
    ("code: 'Operation was attempted past", Code::OutOfRange),
];

/// The error with which a tonic server ends a call at its deadline. Its code is `CANCELLED`.
#[cfg(feature = "grpc")]
const TONIC_TIMEOUT: &str = "Timeout expired";

/// Returns the status code that a client derives from a net/rpc server's error. Servers use this so that their metrics report the same
/// code.
pub fn code_of_error(text: &str, is_refusal: bool, is_declared: bool) -> Code {
    if is_refusal { Cause::code_of_refusal(text) } else { Cause::code_of_text(text, is_declared) }
}

impl Cause {
    /// Returns the status code of the attempt.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Answered(error) => Self::code_of_text(error.as_str(), error.is_declared()),
            Self::Refused(text) => Self::code_of_refusal(text.as_str()),
            Self::TimedOut(_) => Code::DeadlineExceeded,
            Self::Encode(_) | Self::Decode(_) | Self::Nonsense(_) => Code::Internal,
            Self::Busy(_) | Self::TooManyCalls(_) | Self::TooManyConnections(_) => Code::ResourceExhausted,
            Self::Avoided | Self::Closed => Code::Cancelled,
            #[cfg(feature = "grpc")]
            Self::Grpc(_, status) => Self::code_of_status(status),
            _ => Code::Unavailable,
        }
    }

    /// Returns true for an error of the RPC system itself, and not of a handler.
    pub(crate) fn is_of_dispatch(&self) -> bool {
        matches!(self, Self::Answered(text) if text.as_str().starts_with(SYSTEM_PREFIX))
    }

    pub(crate) fn is_not_serving(&self) -> bool {
        matches!(self, Self::Answered(text) if text.as_str() == NOT_SERVING)
    }

    /// Returns true if a middleware layer has rejected the caller or the request itself, so that every other server would reject it too.
    pub(crate) fn is_layers_answer(&self) -> bool {
        let status = FinalStatus { is_refusal: true, ..FinalStatus::new("", self.code()) };
        // Most rejections of a bad request would recur on every server, but not one for an undecodable argument: during a rolling upgrade,
        // a newer server may be able to decode it.
        let is_undecodable = status.code == Code::InvalidArgument
            && matches!(self, Self::Refused(_))
            && !self.message().trim_start_matches(REFUSED_PREFIX).starts_with(STATUS_PREFIX);
        self.fact() == Fact::Refused && !is_server_fault(&status) && !is_undecodable
    }

    /// Returns true if the server has refused the call because it is not the leader.
    pub(crate) fn is_not_leader(&self) -> bool {
        self.fact() == Fact::Refused && self.message().trim_start_matches(REFUSED_PREFIX) == NOT_LEADER
    }

    fn code_of_refusal(text: &str) -> Code {
        match text.strip_prefix(REFUSED_PREFIX) {
            Some(reason) => {
                let known = REFUSALS.iter().find(|(start, _)| reason.starts_with(start));
                known.map_or(Code::ResourceExhausted, |(_, code)| *code)
            }
            None if text.starts_with(OVERLOADED) => Code::ResourceExhausted,
            // Servers begin every rejection with `rpc: `. Any other text was made by this client, because the server supports only plain
            // MessagePack and the argument can be sent only in the optional compact encoding.
            None if !text.starts_with(SYSTEM_PREFIX) => Code::InvalidArgument,
            None => Self::code_of_text(text, false),
        }
    }

    /// Maps the error text of a net/rpc response to a status code, for a response whose header does not flag the call as rejected before
    /// its handler ran. `is_declared` means that the handler returned one of the method's typed errors.
    pub(crate) fn code_of_text(text: &str, is_declared: bool) -> Code {
        match text.strip_prefix(SYSTEM_PREFIX) {
            None if is_declared => Code::FailedPrecondition,
            None => Code::Unknown,
            Some(rest) if rest.starts_with("can't find ") => Code::Unimplemented,
            Some(rest) if rest.ends_with(" was not answered before its deadline") => Code::DeadlineExceeded,
            Some(rest) if rest.starts_with("aborted: permission denied") => Code::PermissionDenied,
            Some(rest) if rest.starts_with("request body is larger") => Code::ResourceExhausted,
            Some(_) => Code::Internal,
        }
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn code_of_status(status: &tonic::Status) -> Code {
        let is_timeout = status.code() == tonic::Code::Cancelled && status.message() == TONIC_TIMEOUT;
        if is_timeout { Code::DeadlineExceeded } else { status.code().into() }
    }

    /// Returns the text of the server's error, or an empty string if the failure has no such text.
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Answered(error) => error.as_str(),
            Self::Refused(text) => text.as_str(),
            #[cfg(feature = "grpc")]
            Self::Grpc(_, status) => status.message(),
            _ => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_netrpc::internal::Responded;
    use proconsul_types::WireText;

    use super::*;

    #[test]
    fn errors_of_netrpc_have_the_codes_of_grpc() {
        let answered = |text: &str| Cause::from(WireText::other(text.to_owned()));
        let refused = |text: &str| Cause::Refused(WireText::other(text.to_owned()));
        let declared = Responded { error: "sold out".into(), body: b"\x91\x01"[..].into(), is_refusal: false };
        assert_eq!(crate::cause::response::reply_of(declared).unwrap_err().code(), Code::FailedPrecondition);
        for (cause, code) in [
            (answered("no database"), Code::Unknown),
            (answered("permission denied: passed on by a handler"), Code::Unknown),
            (answered("rpc: panic serving request"), Code::Internal),
            (answered("rpc: Shop.Buy was not answered before its deadline"), Code::DeadlineExceeded),
            (answered("rpc: can't find method Shop.Buy"), Code::Unimplemented),
            (refused("rpc: can't find service Shop.Buy"), Code::Unimplemented),
            (refused("rpc: refused: permission denied: wrong password"), Code::PermissionDenied),
            (refused("rpc: refused: the argument of Shop.Buy cannot be decoded"), Code::InvalidArgument),
            (refused("rpc: refused: service overloaded"), Code::ResourceExhausted),
            (refused("rpc: server is overloaded: more than 1 bytes of calls are waiting"), Code::ResourceExhausted),
            (Cause::ClosedByPeer, Code::Unavailable),
        ] {
            assert_eq!(cause.code(), code, "{cause:?}");
            assert_eq!(cause.is_layers_answer(), code == Code::PermissionDenied, "{cause:?}");
        }
    }

    #[cfg(feature = "grpc")]
    #[test]
    fn tonics_own_texts_are_understood() {
        use tonic::Status;
        for status in [3, 5, 6, 7, 9, 10, 11, 16].map(|code| Status::new(code.into(), "no")) {
            let cause = Cause::Refused(WireText::other(format!("{}{status}", REFUSED_PREFIX)));
            assert_eq!(cause.code(), status.code().into());
            assert!(cause.is_layers_answer());
        }
        let expired = Status::cancelled(tonic::TimeoutExpired(()).to_string());
        assert_eq!(Cause::code_of_status(&expired), Code::DeadlineExceeded);
    }
}
