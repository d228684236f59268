//! Keeps writes in order across an election: a write that was abandoned on its way to the old leader must not arrive after later writes
//! to the new leader.
use std::{future::pending, net::SocketAddr};

use super::Forwarder;

/// A write on its way to a leader. It counts as given up unless it [has succeeded](Self::succeeded).
pub(super) struct WriteInTransit<'f> {
    forwarder: &'f Forwarder,
    leader: Option<SocketAddr>,
}

impl<'f> WriteInTransit<'f> {
    pub(super) fn new(forwarder: &'f Forwarder, leader: SocketAddr) -> Self {
        Self { forwarder, leader: Some(leader) }
    }

    pub(super) fn succeeded(mut self) {
        self.leader = None;
    }
}

impl Drop for WriteInTransit<'_> {
    fn drop(&mut self) {
        let Some(leader) = self.leader else { return };
        for retransmissions in self.forwarder.servers.retransmissions() {
            retransmissions.write_given_up(&self.forwarder.datacenter.to_str_lossy(), leader);
        }
    }
}

impl Forwarder {
    /// Tells the connections of each new leader until dropped. That may be this server, whose writes are not forwarded.
    pub(crate) async fn follow_leaders(&self) {
        let Some(raft) = &self.raft else { return pending().await };
        let mut changes = raft.leader_changes();
        while changes.changed().await.is_ok() {
            let Some(leader) = raft.view().leader.and_then(|leader| leader.address.parse().ok()) else { continue };
            for retransmissions in self.servers.retransmissions() {
                retransmissions.writes_go_to(&self.datacenter.to_str_lossy(), leader);
            }
        }
        pending().await
    }
}
