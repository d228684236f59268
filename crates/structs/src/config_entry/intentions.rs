//! The `service-intentions` config entry, which defines which source services are allowed or denied access to a destination service.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::ConfigEntryKind;
use crate::{
    List, Map,
    intention::{IntentionJwtRequirement, SourceIntention},
    raft::RaftIndex,
};

/// The `service-intentions` config entry, which defines which source services are allowed or denied access to a destination service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceIntentions {
    /// The kind of the config entry, which is `service-intentions`.
    pub kind: ConfigEntryKind,
    /// The name of the destination service, or `*` for all services.
    #[wire(carrier)]
    pub name: GoStr,
    /// The source services with their access rules, in order of precedence.
    pub sources: List<SourceIntention>,
    /// The JWT that requests to the destination service must carry, whichever source they come from.
    #[wire("JWT")]
    pub jwt: Option<IntentionJwtRequirement>,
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
