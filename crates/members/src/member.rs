//! Members with their tags and states.
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Instant,
};

/// Tags of a member, by name.
pub type Tags = BTreeMap<String, String>;

/// State of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// It is not known yet.
    None = 0,
    /// It is there.
    Alive = 1,
    /// It said that it leaves, and still answers.
    Leaving = 2,
    /// It left.
    Left = 3,
    /// It failed.
    Failed = 4,
}

impl Status {
    /// Name of the state, as Consul's commands show it.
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

/// A member of a pool.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    /// Name, unique in the pool.
    pub name: Arc<str>,
    /// Address.
    pub address: IpAddr,
    /// Port for UDP and TCP.
    pub port: u16,
    /// Tags.
    pub tags: Arc<Tags>,
    /// State.
    pub status: Status,
    /// Protocol versions.
    pub versions: Versions,
    /// Time of the last change of its state.
    pub since: Instant,
}

impl Member {
    /// Address to send to.
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }

    /// A tag; empty if it is missing.
    pub fn tag(&self, name: &str) -> &str {
        self.tags.get(name).map_or("", String::as_str)
    }
}

/// Change of a member's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// It joined, or came back.
    Joined,
    /// It left.
    Left,
    /// It failed.
    Failed,
    /// Its tags or address changed.
    Updated,
    /// It is forgotten.
    Reaped,
}

/// Protocol versions of a member: what it understands at least and at most, and what it speaks, for memberlist and for what stands
/// above it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Versions {
    /// Lowest version of memberlist that it understands.
    pub min: u8,
    /// Highest version of memberlist that it understands.
    pub max: u8,
    /// Version of memberlist that it speaks.
    pub current: u8,
    /// Lowest version above memberlist (serf's) that it understands.
    pub delegate_min: u8,
    /// Highest version above memberlist that it understands.
    pub delegate_max: u8,
    /// Version above memberlist that it speaks.
    pub delegate_current: u8,
}

impl Versions {
    /// Lowest version of memberlist that `proconsul-gossip` understands.
    pub const MIN: u8 = 1;
    /// Highest version of memberlist that `proconsul-gossip` understands.
    pub const MAX: u8 = 5;
}

/// The versions in the messages of memberlist.
pub trait VersionBytes: Sized {
    /// Reads the six versions of a message. `None`: they are missing, as old members leave them out.
    fn read(bytes: &[u8]) -> Option<Self>;

    /// Returns the six versions as a message has them.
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
