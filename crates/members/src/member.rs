//! Types that describe a member of a gossip cluster: its address, tags, status and protocol versions.
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Instant,
};

/// The key-value pairs that a member advertises about itself through gossip.
pub type Tags = BTreeMap<String, String>;

/// The membership status of a node in a gossip cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// The member's status is not known.
    None = 0,
    /// The member is in the cluster, and is considered alive.
    Alive = 1,
    /// The member has announced that it is leaving the cluster, but still responds.
    Leaving = 2,
    /// The member has left the cluster gracefully.
    Left = 3,
    /// The member stopped responding without leaving, and the failure detector has declared it dead.
    Failed = 4,
}

impl Status {
    /// Returns the name of the status, as Consul's commands print it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Alive => "alive",
            Self::Leaving => "leaving",
            Self::Left => "left",
            Self::Failed => "failed",
        }
    }
}

/// A node in a gossip cluster, which Consul calls a gossip pool.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    /// The member's name, which is unique in its gossip cluster.
    pub name: Arc<str>,
    /// The IP address at which the member receives gossip.
    pub address: IpAddr,
    /// The member's gossip port, for both UDP and TCP.
    pub port: u16,
    /// The key-value pairs that the member advertises, such as its role and its datacenter.
    pub tags: Arc<Tags>,
    /// Whether the member is alive, is leaving, has left or has failed.
    pub status: Status,
    /// The gossip protocol versions that the member supports and uses.
    pub versions: Versions,
    /// The time at which the member's status last changed.
    pub since: Instant,
}

impl Member {
    /// Returns the IP address and the port at which the member receives gossip.
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }

    /// Returns the value of the member's tag `name`, or an empty string if it has no such tag.
    pub fn tag(&self, name: &str) -> &str {
        self.tags.get(name).map_or("", String::as_str)
    }
}

/// The kind of a membership event in a gossip cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The member has joined the cluster, or has come back after leaving or failing.
    Joined,
    /// The member has left the cluster gracefully.
    Left,
    /// The failure detector has declared the member dead.
    Failed,
    /// The member's tags or address have changed.
    Updated,
    /// The member, which had left or failed, has been removed from the member list.
    Reaped,
}

/// The protocol versions that a gossip member supports and uses. There is one set for memberlist, the membership protocol, and one for its
/// "delegate" Serf, which runs on top of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Versions {
    /// The lowest memberlist protocol version that the member understands.
    pub min: u8,
    /// The highest memberlist protocol version that the member understands.
    pub max: u8,
    /// The memberlist protocol version that the member uses.
    pub current: u8,
    /// The lowest version of Serf, the protocol on top of memberlist, that the member understands.
    pub delegate_min: u8,
    /// The highest version of Serf, the protocol on top of memberlist, that the member understands.
    pub delegate_max: u8,
    /// The version of Serf, the protocol on top of memberlist, that the member uses.
    pub delegate_current: u8,
}

impl Versions {
    /// The lowest memberlist protocol version that `proconsul-gossip` understands.
    pub const MIN: u8 = 1;
    /// The highest memberlist protocol version that `proconsul-gossip` understands.
    pub const MAX: u8 = 5;
}

/// Converts a member's protocol versions to and from the six bytes that represent them in memberlist's gossip messages.
pub trait VersionBytes: Sized {
    /// Decodes the protocol versions from the first six bytes. Returns `None` if there are fewer, as in messages from old members that omit
    /// the versions.
    fn read(bytes: &[u8]) -> Option<Self>;

    /// Encodes the protocol versions as the six bytes of a gossip message.
    fn bytes(self) -> [u8; 6];
}

impl VersionBytes for Versions {
    fn read(bytes: &[u8]) -> Option<Self> {
        let &[min, max, current, delegate_min, delegate_max, delegate_current, ..] = bytes else { return None };
        Some(Self { min, max, current, delegate_min, delegate_max, delegate_current })
    }

    fn bytes(self) -> [u8; 6] {
        [self.min, self.max, self.current, self.delegate_min, self.delegate_max, self.delegate_current]
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { min, max, current, delegate_min, delegate_max, delegate_current } = self;
        write!(f, "{current} of {min} to {max}, {delegate_current} of {delegate_min} to {delegate_max}")
    }
}
