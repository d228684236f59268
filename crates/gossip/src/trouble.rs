//! Records why packets, streams and members were refused and why probes failed, for logs and for explaining a member's state.
use std::{
    collections::VecDeque,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::node::NAME_BYTES_MAX;

/// The maximum number of records of rejected gossip traffic, of which there is one for each sender and reason. A new record replaces the
/// oldest.
pub const TROUBLES_MAX: usize = 256;

/// A rejected gossip packet, stream or member is listed in diagnostics for this long after its last occurrence.
pub(crate) const TROUBLE_TIME: Duration = Duration::from_secs(600);

/// The maximum number of bytes of a peer's error text that are quoted in a refusal.
const TEXT_BYTES_MAX: usize = 1024;

/// Truncates a peer's error text, to quote it in a refusal.
pub(crate) fn beginning(text: &str) -> &str {
    let end = (0..=TEXT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or_default()]
}

/// Reason for refusing a packet, a stream or a member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The message is not encrypted, but the pool has a key.
    #[error("sends plaintext, and this pool is encrypted: give it the same encrypt key")]
    InClear,
    /// The message is encrypted, but the pool has no key.
    #[error("sends encrypted, and this pool has no key: set encrypt here, or remove it there")]
    Encrypted,
    /// The message is encrypted with an unknown key.
    #[error("encrypts with a key that is not installed here: compare encrypt, or install the key with `keyring`")]
    OtherKey,
    /// The packet's checksum does not match.
    #[error("sends packets that arrive damaged")]
    Checksum,
    /// The message has a memberlist label header, so it belongs to another pool.
    #[error("sends with a label: it belongs to another pool")]
    Labelled,
    /// The bytes are not a memberlist message.
    #[error("sends data that is not gossip: another program may use this port")]
    Malformed,
    /// The bytes end in the middle of a message.
    #[error("sends messages that are cut off")]
    Truncated,
    /// The message exceeds the size limit, before or after decompression.
    #[error("sends more than {0} bytes at once")]
    TooLong(usize),
    /// The message contains a member name that is longer than [`NAME_BYTES_MAX`].
    #[error("names a member with more than {NAME_BYTES_MAX} bytes")]
    LongName,
    /// A probe that is meant for a member of another name.
    #[error("takes this member for {0}: an agent was renamed, or moved to another address")]
    Misdirected(String),
    /// The member's address is not in any allowed network.
    #[error("has an address outside of the allowed networks")]
    Network,
    /// The member's protocol versions are incompatible with the pool's.
    #[error("speaks protocol versions that do not fit: {0}")]
    Versions(String),
    /// The pool's admission rules reject the member, for this reason.
    #[error("is refused: {0}")]
    Rule(String),
    /// The pool is full.
    #[error("exceeds the limit of {0} members")]
    Full(usize),
    /// Two members claim one name.
    #[error("claims the name {name}, which {known} has")]
    Name {
        /// The member name that both claim.
        name: String,
        /// Address of the member that already has the name.
        known: String,
    },
}

/// A record of gossip traffic that this member has rejected from one sender for one reason, with a count of the occurrences.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// Source of the packets, or address of the member.
    pub from: IpAddr,
    /// Name of the member, if it is known.
    pub member: Option<Arc<str>>,
    /// Why the packet, stream or member was rejected.
    pub refusal: Refusal,
    /// Number of times that this refusal has occurred.
    pub count: u64,
    /// When this sender was last rejected for this reason.
    pub last: Instant,
    /// How many of the rejections have already been reported for logging, so that the next report counts only new ones.
    reported: u64,
}

/// The recent refusals of packets, streams and members. Repeated refusals share one record with a count.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    recent: VecDeque<Trouble>,
}

impl Troubles {
    pub(crate) fn note(&mut self, from: IpAddr, member: Option<&str>, refusal: Refusal, now: Instant) {
        let from = from.to_canonical();
        let same =
            |known: &&mut Trouble| known.from == from && known.refusal == refusal && known.member.as_deref() == member;
        if let Some(known) = self.recent.iter_mut().find(same) {
            known.count += 1;
            known.last = now;
            return;
        }
        if self.recent.len() >= TROUBLES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(Trouble {
            from,
            member: member.map(Into::into),
            refusal,
            count: 1,
            last: now,
            reported: 0,
        });
    }

    pub(crate) fn recent(&self, now: Instant) -> impl Iterator<Item = &Trouble> {
        self.recent.iter().filter(move |trouble| now.saturating_duration_since(trouble.last) < TROUBLE_TIME)
    }

    /// Returns the refusals that have occurred since the last report, each with its count since then.
    pub(crate) fn report(&mut self) -> Vec<(Trouble, u64)> {
        let new = self.recent.iter_mut().filter(|trouble| trouble.count > trouble.reported);
        new.map(|trouble| (trouble.clone(), trouble.count - std::mem::replace(&mut trouble.reported, trouble.count)))
            .collect()
    }
}

/// A probe that got no ack over UDP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedProbe {
    /// Time of the probe.
    pub at: Instant,
    /// Number of other members that were asked to probe the target indirectly.
    pub asked: usize,
    /// Number of the members asked for an indirect probe that reported getting no response either.
    pub confirmed: usize,
    /// Result of the probe over TCP.
    pub tcp: TcpProbe,
}

/// Result of a probe over TCP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TcpProbe {
    /// No TCP probe was made.
    Off,
    /// The TCP probe did not finish in time.
    Silent,
    /// The TCP probe was answered, so the member is alive and only UDP is being lost.
    Answered,
    /// The TCP probe failed with this error.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_letters() {
        assert_eq!(beginning("short"), "short");
        let umlauts = format!("x{}", "\u{e4}".repeat(TEXT_BYTES_MAX));
        assert_eq!(beginning(&umlauts).len(), TEXT_BYTES_MAX - 1);
    }

    #[test]
    fn equal_troubles_are_counted_and_distinct_ones_are_bounded() {
        let (now, address) = (Instant::now(), IpAddr::from([10, 0, 0, 1]));
        let mut troubles = Troubles::default();
        for _ in 0..3 {
            troubles.note(address, None, Refusal::OtherKey, now);
        }
        let report = troubles.report();
        assert_eq!((report.len(), report[0].1), (1, 3));
        assert!(troubles.report().is_empty());
        for host in 0..1000_u32 {
            troubles.note(IpAddr::from(host.to_be_bytes()), None, Refusal::OtherKey, now);
        }
        assert_eq!(troubles.recent(now).count(), TROUBLES_MAX);
        assert_eq!(troubles.recent(now + TROUBLE_TIME).count(), 0);
    }
}
