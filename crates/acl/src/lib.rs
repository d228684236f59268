//! Consul's ACL rule language, and the decisions that follow from it.
//!
//! The crate does no I/O. Compile rules with [`Policy::parse`], and get a [`Decision`] from [`PolicySet::decide`]. Tokens, roles and
//! their storage belong to other crates.
#![doc = include_str!("../README.md")]

mod ignored; // parts of a policy that would have no effect
mod index; // rules sorted for look-ups
mod language; // parses rules in HCL and JSON
mod policy; // one compiled policy
mod rule; // resources, levels and rules
mod set; // decides an access by several policies
mod template; // templated policies, and service and node identities

pub use language::RulesError;
pub use policy::{Policy, RULES_BYTES_MAX};
pub use rule::{Level, Resource, Rule};
pub use set::{Decision, PolicySet, Question, Scope};
pub use template::{TEMPLATES, Template};
