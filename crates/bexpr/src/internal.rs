//! Items that only the macros of this crate use. They may change in any release.
pub use crate::value::kind_of;
