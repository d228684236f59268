//! Items that only the other crates of this workspace use. They may change in any release.
pub use crate::sorted::{DEPTH_MAX, sorted};
