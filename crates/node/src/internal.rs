//! Items that only the other crates of this workspace use. They may change in any release.
pub use crate::node_id::settle_node_id;
