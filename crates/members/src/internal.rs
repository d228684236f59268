//! Items that only the other crates of this workspace use. They may change in any release.
pub use crate::{
    coordinate::{CoordinateMath, DIMENSIONS, ERROR_MAX, ZERO},
    member::VersionBytes,
};
