//! Decides how each gRPC method is retried, depending on the kind of client: a client of a user's service, a caller of Consul's servers, or
//! a channel to one server.
//!
//! This includes the gRPC service config of Consul's agents, which [`GrpcOptions::retries`](crate::grpc::GrpcOptions::retries) turns on.
//! This module does no I/O.
use std::time::Duration;

use proconsul_types::WireText;
use tonic::Code;

use super::{CallerKind, Policy, Remedy};
use crate::{
    Backoff, NoRoute,
    cause::{Cause, Fact, Pushback, texts::is_transient},
};

/// Number of attempts of a call, the first one included; as in Consul's agents.
pub const ATTEMPTS_MAX: u32 = 5;

/// Upper bounds of the backoff between attempts, as in Consul's agents: 1 s, doubling up to 5 s. Each actual backoff is a random time below
/// its bound.
pub(crate) const ATTEMPT_PAUSES: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(5) };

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
fn is_subscription(path: &str) -> bool {
    only_reads(path) && (path.contains("/Watch") || path.ends_with("/Subscribe"))
}

/// The retry rules of the gRPC service config of Consul's agents, as they apply to one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServiceConfig {
    retries: bool,
    /// The method is in [`REPEATABLE`], the list of Consul's idempotent gRPC methods.
    is_listed: bool,
    /// The caller has declared that the request may run twice.
    is_declared: bool,
    /// Only [transient](is_transient) errors are retried, even if the status code of another error is retryable.
    skips_lasting_errors: bool,
}

/// How a particular client retries and routes its calls of one gRPC method.
#[derive(Clone, Copy)]
pub(crate) struct GrpcMethod {
    pub(crate) policy: Policy,
    pub(crate) is_repeatable: bool,
    /// The response is a long-lived stream of changes, so the call is sticky: it prefers the same server each time.
    pub(crate) is_subscription: bool,
    /// If the call has no deadline, it may be a blocking query, whose duration is no measure of the server's latency.
    pub(crate) may_block: bool,
    /// The channel can choose among several servers. Only such a channel applies a user's retry policy.
    pub(crate) has_choice: bool,
    /// The response stream fails when its server loses contact with the Raft leader, so that the reader can restart it on another server.
    pub(crate) follows_leader: bool,
}

impl Policy {
    /// Returns the rules for the method with this path. `is_declared`: the caller has declared that the request may run twice.
    pub(crate) fn grpc_method(self, path: &str, is_declared: bool) -> GrpcMethod {
        let is_consuls = self.caller.is_consuls();
        let (caller, is_repeatable) = match self.caller {
            CallerKind::Channel(config) => {
                let is_listed = REPEATABLE.contains(&path);
                (CallerKind::Channel(ServiceConfig { is_listed, is_declared, ..config }), is_declared || is_listed)
            }
            caller => (caller, is_declared || is_consuls && only_reads(path)),
        };
        GrpcMethod {
            policy: Self { caller, ..self },
            is_repeatable,
            is_subscription: is_consuls && is_subscription(path),
            may_block: is_consuls,
            has_choice: !caller.is_channel(),
            follows_leader: is_consuls && is_repeatable,
        }
    }

    /// Returns true if this caller may forward gRPC calls for other clients. The trace headers of such a call are replaced with this hop's
    /// headers.
    pub(crate) fn forwards_grpc_calls(self) -> bool {
        self.caller != CallerKind::Service
    }

    /// Returns the timeout for connecting ahead of any call, as `GrpcChannel::connect` does. It is `usual`, except that a channel to a
    /// single server needs none: it makes one dial, and the dial has a timeout.
    pub(crate) fn connect_timeout(self, usual: Option<Duration>) -> Option<Duration> {
        usual.filter(|_| !self.caller.is_channel())
    }

