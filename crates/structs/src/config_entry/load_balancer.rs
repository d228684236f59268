//! The load balancing settings of a `service-resolver` config entry, which determine how a proxy picks an instance of an upstream
//! service.

use proconsul_msgpack::{GoStr, Rest, Wire};

use crate::{GoDuration, List, text_set::text_set};

text_set! {
    /// The load balancing algorithm with which a proxy picks an instance of an upstream service.
    pub enum LoadBalancerPolicy {
        /// No policy is set, so the proxy's default applies.
        Unset = "",
        /// Picks an instance at random.
        Random = "random",
        /// Picks each instance in turn.
        RoundRobin = "round_robin",
        /// Samples a few instances at random, and picks the instance with the fewest requests in flight.
        LeastRequest = "least_request",
        /// Picks an instance by consistent hashing of the request, using a Maglev lookup table of fixed size.
        Maglev = "maglev",
        /// Picks an instance by consistent hashing of the request, using a hash ring.
        RingHash = "ring_hash",
    }
}

/// Configures how proxies balance load among a service's instances.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct LoadBalancer {
    /// The load balancing algorithm.
    pub policy: LoadBalancerPolicy,
    /// The size limits of the hash ring. Only valid with [`LoadBalancerPolicy::RingHash`].
    pub ring_hash_config: Option<RingHashConfig>,
    /// How many instances are sampled for each pick. Only valid with [`LoadBalancerPolicy::LeastRequest`].
    pub least_request_config: Option<LeastRequestConfig>,
    /// The attributes of a request to hash, in order. Only valid with a hash-based policy, which picks an instance at random if this is
    /// empty.
    pub hash_policies: List<HashPolicy>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The size limits of the hash ring that [`LoadBalancerPolicy::RingHash`] uses.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RingHashConfig {
    /// The minimum number of entries in the hash ring. Zero means the default of 1024.
    pub minimum_ring_size: u64,
    /// The maximum number of entries in the hash ring. Zero means the default of about 8 million.
    pub maximum_ring_size: u64,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Settings of the [`LoadBalancerPolicy::LeastRequest`] load balancing policy.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct LeastRequestConfig {
    /// The number of instances to sample at random before picking the least loaded of them. Zero means the default of 2.
    pub choice_count: u32,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// The attribute of an HTTP request whose value is hashed for hash-based load balancing.
    pub enum HashField {
        /// No attribute is selected, as in a hash policy that hashes the source IP address instead.
        Unset = "",
        /// Hashes the value of a header.
        Header = "header",
        /// Hashes the value of a cookie.
        Cookie = "cookie",
        /// Hashes the value of a URL query parameter.
        QueryParameter = "query_parameter",
    }
}

/// One input to the hash in hash-based load balancing: a header, a cookie, a query parameter, or the request's source IP address.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HashPolicy {
    /// The type of request attribute to hash. Cannot be combined with `source_ip`.
    pub field: HashField,
    /// The name of the header, cookie or query parameter to hash.
    pub field_value: GoStr,
    /// Configures the cookie that the proxy generates when a request lacks the cookie to hash.
    pub cookie_config: Option<CookieConfig>,
    /// If true, the request's source IP address is hashed. Cannot be combined with `field`.
    #[wire("SourceIP")]
    pub source_ip: bool,
    /// If true and this policy yields a hash, the remaining hash policies in the list are skipped.
    pub terminal: bool,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Configures the cookie that a proxy generates for cookie-based load balancing when a request does not have that cookie.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct CookieConfig {
    /// If true, the proxy generates a session cookie, which has no expiry time. Cannot be combined with `ttl`.
    pub session: bool,
    /// The lifetime of the generated cookie. If this is zero and `session` is false, the proxy generates no cookie.
    #[wire("TTL")]
    pub ttl: GoDuration,
    /// The `Path` attribute of the generated cookie.
    pub path: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
