//! The service config of Consul's agents as a policy of the engine, for [`GrpcOptions::retries`](crate::grpc::GrpcOptions::retries). Pure.
use std::time::Duration;

use proconsul_types::{Operation, WireText};
use tonic::{Code, Status};

use super::{Caller, CallerRules, Meaning, Policy, Protocol, Remedy, Upkeep};
use crate::{
    Backoff,
    cause::{Cause, Fact, Pushback},
};

/// Number of attempts of a call, the first one included; as in Consul's agents.
pub const ATTEMPTS_MAX: u32 = 5;

/// Longest pauses between attempts: one second, then two, and so on to five; each pause is random up to that. As in Consul's agents.
pub const ATTEMPT_PAUSES: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(5) };

/// Paths of methods that may be called twice without harm. Consul's agents have the same list.
const REPEATABLE: [&str; 13] = [
    "/hashicorp.consul.connectca.ConnectCAService/WatchRoots",
    "/hashicorp.consul.dataplane.DataplaneService/GetEnvoyBootstrapParams",
    "/hashicorp.consul.dataplane.DataplaneService/GetSupportedDataplaneFeatures",
    "/hashicorp.consul.dns.DNSService/Query",
    "/hashicorp.consul.internal.peering.PeeringService/PeeringList",
    "/hashicorp.consul.internal.peering.PeeringService/PeeringRead",
    "/hashicorp.consul.internal.peering.PeeringService/TrustBundleListByService",
    "/hashicorp.consul.internal.peering.PeeringService/TrustBundleRead",
    "/hashicorp.consul.internal.peerstream.PeerStreamService/StreamResources",
    "/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers",
    "/partition.PartitionService/List",
    "/partition.PartitionService/Read",
    "/subscribe.StateChangeSubscription/Subscribe",
];

/// Returns true if a method of Consul changes nothing.
fn only_reads(path: &str) -> bool {
    let resource_method = path.strip_prefix("/hashicorp.consul.resource.ResourceService/");
    REPEATABLE.contains(&path)
        || path == "/hashicorp.consul.internal.configentry.ConfigEntryService/GetResolvedExportedServices"
        || matches!(resource_method, Some("Read" | "List" | "ListByOwner" | "WatchList"))
}

/// Returns true if the response of one of Consul's reads is a stream of changes.
pub(crate) fn is_subscription(path: &str) -> bool {
    only_reads(path) && (path.contains("/Watch") || path.ends_with("/Subscribe"))
}

/// Returns false for the errors that each attempt would get again, such as `ACL not found`.
fn is_transient(status: &Status) -> bool {
    let text = WireText::other(status.message().to_owned());
    match status.code() {
        _ if text == WireText::NO_SERVERS || WireText::is_token_limit(text.as_str().as_bytes()) => false,
        // Only this text proves that no handler has run, so that a write may be made again too.
        Code::ResourceExhausted => text == WireText::RATE_LIMITED,
        // The first two are the codes of a stream that was reset.
        Code::Cancelled | Code::Internal | Code::DeadlineExceeded | Code::Unavailable => true,
        _ if text == WireText::NO_PATH_TO_DATACENTER => true,
        _ => {
            let as_on_netrpc = Cause::Answered(text);
            as_on_netrpc.is_not_forwarded() || as_on_netrpc.advice(Operation::Read).may_retry()
        }
    }
}

/// The service config, as it applies to one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServiceConfig {
    retries: bool,
    /// The method is one of [`REPEATABLE`].
    is_listed: bool,
    /// The caller has declared that the request may run twice.
    is_declared: bool,
    /// Only [transient](is_transient) errors are retried.
    skips_lasting_errors: bool,
}

impl Policy {
    /// Returns the policy of a gRPC call, and whether the call is repeatable.
    pub(crate) fn of_grpc_method(self, path: &str, is_declared: bool) -> (Self, bool) {
        match self.caller {
            Caller::Service(_) => (self, is_declared),
            Caller::Consul(_) => (self, is_declared || only_reads(path)),
            Caller::ServiceConfig(config) => {
                let is_listed = REPEATABLE.contains(&path);
                let caller = Caller::ServiceConfig(ServiceConfig { is_listed, is_declared, ..config });
                (Self { caller, ..self }, is_declared || is_listed)
            }
        }
    }
}

impl ServiceConfig {
    /// Returns the policy of a channel to one server.
    pub(crate) fn of_channel(retries: bool) -> Policy {
        let config = Self { retries, is_listed: false, is_declared: false, skips_lasting_errors: false };
        Policy::of(Caller::ServiceConfig(config))
    }

    /// Returns the policy of a call of an agent's own HTTP API, and whether the call is repeatable.
    pub(crate) fn policy_of_agent(path: &str) -> (Policy, bool) {
        let config = Self { retries: true, is_listed: false, is_declared: false, skips_lasting_errors: true };
        Policy::of(Caller::ServiceConfig(config)).of_grpc_method(path, false)
    }

