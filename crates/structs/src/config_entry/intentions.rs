//! `service-intentions`: allowed and denied callers of a service.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::ConfigEntryKind;
use crate::{
    List, Map,
    intention::{IntentionJwtRequirement, SourceIntention},
    raft::RaftIndex,
};

/// `service-intentions`: allowed and denied callers of a service, under the service's name, or `*` for all.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceIntentions {
    /// `service-intentions`.
    pub kind: ConfigEntryKind,
    /// The service that is called.
    #[wire(carrier)]
    pub name: GoStr,
    /// Callers, in order of precedence.
    pub sources: List<SourceIntention>,
    /// Demands on every caller's web token.
    #[wire("JWT")]
    pub jwt: Option<IntentionJwtRequirement>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
