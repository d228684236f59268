//! Outgoing packets. As in SWIM, gossip is piggybacked on probes and acks, and memberlist also sends it in rounds of
//! its own.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use bytes::Bytes;

use super::{Memberlist, Transmit};
use crate::{
    broadcasts::retransmit_limit,
    delegate::Delegate,
    message::Kind,
    node::{State, Versions},
    packet::{COMPOUND_ENTRY_BYTES, COMPOUND_HEADER_BYTES, COMPOUND_MESSAGES_MAX, compound, pack},
    shared_node::SharedNode,
};

/// The maximum number of packets and streams that wait to be sent. Further packets are dropped, as a network may drop them.
pub const TRANSMITS_MAX: usize = 4096;

/// Bytes that a message of the delegate takes in a packet besides its content: its length and its type byte.
const DELEGATE_ENTRY_BYTES: usize = COMPOUND_ENTRY_BYTES + 1;

impl<D: Delegate> Memberlist<D> {
    /// Sends queued messages to a few random members.
    pub(super) fn gossip(&mut self, now: Instant) {
        let (own, epoch) = (self.identity.name.as_bytes(), self.table.epoch);
        let nodes = self.table.pick(self.config.gossip_nodes, &mut self.random, |member| {
            let reached = match member.state {
                State::Alive | State::Suspect => true,
                State::Dead => epoch.since(member.since, now) <= self.config.gossip_to_the_dead,
                State::Left => false,
            };
            reached && member.node.name_bytes() != own
        });
        for node in nodes {
            let messages = self.take_broadcasts(self.packet_room());
            if messages.is_empty() {
                return;
            }
            for messages in messages.chunks(COMPOUND_MESSAGES_MAX) {
                let message = if let [message] = messages { message.to_vec() } else { compound(messages) };
                self.send_packet(&node, message);
            }
        }
    }

    /// Sends a message, with gossip in the rest of the packet.
    pub(super) fn send(&mut self, to: SocketAddr, name: Option<&str>, message: Vec<u8>) {
        if !self.can_send() {
            return; // checked first, because taking gossip from the queue counts as sending it
        }
        let mut messages = vec![Bytes::from(message)];
        if let Some(room) = self.packet_room().checked_sub(messages[0].len()) {
            messages.append(&mut self.take_broadcasts(room));
        }
        messages.truncate(COMPOUND_MESSAGES_MAX);
        let message = if let [message] = &messages[..] { message.to_vec() } else { compound(&messages) };
        self.send_as(to, name.map(Into::into), None, message);
    }

    /// Sends an application-level message, such as the response to a Serf query, in one packet without any piggybacked gossip.
    pub fn send_user(&mut self, to: SocketAddr, name: Option<Arc<str>>, message: &[u8]) {
        let mut framed = Vec::with_capacity(message.len() + 1);
        framed.push(Kind::User as u8);
        framed.extend_from_slice(message);
        self.send_as(to, name, None, framed);
    }

    pub(super) fn send_packet(&mut self, node: &SharedNode, message: Vec<u8>) {
        self.send_as(node.socket(), Some(node.name().into()), Some(node.versions()), message);
    }

    fn send_as(&mut self, to: SocketAddr, name: Option<Arc<str>>, versions: Option<Versions>, message: Vec<u8>) {
        if !self.can_send() {
            return;
        }
        // Only members that understand protocol version 5 accept a checksum.
        let checksum = versions.is_some_and(|versions| versions.max >= 5);
        let bytes = pack(message, checksum, self.sealing());
        self.transmits.extend(bytes.map(|bytes| Transmit::Packet { to, name, bytes }));
    }

    fn can_send(&self) -> bool {
        self.transmits.len() < TRANSMITS_MAX
    }

    /// Returns the number of bytes in a packet that are available for messages.
    fn packet_room(&self) -> usize {
        let sealing = if self.config.keyring.is_empty() { 0 } else { self.seal_version().overhead() };
        self.config.packet_bytes_max.saturating_sub(COMPOUND_HEADER_BYTES + sealing)
    }

    /// Returns the length of the longest message of the delegate that fits a gossip packet.
    pub(crate) fn delegate_broadcast_bytes_max(&self) -> usize {
        self.packet_room().saturating_sub(DELEGATE_ENTRY_BYTES)
    }

    /// Takes queued gossip messages of at most `room` bytes in total: first memberlist's alive, suspect and dead messages, then the
    /// messages of the layer above, such as Serf's events.
    fn take_broadcasts(&mut self, room: usize) -> Vec<Bytes> {
        let limit = retransmit_limit(self.config.retransmit_mult, self.table.len());
        let mut messages = Vec::new();
        let used = self.broadcasts.take(COMPOUND_ENTRY_BYTES, room, limit, &mut messages);
        if room.saturating_sub(used) > DELEGATE_ENTRY_BYTES {
            let own = messages.len();
            self.delegate.broadcasts(DELEGATE_ENTRY_BYTES, room - used, &mut messages);
            for message in &mut messages[own..] {
                *message = [&[Kind::User as u8], &message[..]].concat().into();
            }
        }
        messages
    }
}
