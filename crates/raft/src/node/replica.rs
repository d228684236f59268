//! A follower's log, as its leader knows it.
//!
//! openraft looks for the last common entry by halving, and takes a refusal for a conflict. A Go follower also refuses entries that
//! it has compacted, and would be sent a snapshot older than its state. So the search goes from the top down, as Go's does, and
//! openraft's probes are answered from its result.
use std::io;

use super::peer::{Appended, Peer};
use crate::{Entry, Position};

/// A follower's log in one term of its leader.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// Last entry that both logs are known to have.
    matched: Option<Position>,
    /// Error of the last request, so that each is logged once.
    error: Option<io::ErrorKind>,
}

/// Result of a search for the last common entry.
pub(super) enum Common {
    At(Position),
    /// It lies before the start of the leader's log. `last_index` is the follower's.
    Compacted {
        last_index: u64,
    },
}

impl Replica {
    /// Brings entries to the follower. False: it lacks `previous`.
    pub(crate) async fn append(
        &mut self,
        peer: &mut Peer,
        term: u64,
        previous: Position,
        entries: Vec<Entry>,
        commit: u64,
    ) -> io::Result<bool> {
        let result = self.try_append(peer, term, previous, entries, commit).await;
        let error = result.as_ref().err();
        if std::mem::replace(&mut self.error, error.map(io::Error::kind)) != self.error {
            let (id, address) = (&peer.id, &peer.address);
            match error {
                None => tracing::info!(id, address, "a follower accepts entries again"),
                Some(_) if peer.node.state().tenure_of(term).is_none() => {}
                Some(error) => tracing::warn!(id, address, %error, "a follower does not accept entries"),
            }
        }
        result
    }

    async fn try_append(
        &mut self,
        peer: &mut Peer,
        term: u64,
        previous: Position,
        mut entries: Vec<Entry>,
        commit: u64,
    ) -> io::Result<bool> {
        // Taken, so that the search begins anew after an error: the follower may have restarted.
        let matched = match self.matched.take() {
            Some(matched) => matched,
            None => match search(peer, term).await? {
                Common::At(matched) => matched,
                Common::Compacted { .. } => return Ok(false),
            },
        };
        if matched.index < previous.index {
            // A snapshot may have brought it further.
            match peer.append(term, previous, Vec::new(), 0).await? {
                Appended::Matched => {}
                Appended::Lacking { .. } => {
                    self.matched = Some(matched);
                    return Ok(false);
                }
                Appended::Unrecognized { .. } => return Err(unrecognized()),
            }
        } else if entries.last().is_some_and(|last| last.index <= matched.index) {
            self.matched = Some(matched);
            return Ok(true);
        }
        // Entries that it has are not sent again: it may have compacted the entry before them.
        let from = matched.max(previous);
        entries.retain(|entry| entry.index > from.index);
        let last = entries.last().map_or(from, Entry::position);
        match peer.append(term, from, entries, commit).await? {
            Appended::Matched => self.matched = Some(last),
            Appended::Lacking { .. } => return Err(io::Error::other(format!("it no longer has {from}"))),
            Appended::Unrecognized { .. } => return Err(unrecognized()),
        }
        Ok(true)
    }
}

/// Finds the last entry that the follower's log has in common with this leader's.
pub(super) async fn search(peer: &mut Peer, term: u64) -> io::Result<Common> {
    let (mut index, mut its_last, mut has_shown_evidence) = (peer.node.state().tail.last().index, 0, false);
    loop {
        let Some(position) = peer.node.state().tail.position(index) else {
            return Ok(Common::Compacted { last_index: its_last });
        };
        match peer.append(term, position, Vec::new(), 0).await? {
            Appended::Matched => return Ok(Common::At(position)),
            Appended::Lacking { last_index } => (index, its_last) = (last_index.min(index - 1), last_index),
            Appended::Unrecognized { last_index } if !has_shown_evidence => {
                show_evidence(peer, term, last_index.saturating_add(1)).await?;
                has_shown_evidence = true;
            }
            // The configuration in a snapshot is the last evidence.
            Appended::Unrecognized { .. } if peer.node.state().tail.start().index > 0 => {
                return Ok(Common::Compacted { last_index: 0 });
            }
            Appended::Unrecognized { .. } => return Err(unrecognized()),
        }
    }
}

/// Sends a follower that does not know this leader the entry that it `wanted`, and if need be the newest configuration.
async fn show_evidence(peer: &mut Peer, term: u64, wanted: u64) -> io::Result<()> {
    let configuration = peer.node.state().servers().at.index;
    for index in [wanted, configuration] {
        let Some(previous) = index.checked_sub(1).and_then(|before| peer.node.state().tail.position(before)) else {
            continue;
        };
        let entries = peer.node.read_batch(index..index + 1).await?;
        if !matches!(peer.append(term, previous, entries, 0).await?, Appended::Unrecognized { .. }) {
            break;
        }
    }
    Ok(())
}

fn unrecognized() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "its data is of another cluster, or obsolete; see its log")
}
