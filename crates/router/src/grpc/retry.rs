//! The service config of Consul's agents as a policy of the engine, for [`GrpcOptions::retries`]. Pure.
use std::time::Duration;

use http::HeaderMap;
use proconsul_types::Advice;
use tonic::{Code, Status};

use super::{GrpcOptions, answer};
use crate::{
    Backoff, CALL_BACKOFF, HOLD,
    engine::{Fact, Rules, Verdict},
};

/// Number of attempts of a call, the first one included; as in Consul's agents.
pub const ATTEMPTS_MAX: u32 = 5;

/// Longest pauses between attempts: one second, then two, and so on to five; each pause is random up to that. As in Consul's agents.
pub const ATTEMPT_PAUSES: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(5) };

/// Header in which a server sets the pause before the next attempt, in milliseconds. Any other value forbids the attempt.
const PUSHBACK_KEY: &str = "grpc-retry-pushback-ms";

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

/// Returns true for those of Consul's methods that change nothing.
pub(super) fn only_reads(path: &str) -> bool {
    let resource_method = path.strip_prefix("/hashicorp.consul.resource.ResourceService/");
    REPEATABLE.contains(&path) || matches!(resource_method, Some("Read" | "List" | "ListByOwner" | "WatchList"))
}

/// The policy of one call.
pub(super) struct ServiceConfig<'a> {
    pub(super) options: &'a GrpcOptions,
    pub(super) path: &'a str,
    pub(super) is_declared_repeatable: bool,
    /// Attempts that were judged.
    pub(super) made: u32,
}

impl ServiceConfig<'_> {
    pub(super) fn rules(&self) -> Rules {
        Rules::holding(self.is_declared_repeatable || REPEATABLE.contains(&self.path), HOLD, CALL_BACKOFF)
    }

    pub(super) fn judge(&mut self, status: &Status) -> Verdict {
        self.made += 1;
        let fact = match answer::may_have_run(status) {
            Some(true) => Fact::Lost,
            Some(false) => Fact::Unsent,
            None if status.code() == Code::ResourceExhausted => Fact::Refused,
            None => Fact::Answered,
        };
        let pause = if fact == Fact::Lost && self.is_declared_repeatable && self.made < ATTEMPTS_MAX {
            Some(Duration::ZERO)
        } else {
            let pushback = Pushback::of(status.metadata().as_ref());
            next(self.path, status.code(), self.made, pushback, (self.options.random)())
                .filter(|_| self.options.retries)
        };
        Verdict { fact, advice: pause.map_or(Advice::Report, |_| Advice::TryLater), pause, ..Verdict::UNSENT }
    }
}

/// Returns whether a method that ended with `code` may be attempted again. A server sends `RESOURCE_EXHAUSTED` before it does anything,
/// so that a retry is right for every method.
fn may_retry(path: &str, code: Code) -> bool {
    match code {
        Code::ResourceExhausted => true,
        Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Internal
        | Code::Unavailable => REPEATABLE.contains(&path),
        _ => false,
    }
}

/// A server's instruction on retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pushback {
    /// None.
    Silent,
    /// Retry after this time.
    After(Duration),
    /// Do not retry.
    Never,
}

impl Pushback {
    fn of(headers: &HeaderMap) -> Self {
        let Some(value) = headers.get(PUSHBACK_KEY) else { return Self::Silent };
        let pause = value.to_str().ok().and_then(|text| text.parse::<u32>().ok());
        pause.map_or(Self::Never, |millis| Self::After(Duration::from_millis(millis.into())))
    }
}

/// Returns the pause before the next attempt after `made` ones; `None`: there is none. `random` is any number.
fn next(path: &str, code: Code, made: u32, pushback: Pushback, random: u64) -> Option<Duration> {
    if made >= ATTEMPTS_MAX || !may_retry(path, code) {
        return None;
    }
    match pushback {
        Pushback::Never => None,
        Pushback::After(pause) => Some(pause),
        Pushback::Silent => {
            let whole = ATTEMPT_PAUSES.pause(made, 0);
            let nanos = u64::try_from(whole.as_nanos()).unwrap_or(u64::MAX);
            Some(Duration::from_nanos(random % nanos.max(1)))
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_proto::methods;

    use super::*;

    const WATCH: &str = "/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers";
    const LOGIN: &str = "/hashicorp.consul.acl.ACLService/Login";

    #[test]
    fn repeatable_methods_exist_here_or_in_consul_enterprise() {
        for path in REPEATABLE {
            assert!(path.starts_with("/partition.") || methods::find(path).is_some(), "{path}");
        }
    }

    #[test]
    fn only_resource_exhausted_is_repeated_for_every_method() {
        for code in 0..=16 {
            let code = Code::from_i32(code);
            assert_eq!(may_retry(LOGIN, code), code == Code::ResourceExhausted, "{code:?}");
        }
        assert!(may_retry(WATCH, Code::Unavailable) && may_retry(WATCH, Code::Unknown));
        assert!(!may_retry(WATCH, Code::PermissionDenied) && !may_retry(WATCH, Code::Unimplemented));
    }

    #[test]
    fn pauses_are_any_up_to_one_that_doubles_and_end_after_five_attempts() {
        let longest: Vec<u64> = (1..5)
            .map(|made| {
                let pauses = (0..2000_u64).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                let pauses = pauses.filter_map(|random| next(WATCH, Code::Unavailable, made, Pushback::Silent, random));
                pauses.max().expect("a pause").as_millis().div_ceil(1000) as u64
            })
            .collect();
        assert_eq!(longest, [1, 2, 4, 5]);
        assert_eq!(next(WATCH, Code::Unavailable, ATTEMPTS_MAX, Pushback::Silent, 0), None);
    }

    #[test]
    fn a_server_says_when_to_come_again_or_not_to() {
        let said = |text: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(PUSHBACK_KEY, http::HeaderValue::from_static(text));
            next(LOGIN, Code::ResourceExhausted, 1, Pushback::of(&headers), 7)
        };
        assert_eq!(said("250"), Some(Duration::from_millis(250)));
        assert_eq!(said("-1"), None);
        assert_eq!(said("soon"), None);
        assert_eq!(Pushback::of(&HeaderMap::new()), Pushback::Silent);
    }
}
