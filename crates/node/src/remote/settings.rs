//! Settings of a client agent's calls.
use proconsul_msgpack::GoStr;
use proconsul_router::internal::TimeLimits;
use proconsul_services::acl::AclSettings;

/// Settings of a [`Remote`](crate::remote::Remote).
#[derive(Clone, Debug)]
pub(crate) struct RemoteSettings {
    /// The agent's datacenter. Every call goes to one of its servers, which forwards calls for other datacenters.
    pub datacenter: GoStr,
    /// The agent's node name, to which the recovery token applies.
    pub node: GoStr,
    /// The `acl` block.
    pub acl: AclSettings,
    /// `limits.rpc_client_timeout`, `performance.rpc_hold_timeout`, `default_query_time` and `max_query_time`.
    pub time_limits: TimeLimits,
    /// `limits.rpc_rate` and `limits.rpc_max_burst`: calls above the limit fail.
    pub rpc_rate: RateLimit,
    /// `cache.entry_fetch_rate` and `cache.entry_fetch_max_burst`: refreshes of one cache entry above the limit wait.
    pub entry_fetch_rate: RateLimit,
    /// `use_streaming_backend`: the health of services is followed by subscriptions.
    pub use_streaming_backend: bool,
    /// Seed of the choice of servers and of the jitter of pauses.
    pub seed: u64,
}

impl RemoteSettings {
    /// Returns Consul's defaults for a node.
    pub(crate) fn new(datacenter: impl Into<GoStr>, node: impl Into<GoStr>) -> Self {
        Self {
            datacenter: datacenter.into(),
            node: node.into(),
            acl: AclSettings::default(),
            time_limits: TimeLimits::default(),
            rpc_rate: RateLimit::NONE,
            entry_fetch_rate: RateLimit::NONE,
            use_streaming_backend: true,
            seed: fastrand::u64(..),
        }
    }
}

/// A token bucket's size and rate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct RateLimit {
    /// Tokens a second. A negative or infinite rate is no limit.
    pub rate: f64,
    /// Tokens that can be saved up.
    pub burst: u32,
}

impl RateLimit {
    /// No limit.
    pub(crate) const NONE: Self = Self::new(-1.0, 0);

    /// Creates a limit.
    pub(crate) const fn new(rate: f64, burst: u32) -> Self {
        Self { rate, burst }
    }

    /// Returns a full bucket; `None`: there is no limit.
    pub(crate) fn bucket(self) -> Option<proconsul_types::internal::TokenBucket> {
        let now = tokio::time::Instant::now().into_std();
        (self.rate >= 0.0 && self.rate.is_finite())
            .then(|| proconsul_types::internal::TokenBucket::full(self.rate, self.burst, now))
    }
}
