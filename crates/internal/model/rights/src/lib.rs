#![doc = include_str!("../README.md")]
#[doc(hidden)]
pub mod proxy_code; // settings that make a proxy run the caller's code
#[doc(hidden)]
pub mod registration; // permissions for a service instance
mod rights; // access checks
#[doc(hidden)]
pub mod spellings; // service names that differ only in letter case
mod synthetic; // policies that stand for identities and templated policies

#[doc(hidden)]
pub use rights::denied;
pub use rights::{Access, Authorizer, Rights};
pub use synthetic::synthetic_policy;
