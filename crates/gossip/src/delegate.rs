//! Interface between memberlist and the layer above it.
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
    /// A new member, or one that had failed or left.
    Joined,
    /// Its metadata changed.
    Updated,
    /// It failed.
    Failed,
    /// It said that it leaves.
    Left,
}

/// User of a [`Memberlist`](crate::Memberlist): gives each member metadata and a state, and sends messages. [`Serf`](crate::Serf)
/// has one. Every method has a default that does nothing.
pub trait Delegate {
    /// Metadata of this member, at most [`META_BYTES_MAX`](crate::META_BYTES_MAX) bytes.
    fn meta(&self) -> Bytes {
        Bytes::new()
    }

    /// Takes a message of another member.
    fn message(&mut self, message: &[u8], now: Instant) {
        let _ = (message, now);
    }

    /// Appends messages to gossip, of at most `bytes_max` bytes in all, each counted with `overhead`.
    fn broadcasts(&mut self, overhead: usize, bytes_max: usize, out: &mut Vec<Bytes>) {
        let _ = (overhead, bytes_max, out);
    }

    /// False if [`broadcasts`](Self::broadcasts) would append nothing. A member without gossip then does not wake for rounds of gossip.
    fn may_have_broadcasts(&self) -> bool {
        true
    }

    /// State for an exchange with another member. `join`: one member joins the other's pool.
    fn local_state(&mut self, join: bool) -> Vec<u8> {
        let _ = join;
        Vec::new()
    }

    /// Merges the state of another member.
    fn merge_state(&mut self, state: &[u8], join: bool, now: Instant) {
        let _ = (state, join, now);
    }

    /// Payload of the answer to a probe.
    fn ack_payload(&mut self) -> Vec<u8> {
        Vec::new()
    }

    /// Takes the round-trip time of a direct probe, and the payload of its answer.
    fn probed(&mut self, node: &Node, round_trip: Duration, payload: &[u8]) {
        let _ = (node, round_trip, payload);
    }

    /// Decides whether these members may be in the pool: all members of another one before a join, or one that announces itself.
    ///
    /// # Errors
    /// The reason why they may not.
    fn admit(&self, nodes: &[(Node, State)], now: Instant) -> Result<(), String> {
        let _ = (nodes, now);
        Ok(())
    }

    /// Learns a change of a member.
    fn changed(&mut self, change: Change, node: &Arc<Node>, now: Instant) {
        let _ = (change, node, now);
    }

    /// Learns a change of a member, as memberlist keeps it: a delegate that keeps members, too, can share them. It calls
    /// [`changed`](Self::changed) unless it is overridden.
    fn changed_shared(&mut self, change: Change, node: &SharedNode, now: Instant) {
        self.changed(change, &Arc::new(node.into()), now);
    }

    /// Learns that another member claims the name of `known`.
    fn conflict(&mut self, known: &Node, other: &Node, now: Instant) {
        let _ = (known, other, now);
    }
}

/// For a memberlist without a layer above it.
impl Delegate for () {}
