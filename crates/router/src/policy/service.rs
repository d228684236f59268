//! The rules for a user's own services, which follow gRPC: no error text means anything, and only the transport proves a refusal.
use proconsul_types::Operation;

use super::{CallerRules, Protocol, Remedy, Upkeep};
use crate::cause::{Cause, Fact};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Service;

impl CallerRules for Service {
    fn upkeep(&self) -> Upkeep {
        Upkeep { protocol: Protocol::Service, rebalances: false, waits_out_silence: false }
    }

    fn remedy(&self, cause: &Cause, _made: u32, _random: u64) -> Remedy {
        match cause.fact() {
            // A server that refuses a call is up, so there is no outage to wait out.
            Fact::Refused => Remedy::OtherServerOrReport,
            Fact::Answered if cause.is_of_possible_proxy() => Remedy::HealthyServerOrReport,
            Fact::Answered => Remedy::Report,
            // Whether the call may run twice is the matter of `Attempts`, so this asks for the advice on a read.
            Fact::Unsent | Fact::Lost => cause.advice(Operation::Read).into(),
        }
    }
}
