//! Defines memberlist's record of a member (name, address, metadata and protocol versions), and the states that a member can be in.
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;
pub use proconsul_members::Versions;

use crate::trouble::Refusal;

/// Longest metadata of a member, in bytes.
pub const META_BYTES_MAX: usize = 512;

/// Longest name of a member, in bytes. Names, metadata and addresses together fit in a packet.
pub const NAME_BYTES_MAX: usize = 512;

/// Checks that none of the member names in a message exceeds the length limit.
pub(crate) fn check_names<const N: usize>(names: [&str; N]) -> Result<(), Refusal> {
    if names.iter().all(|name| name.len() <= NAME_BYTES_MAX) { Ok(()) } else { Err(Refusal::LongName) }
}

/// The ranges of protocol versions across a set of gossip members, for checking that they are compatible. Each array has the range for
/// memberlist's protocol first, and then the range for Serf's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agreement {
    /// The lowest and highest protocol version that all members understand: one pair for memberlist's protocol, and one for Serf's.
    understood: [(u8, u8); 2],
    /// Lowest and highest version that any member speaks.
    spoken: [(u8, u8); 2],
}

impl Default for Agreement {
    /// Returns the protocol version ranges of a pool without members, which restrict nothing.
    fn default() -> Self {
        Self { understood: [(u8::MIN, u8::MAX); 2], spoken: [(u8::MAX, u8::MIN); 2] }
    }
}

impl Agreement {
    /// Returns the pool's protocol version ranges after adding `member`, or `None` if some member would then speak a version that another
    /// does not understand.
    pub(crate) fn with(self, member: Versions) -> Option<Self> {
        let Versions { min, max, current, delegate_min, delegate_max, delegate_current } = member;
        let mut both = self;
        for (place, (min, max, current)) in
            [(min, max, current), (delegate_min, delegate_max, delegate_current)].into_iter().enumerate()
        {
            let (understood, spoken) = (&mut both.understood[place], &mut both.spoken[place]);
            *understood = (understood.0.max(min), understood.1.min(max));
            *spoken = (spoken.0.min(current), spoken.1.max(current));
            if spoken.0 < understood.0 || spoken.1 > understood.1 {
                return None;
            }
        }
        Some(both)
    }
}

/// A member's name, address, metadata and versions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    /// Name, unique in its pool.
    pub name: Arc<str>,
    /// Address as it was announced: an IPv4 address may be in the form of an IPv6 one.
    pub address: IpAddr,
    /// Port for UDP and TCP.
    pub port: u16,
    /// Metadata of at most [`META_BYTES_MAX`] bytes: serf's tags.
    pub meta: Bytes,
    /// Protocol versions.
    pub versions: Versions,
}

impl Node {
    /// Address to send to.
    pub fn socket(&self) -> SocketAddr {
        SocketAddr::new(self.address.to_canonical(), self.port)
    }
}

/// State of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The member responds to probes.
    Alive = 0,
    /// The member has missed a probe, and may still refute the suspicion.
    Suspect = 1,
    /// The member has failed.
    Dead = 2,
    /// The member has left the pool gracefully.
    Left = 3,
}

impl State {
    pub(crate) const fn of(number: i64) -> Option<Self> {
        Some(match number {
            0 => Self::Alive,
            1 => Self::Suspect,
            2 => Self::Dead,
            3 => Self::Left,
            _ => return None,
        })
    }

    /// Returns whether the member failed or left.
    pub const fn is_gone(self) -> bool {
        matches!(self, Self::Dead | Self::Left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_agree_if_each_understands_what_any_speaks() {
        let versions = |min, max, current| Versions { min, max, current, ..Versions::default() };
        let agree = |members: &[Versions]| {
            members.iter().try_fold(Agreement::default(), |all, member| all.with(*member)).is_some()
        };
        assert!(agree(&[versions(1, 5, 2), versions(1, 3, 3), versions(2, 5, 2)]));
        assert!(!agree(&[versions(1, 5, 2), versions(3, 5, 3)]), "the second does not understand the first");
        assert!(!agree(&[versions(1, 5, 5), versions(1, 3, 2)]), "nor here");
        assert!(!agree(&[versions(1, 5, 6)]), "nor itself");
        let above = Versions { delegate_min: 2, delegate_max: 5, delegate_current: 4, ..versions(1, 5, 2) };
        assert!(agree(&[above, above]) && !agree(&[above, versions(1, 5, 2)]));
    }
}
