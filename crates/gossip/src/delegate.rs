//! Defines the hooks through which memberlist calls the layer above it, such as Serf, for metadata, custom messages and membership
//! changes.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;

use crate::{
    node::{Node, State},
    shared_node::SharedNode,
};

/// Change of a member's state, as a [`Delegate`] learns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The member is new, or has returned after it had failed or left.
    Joined,
    /// The member's metadata has changed.
    Updated,
    /// The member has failed.
    Failed,
    /// The member has announced that it is leaving.
    Left,
}

/// The layer above a [`Memberlist`](crate::Memberlist), like memberlist's delegates in Go. It supplies this member's
/// metadata, exchanges its own messages and state, and is notified of changes. [`Serf`](crate::Serf) is built on one.
/// Every method has a default that does nothing.
pub trait Delegate {
    /// Metadata of this member, at most [`META_BYTES_MAX`](crate::META_BYTES_MAX) bytes.
    fn meta(&self) -> Bytes {
        Bytes::new()
    }

    /// Handles an application-level message from another gossip member, such as a Serf event or query.
    fn message(&mut self, message: &[u8], now: Instant) {
        let _ = (message, now);
    }

    /// Appends messages to gossip to `out`. Together they may take `bytes_max` bytes, where each counts as its length
    /// plus `overhead`.
    fn broadcasts(&mut self, overhead: usize, bytes_max: usize, out: &mut Vec<Bytes>) {
        let _ = (overhead, bytes_max, out);
    }

    /// False if [`broadcasts`](Self::broadcasts) would append nothing. A member without gossip then does not wake for rounds of gossip.
    fn may_have_broadcasts(&self) -> bool {
        true
    }

    /// Returns the delegate's state for a push/pull exchange. `join` is true if the exchange is part of a join.
    fn local_state(&mut self, join: bool) -> Vec<u8> {
        let _ = join;
        Vec::new()
    }

    /// Merges the state of another member.
    fn merge_state(&mut self, state: &[u8], join: bool, now: Instant) {
        let _ = (state, join, now);
    }

    /// Returns the payload for an ack.
    fn ack_payload(&mut self) -> Vec<u8> {
        Vec::new()
    }

    /// Called after a successful direct probe, with its round-trip time and the payload of the ack.
    fn probed(&mut self, node: &Node, round_trip: Duration, payload: &[u8]) {
        let _ = (node, round_trip, payload);
    }

    /// Decides whether these members may be in the pool. It is called with all members of the other pool during a join,
    /// and with a single member for an alive message.
    ///
    /// # Errors
    /// The reason why they may not.
    fn admit(&self, nodes: &[(Node, State)], now: Instant) -> Result<(), String> {
        let _ = (nodes, now);
        Ok(())
    }

    /// Called when a member has joined, changed, failed or left.
    fn changed(&mut self, change: Change, node: &Arc<Node>, now: Instant) {
        let _ = (change, node, now);
    }

    /// Like [`changed`](Self::changed), but with memberlist's own compact record, so that a delegate that stores
    /// members can share its allocation. By default it calls [`changed`](Self::changed).
    fn changed_shared(&mut self, change: Change, node: &SharedNode, now: Instant) {
        self.changed(change, &Arc::new(node.into()), now);
    }

    /// Called when another member claims the name of `known`.
    fn conflict(&mut self, known: &Node, other: &Node, now: Instant) {
        let _ = (known, other, now);
    }
}

/// The delegate that does nothing, for using memberlist's failure detection without Serf or any other layer on top.
impl Delegate for () {}