    /// Returns the pause before the next attempt after `made` ones; `None`: there is none. `random` is any number.
    fn pause(self, cause: &Cause, made: u32, random: u64) -> Option<Duration> {
        let code = match cause {
            Cause::NoRoute(_) | Cause::TimedOut(_) => return None,
            _ if made >= ATTEMPTS_MAX => return None,
            _ if cause.fact() == Fact::Lost && self.is_declared => return Some(Duration::ZERO),
            Cause::Grpc(_, status) if self.skips_lasting_errors && !is_transient(status) => return None,
            Cause::Grpc(_, status) => status.code(),
            _ => Code::Unavailable,
        };
        if !self.retries || !may_retry(self.is_listed, code) {
            return None;
        }
        match Pushback::of(cause) {
            Some(Pushback::RetryAfter(pause)) => Some(pause),
            Some(Pushback::DoNotRetry) => None,
            None => pause_after_attempts(made, random),
        }
    }
}

/// Returns one of the [`ATTEMPT_PAUSES`]; `None`: the call has had all its attempts.
pub(super) fn pause_after_attempts(made: u32, random: u64) -> Option<Duration> {
    let nanos = u64::try_from(ATTEMPT_PAUSES.pause(made, 0).as_nanos()).unwrap_or(u64::MAX);
    (made < ATTEMPTS_MAX).then(|| Duration::from_nanos(random % nanos.max(1)))
}

impl CallerRules for ServiceConfig {
    fn upkeep(&self) -> Upkeep {
        Upkeep { protocol: Protocol::Consul, rebalances: false, waits_out_silence: false }
    }

    fn remedy(&self, cause: &Cause, made: u32, random: u64) -> Remedy {
        self.pause(cause, made, random).map_or(Remedy::Report, Remedy::PauseOf)
    }

    fn interpret(&self, cause: &Cause) -> Meaning {
        // A Consul server sends this code before it does anything.
        let is_limited = matches!(cause, Cause::Grpc(Fact::Answered, it) if it.code() == Code::ResourceExhausted);
        Meaning::of(if is_limited { Fact::Refused } else { cause.fact() })
    }

    fn keeps_write_order(&self) -> bool {
        true
    }
}

/// Returns whether a method that ended with `code` may be attempted again. A server sends `RESOURCE_EXHAUSTED` before it does anything,
/// so that a retry is right for every method.
fn may_retry(is_listed: bool, code: Code) -> bool {
    match code {
        Code::ResourceExhausted => true,
        Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Internal
        | Code::Unavailable => is_listed,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proconsul_proto::methods;

    use super::*;

    const LISTED: ServiceConfig =
        ServiceConfig { retries: true, is_listed: true, is_declared: false, skips_lasting_errors: false };

    #[test]
    fn writes_are_not_repeatable_and_so_keep_their_order() {
        for (method, is_read) in [
            ("acl.ACLService/Login", false),
            ("acl.ACLService/Logout", false),
            ("resource.ResourceService/Write", false),
            ("resource.ResourceService/List", true),
            ("internal.peering.PeeringService/PeeringDelete", false),
            ("internal.configentry.ConfigEntryService/GetResolvedExportedServices", true),
        ] {
            assert_eq!(only_reads(&format!("/hashicorp.consul.{method}")), is_read, "{method}");
        }
    }

    #[test]
    fn repeatable_methods_exist_here_or_in_consul_enterprise() {
        for path in REPEATABLE {
            assert!(path.starts_with("/partition.") || methods::find(path).is_some(), "{path}");
        }
    }

    #[test]
    fn only_resource_exhausted_is_repeated_for_every_method() {
        for code in (0..=16).map(Code::from_i32) {
            assert_eq!(may_retry(false, code), code == Code::ResourceExhausted, "{code:?}");
        }
        assert!(may_retry(true, Code::Unavailable) && may_retry(true, Code::Unknown));
        assert!(!may_retry(true, Code::PermissionDenied) && !may_retry(true, Code::Unimplemented));
    }

    #[test]
    fn pauses_are_any_up_to_one_that_doubles_and_end_after_five_attempts() {
        let cause = Cause::Grpc(Fact::Answered, Status::unavailable(""));
        let randoms = || (0..2000_u64).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let longest =
            |made| Some(randoms().filter_map(|it| LISTED.pause(&cause, made, it)).max()?.as_millis().div_ceil(1000));
        assert_eq!([1, 2, 3, 4, 5].map(longest), [Some(1), Some(2), Some(4), Some(5), None]);
    }

    #[test]
    fn a_server_says_when_to_come_again_or_not_to() {
        let said = |text: &'static str| {
            let mut status = Status::resource_exhausted("");
            status.metadata_mut().insert("grpc-retry-pushback-ms", text.parse().unwrap());
            LISTED.pause(&Cause::Grpc(Fact::Answered, status), 1, 7)
        };
        assert_eq!(["250", "-1", "soon"].map(said), [Some(Duration::from_millis(250)), None, None]);
    }
}
