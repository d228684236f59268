//! The status of an API gateway or a route, as a list of conditions. The servers write it, and operators read it.

use proconsul_msgpack::{GoStr, Rest, Time, Wire};

use super::ConfigEntryKind;
use crate::{List, text_set::text_set};

/// Status of a gateway or route. Servers write it; what a client puts there does not count.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// Conditions that hold, and conditions that do not.
    pub conditions: List<Condition>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

text_set! {
    /// Truth of a condition.
    pub enum ConditionStatus {
        /// The condition holds.
        True = "True",
        /// The condition does not hold.
        False = "False",
        /// Nobody knows yet.
        Undetermined = "Unknown",
    }
}

/// A condition of a gateway or route, or of one thing it refers to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Condition {
    /// Name of the condition: `Accepted`, `Conflicted`, `ResolvedRefs` of a gateway; `Accepted`, `Bound` of a route.
    #[wire("Type")]
    pub condition: GoStr,
    /// Truth of the condition.
    pub status: ConditionStatus,
    /// Reason as a word for programs: `InvalidCertificates`.
    pub reason: GoStr,
    /// Reason for people.
    pub message: GoStr,
    /// Entry that it is about. Nil: the entry itself.
    pub resource: Option<ResourceReference>,
    /// Time since which it has been so.
    pub last_transition_time: Option<Time>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Another entry, or a part of one.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceReference {
    /// Kind of the entry.
    pub kind: ConfigEntryKind,
    /// Its name.
    pub name: GoStr,
    /// Part of the resource: for a gateway, a listener. Empty: the whole resource.
    pub section_name: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
