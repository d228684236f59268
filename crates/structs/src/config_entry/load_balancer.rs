//! Load balancing: a caller's choice among a service's instances.

use proconsul_msgpack::{GoStr, Rest, Wire};

use crate::{GoDuration, List, text_set::text_set};

text_set! {
    /// Policy by which a caller chooses an instance.
    pub enum LoadBalancerPolicy {
        /// Not said: the proxy's own default.
        Unset = "",
        /// Random choice.
        Random = "random",
        /// Each in turn.
        RoundRobin = "round_robin",
        /// The instance with the fewest requests under way, of some chosen by chance.
        LeastRequest = "least_request",
        /// Choice by a hash of the request, on a table of fixed size.
        Maglev = "maglev",
        /// Choice by a hash of the request, on a ring.
        RingHash = "ring_hash",
    }
}

/// Load balancing among a service's instances.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct LoadBalancer {
    /// Policy by which a caller chooses.
    pub policy: LoadBalancerPolicy,
    /// The ring, for [`LoadBalancerPolicy::RingHash`].
    pub ring_hash_config: Option<RingHashConfig>,
    /// Number of candidates, for [`LoadBalancerPolicy::LeastRequest`].
    pub least_request_config: Option<LeastRequestConfig>,
    /// Parts of a request to hash, in order, for the policies that hash. Empty: chance decides.
    pub hash_policies: List<HashPolicy>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// The ring of [`LoadBalancerPolicy::RingHash`].
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RingHashConfig {
    /// Minimum number of entries. Zero: 1024.
    pub minimum_ring_size: u64,
    /// Maximum number of entries. Zero: 8 million.
    pub maximum_ring_size: u64,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Number of candidates, for [`LoadBalancerPolicy::LeastRequest`].
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct LeastRequestConfig {
    /// Number of instances that chance picks. Zero: 2.
    pub choice_count: u32,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Place of the value to hash in a request.
    pub enum HashField {
        /// In none of these: its source is hashed.
        Unset = "",
        /// In a header field.
        Header = "header",
        /// In a cookie.
        Cookie = "cookie",
        /// In a parameter of the query.
        QueryParameter = "query_parameter",
    }
}

/// Part of a request to hash: a value in it, or its source.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HashPolicy {
    /// Place of the value. Excludes `source_ip`.
    pub field: HashField,
    /// Name of the header field, cookie or parameter.
    pub field_value: GoStr,
    /// The cookie to give to callers that have none.
    pub cookie_config: Option<CookieConfig>,
    /// Hashes the address that the request comes from. Excludes `field`.
    #[wire("SourceIP")]
    pub source_ip: bool,
    /// Ends the list if it gives a hash: what follows does not count.
    pub terminal: bool,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A cookie that the proxy gives out.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct CookieConfig {
    /// True if it lives as long as the browser. Excludes `ttl`.
    pub session: bool,
    /// Its lifetime. Zero: the proxy gives none out.
    #[wire("TTL")]
    pub ttl: GoDuration,
    /// Paths it is for.
    pub path: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
