//! The rules of a follower that forwards a gRPC call to its leader. Pure.
//!
//! It retries the leader's rate limits, as Consul's `ForwardGRPC` and its service config do. Every other failure goes to the caller, who
//! can ask another server.
use std::time::Duration;

use proconsul_types::WireText;

use super::{
    CallerRules, HeldCall, Meaning, Pacing, Remedy, Upkeep,
    consul::{Consul, refusal_backoff},
    service_config::pause_after_attempts,
};
use crate::cause::{Cause, Fact};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ToLeader {
    pub(super) is_read: bool,
}

/// Returns true if a status has this text as a whole. Other errors may quote it from a name that a user chose.
fn has_text(cause: &Cause, text: &WireText) -> bool {
    matches!(cause, Cause::Grpc(Fact::Answered, status) if status.message() == text.as_str())
}

impl CallerRules for ToLeader {
    fn upkeep(&self) -> Upkeep {
        Consul::Follower.upkeep()
    }

    fn remedy(&self, cause: &Cause, made: u32, random: u64) -> Remedy {
        if has_text(cause, &WireText::RATE_LIMITED_AT_LEADER) {
            Remedy::Pause
        } else if self.is_read && has_text(cause, &WireText::RATE_LIMITED) {
            // A write gets this text only from a server that no longer leads. Its caller's retry finds the successor.
            pause_after_attempts(made, random).map_or(Remedy::Report, Remedy::PauseOf)
        } else {
            Remedy::Report
        }
    }

    fn interpret(&self, cause: &Cause) -> Meaning {
        let is_limited = has_text(cause, &WireText::RATE_LIMITED_AT_LEADER) || has_text(cause, &WireText::RATE_LIMITED);
        Meaning::of(if is_limited { Fact::Refused } else { cause.fact() })
    }

    fn retry_time(&self, cause: &Cause, call: HeldCall) -> Duration {
        Consul::Follower.retry_time(cause, call)
    }

    /// The pauses are Consul's, which has no budget.
    fn pacing(&self, _cause: &Cause, hold: Duration) -> Pacing {
        Pacing {
            backoff: Some(refusal_backoff(hold)),
            is_limited_by_backoff: true,
            reports_last_error: true,
            ..Pacing::DEFAULT
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_types::Rejected;
    use tonic::Status;

    use super::*;

    #[test]
    fn only_the_leaders_own_limits_are_retried() {
        let (of_writes, of_reads) = (WireText::RATE_LIMITED_AT_LEADER, WireText::RATE_LIMITED);
        for (text, is_read, made, expected) in [
            (of_writes.to_string(), false, 9, (Remedy::Pause, Fact::Refused)),
            (of_reads.to_string(), true, 4, (Remedy::PauseOf(Duration::ZERO), Fact::Refused)),
            (of_reads.to_string(), true, 5, (Remedy::Report, Fact::Refused)),
            (of_reads.to_string(), false, 1, (Remedy::Report, Fact::Refused)),
            (
                WireText::token_limit(Rejected::RateLimitedAtLeader).to_string(),
                false,
                1,
                (Remedy::Report, Fact::Answered),
            ),
            (format!("no peering is named {of_writes}"), false, 1, (Remedy::Report, Fact::Answered)),
        ] {
            let cause = Cause::Grpc(Fact::Answered, Status::unavailable(&text));
            let rules = ToLeader { is_read };
            assert_eq!((rules.remedy(&cause, made, 0), rules.interpret(&cause).fact), expected, "{text}");
        }
    }
}
