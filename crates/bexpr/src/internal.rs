//! Items that only the macros of this crate and the crates of this workspace use. They may change in any release.
pub use crate::{gotext::is_printable, value::kind_of};
