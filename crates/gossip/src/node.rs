//! Members, as memberlist knows them.
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;

use crate::trouble::Refusal;

/// Longest metadata of a member, in bytes.
pub const META_BYTES_MAX: usize = 512;

/// Longest name of a member, in bytes. Names, metadata and addresses together fit in a packet.
pub const NAME_BYTES_MAX: usize = 512;

/// Checks the names in a message.
pub(crate) fn check_names<const N: usize>(names: [&str; N]) -> Result<(), Refusal> {
    if names.iter().all(|name| name.len() <= NAME_BYTES_MAX) { Ok(()) } else { Err(Refusal::LongName) }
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
    /// Lowest version of memberlist that this crate understands.
    pub const MIN: u8 = 1;
    /// Highest version of memberlist that this crate understands.
    pub const MAX: u8 = 5;

    /// Reads the six versions of a message. `None`: they are missing, as old members leave them out.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let &[min, max, current, delegate_min, delegate_max, delegate_current, ..] = bytes else { return None };
        Some(Self { min, max, current, delegate_min, delegate_max, delegate_current })
    }

    pub(crate) const fn bytes(self) -> [u8; 6] {
        [self.min, self.max, self.current, self.delegate_min, self.delegate_max, self.delegate_current]
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { min, max, current, delegate_min, delegate_max, delegate_current } = self;
        write!(f, "{current} of {min} to {max}, {delegate_current} of {delegate_min} to {delegate_max}")
    }
}

/// Protocol versions of several members, each for memberlist and for what stands above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agreement {
    /// Lowest and highest version that all members understand.
    understood: [(u8, u8); 2],
    /// Lowest and highest version that any member speaks.
    spoken: [(u8, u8); 2],
}

impl Default for Agreement {
    /// Agreement of no members.
    fn default() -> Self {
        Self { understood: [(u8::MIN, u8::MAX); 2], spoken: [(u8::MAX, u8::MIN); 2] }
    }
}

impl Agreement {
    /// Adds a member. `None`: it does not understand all others, or not all others understand it.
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
    /// It answers.
    Alive = 0,
    /// It did not answer, and may still refute that.
    Suspect = 1,
    /// It failed.
    Dead = 2,
    /// It left.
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
