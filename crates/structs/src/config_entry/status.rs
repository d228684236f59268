//! The status of an API gateway or a route, as a list of conditions. The servers write it, and operators read it.

use proconsul_msgpack::{GoStr, Rest, Time, Wire};

use super::ConfigEntryKind;
use crate::{List, text_set::text_set};

/// The status of an API gateway or route. The servers write it, and ignore a status that a client supplies.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// The status conditions, such as `Accepted`. Each reports whether it is true, false or unknown.
    pub conditions: List<Condition>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Whether a status condition of an API gateway or route holds.
    pub enum ConditionStatus {
        /// The condition holds.
        True = "True",
        /// The condition does not hold.
        False = "False",
        /// It is not yet known whether the condition holds.
        Undetermined = "Unknown",
    }
}

/// One status condition, such as `Accepted`, of an API gateway or route, or of a resource that the gateway or route refers to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Condition {
    /// The type of the condition: `Accepted`, `Conflicted` or `ResolvedRefs` for a gateway, and `Accepted` or `Bound` for a route.
    #[wire("Type")]
    pub condition: GoStr,
    /// Whether the condition holds.
    pub status: ConditionStatus,
    /// A machine-readable reason for the condition's status, such as `InvalidCertificates`.
    pub reason: GoStr,
    /// A human-readable explanation of the condition's status.
    pub message: GoStr,
    /// The config entry or listener that the condition is about. If unset, the condition is about the entry that contains it.
    pub resource: Option<ResourceReference>,
    /// The time at which the condition last changed.
    pub last_transition_time: Option<Time>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A reference to a config entry, or to a section of an entry, such as one listener of an API gateway.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceReference {
    /// The kind of the referenced config entry.
    pub kind: ConfigEntryKind,
    /// The name of the referenced config entry.
    pub name: GoStr,
    /// The section of the referenced entry, which for an API gateway is a listener's name. If empty, the whole entry is referenced.
    pub section_name: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
