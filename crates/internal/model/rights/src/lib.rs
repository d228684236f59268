#![doc = include_str!("../README.md")]
pub mod proxy_code; // settings that make a proxy run the caller's code
pub mod registration; // permissions for a service instance
mod rights; // access checks
pub mod spellings; // service names that differ only in letter case
mod synthetic; // policies that stand for identities and templated policies

pub use rights::denied;
pub use rights::{Access, Authorizer, Rights};
pub use synthetic::synthetic_policy;
