//! Items that only the other crates of this workspace use. They may change in any release.
pub use crate::{
    client::defaults::{follows_acl_default, follows_intention_default},
    node_id::settle_node_id,
};
