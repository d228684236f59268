//! The `service-splitter` config entry, which divides the requests to a service among other services or subsets by weight.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::ConfigEntryKind;
use crate::{List, Map, raft::RaftIndex};

/// The `service-splitter` config entry, which divides the HTTP requests to a service among several destinations by weight.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceSplitter {
    /// The kind of the config entry, which is `service-splitter`.
    pub kind: ConfigEntryKind,
    /// The name of the service whose traffic is split.
    pub name: GoStr,
    /// The destinations, each with its percentage of the traffic. The weights must add up to 100.
    pub splits: List<ServiceSplit>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// One destination of a `service-splitter`, with the percentage of requests that it receives.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceSplit {
    /// The percentage of requests that this destination receives, rounded to steps of 0.01.
    pub weight: f32,
    /// The destination service. If empty, the service that the splitter is named after is used.
    pub service: GoStr,
    /// A subset of the target service, as defined in its `service-resolver`. If empty, the service's default subset is used.
    pub service_subset: GoStr,
    /// The namespace of the destination service. Namespaces are a Consul Enterprise feature, but proconsul stores a value given here.
    pub namespace: GoStr,
    /// The admin partition of the destination service. Partitions are a Consul Enterprise feature, but proconsul stores a value given
    /// here.
    pub partition: GoStr,
    /// Headers to add, set or remove on the HTTP request before it is forwarded to the service.
    pub request_headers: Option<HttpHeaderModifiers>,
    /// Headers to add, set or remove on the service's HTTP response before it is returned to the client.
    pub response_headers: Option<HttpHeaderModifiers>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Modifications to the headers of an HTTP request or response.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpHeaderModifiers {
    /// Headers to append, by name. Existing headers of the same name are kept.
    pub add: Map<GoStr>,
    /// Headers to set, by name. They replace existing headers of the same name.
    pub set: Map<GoStr>,
    /// Names of the headers to remove.
    pub remove: List<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
