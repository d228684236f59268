//! Members and user events of the gossip pools.
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;

/// One of the two gossip pools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GossipPool {
    /// The servers and clients of this datacenter.
    Lan,
    /// The servers of all datacenters.
    Wan,
}

/// State of a member. The numbers are Serf's, and the HTTP API shows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberStatus {
    /// The state is not known yet.
    None = 0,
    /// The member responds.
    Alive = 1,
    /// The member has announced that it leaves.
    Leaving = 2,
    /// The member has left gracefully.
    Left = 3,
    /// The member has stopped responding.
    Failed = 4,
}

/// Member of a gossip pool.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Node name; in the WAN pool `NODE.DATACENTER`.
    pub name: Arc<str>,
    /// Advertised address.
    pub address: IpAddr,
    /// Gossip port.
    pub port: u16,
    /// Gossip tags, such as `role` and `dc`.
    pub tags: Arc<BTreeMap<String, String>>,
    /// State.
    pub status: MemberStatus,
    /// Lowest, highest and current version of memberlist's protocol.
    pub protocol: [u8; 3],
    /// Lowest, highest and current version of Serf's protocol.
    pub delegate: [u8; 3],
}

impl Member {
    /// Creates a live member without tags that speaks the protocol versions of Consul 1.21.
    pub fn new(name: Arc<str>, address: SocketAddr) -> Self {
        Self {
            name,
            address: address.ip(),
            port: address.port(),
            tags: Arc::default(),
            status: MemberStatus::Alive,
            protocol: [1, 5, 2],
            delegate: [2, 5, 4],
        }
    }
}

/// A member with the facts that explain its state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDiagnosis {
    /// The member.
    pub member: Member,
    /// Time for which it has been in its state.
    pub age: Duration,
    /// What was tried with the member and what failed, one sentence each. The sentences may name other members.
    pub why: Vec<String>,
}

impl MemberDiagnosis {
    /// Creates a diagnosis.
    pub fn new(member: Member, age: Duration, why: Vec<String>) -> Self {
        Self { member, age, why }
    }
}

/// User event, as gossip delivers it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GossipEvent {
    /// Lamport time.
    pub time: u64,
    /// Name, without the prefix `consul:event:`.
    pub name: String,
    /// Consul's `UserEvent` in msgpack, with the id, the filters and the user's payload. A peer may have sent any bytes.
    pub payload: Bytes,
}

impl GossipEvent {
    /// Creates an event.
    pub fn new(time: u64, name: String, payload: Bytes) -> Self {
        Self { time, name, payload }
    }
}
