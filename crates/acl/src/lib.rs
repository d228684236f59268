//! Consul's ACL rule language, and the decisions that follow from it.
//!
//! Pure: rules in, a [`Decision`] out. Start at [`Policy::parse`] and [`PolicySet::decide`]. Not here: tokens, roles and the store.
#![doc = include_str!("../README.md")]

mod ignored; // parts of a policy that would have no effect
mod index; // rules sorted for look-ups
mod language; // rules from HCL and JSON
mod policy; // one compiled policy
mod rule; // resources, levels and rules
mod set; // decisions of several policies
mod template; // templated policies, and service and node identities

pub use language::RulesError;
pub use policy::{Policy, RULES_BYTES_MAX};
pub use rule::{Level, Resource, Rule};
pub use set::{Decision, PolicySet, Question, Scope};
pub use template::{TEMPLATES, Template};