    /// Returns the error text that Consul uses when a gRPC call finds no server. Returns `None` for a client of a user's service and for a
    /// channel to one server, which do not use Consul's texts.
    pub(crate) fn text_without_server(self, reason: NoRoute) -> Option<WireText> {
        self.caller
            .is_consuls()
            .then(|| if self.caller == CallerKind::Agent { WireText::NO_SERVERS } else { reason.text() })
    }
}

impl ServiceConfig {
    /// Returns the router `Policy` for a gRPC channel to a single server. `retries` turns on the retries of Consul's gRPC service config.
    pub(crate) fn of_channel(retries: bool) -> Policy {
        let config = Self { retries, is_listed: false, is_declared: false, skips_lasting_errors: false };
        Policy::of(CallerKind::Channel(config))
    }

    /// Returns the rules for a call of an agent's own HTTP API.
    pub(crate) fn method_of_agent(path: &str) -> GrpcMethod {
        let config = Self { retries: true, is_listed: false, is_declared: false, skips_lasting_errors: true };
        Policy::of(CallerKind::Channel(config)).grpc_method(path, false)
    }

    pub(super) fn remedy(self, cause: &Cause) -> Remedy {
        let code = match cause {
            Cause::NoRoute(_) | Cause::TimedOut(_) => return Remedy::Report,
            _ if cause.fact() == Fact::Lost && self.is_declared => return Remedy::ServiceConfig(Some(Duration::ZERO)),
            Cause::Grpc(_, status) if self.skips_lasting_errors && !is_transient(status) => return Remedy::Report,
            Cause::Grpc(_, status) => status.code(),
            _ => Code::Unavailable,
        };
        match Pushback::of(cause) {
            _ if !self.retries || !may_retry(self.is_listed, code) => Remedy::Report,
            Some(Pushback::RetryAfter(pause)) => Remedy::ServiceConfig(Some(pause)),
            Some(Pushback::DoNotRetry) => Remedy::Report,
            None => Remedy::ServiceConfig(None),
        }
    }
}

/// Returns how long to wait before retrying a call under Consul's gRPC service config, after `made` attempts. Returns `None` if the call
/// has used all its attempts.
///
/// The delay is `fixed` if that is given. Otherwise `random` chooses a time below the bound from [`ATTEMPT_PAUSES`].
pub(crate) fn pause_after_attempts(fixed: Option<Duration>, made: u32, random: u64) -> Option<Duration> {
    let nanos = u64::try_from(ATTEMPT_PAUSES.pause(made, 0).as_nanos()).unwrap_or(u64::MAX);
    (made < ATTEMPTS_MAX).then(|| fixed.unwrap_or(Duration::from_nanos(random % nanos.max(1))))
}

/// Returns whether a call that ended with `code` may be retried.
///
/// `is_listed` says that the method is idempotent. A server returns `RESOURCE_EXHAUSTED` before it runs the call, so that code is retryable
/// for every method.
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
    use tonic::Status;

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
        assert_eq!(LISTED.remedy(&Cause::Grpc(Fact::Answered, Status::unavailable(""))), Remedy::ServiceConfig(None));
        let randoms = || (0..2000_u64).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let longest = |made| {
            Some(randoms().filter_map(|it| pause_after_attempts(None, made, it)).max()?.as_millis().div_ceil(1000))
        };
        assert_eq!([1, 2, 3, 4, 5].map(longest), [Some(1), Some(2), Some(4), Some(5), None]);
    }

    #[test]
    fn a_server_says_when_to_come_again_or_not_to() {
        let said = |text: &'static str| {
            let mut status = Status::resource_exhausted("");
            status.metadata_mut().insert("grpc-retry-pushback-ms", text.parse().unwrap());
            LISTED.remedy(&Cause::Grpc(Fact::Answered, status))
        };
        assert_eq!(
            ["250", "-1", "soon"].map(said),
            [Remedy::ServiceConfig(Some(Duration::from_millis(250))), Remedy::Report, Remedy::Report]
        );
    }
}
