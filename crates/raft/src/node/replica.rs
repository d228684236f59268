//! A follower's log, as its leader knows it.
//!
//! openraft finds the last common entry by binary search, and treats every rejection as a conflict. But a Go follower
//! also rejects a previous entry that it has compacted, and would then be sent a snapshot that is older than its state.
//! So this module searches backwards from the newest entry, as hashicorp/raft does, and answers openraft's probes from
//! the result.
use std::io;

use super::{
    peer::{Appended, Peer},
    pipeline::{Append, Pipeline},
};
use crate::Position;

/// A follower's log in one term of its leader.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// Last entry that both logs are known to have.
    matched: Option<Position>,
    /// Kind of the last request's error. A warning is logged only when it changes.
    error: Option<io::ErrorKind>,
}

/// Result of a search for the last entry that the leader's and the follower's logs have in common.
pub(super) enum CommonEntry {
    At(Position),
    /// The common entry lies before the start of the leader's log, so the follower needs a snapshot. `last_index` is
    /// the follower's last index.
    Compacted {
        last_index: u64,
    },
}

/// What became of an AppendEntries request that [`Replica::send`] was asked to send to a follower.
pub(crate) enum SendResult {
    InFlight,
    /// The follower is known to have all entries of the request already.
    AlreadyStored,
    /// The follower lacks the entry that precedes the request's entries.
    LacksPrevious,
}

impl Replica {
    /// Sends a request without waiting for its response. If others are in flight, it must continue them.
    ///
    /// As in hashicorp/raft, only a follower whose log is known gets pipelined requests. At first, and after each
    /// failure, this waits for the search of the last common entry.
    pub(crate) async fn send<T>(
        &mut self,
        peer: &mut Peer,
        pipeline: &mut Pipeline<T>,
        append: Append,
        tag: T,
    ) -> io::Result<SendResult> {
        let term = append.term;
        self.try_send(peer, pipeline, append, tag).await.map_err(|error| self.abandon(peer, pipeline, term, error))
    }

    /// Reads the follower's response to the oldest request in flight, once its first bytes have arrived. Returns the `tag` that the caller
    /// gave that request in `send`. A rejection is an error.
    pub(crate) async fn receive<T>(&mut self, peer: &mut Peer, pipeline: &mut Pipeline<T>, term: u64) -> io::Result<T> {
        let error = match pipeline.pop(peer).await {
            Ok((request, Appended::Matched)) => {
                if self.error.take().is_some() {
                    tracing::info!(id = peer.id, address = peer.address, "a follower accepts entries again");
                }
                self.matched = Some(request.last);
                return Ok(request.tag);
            }
            Ok((request, Appended::Lacking { .. })) => {
                io::Error::other(format!("it no longer has {}", request.previous))
            }
            Ok((_, Appended::Unrecognized { .. })) => unrecognized(),
            Err(error) => error,
        };
        Err(self.abandon(peer, pipeline, term, error))
    }

    /// Gives up all requests in flight, and closes their connection. The next request first searches again for the last entry that both
    /// logs share, because the follower may have stored any number of them, or may have restarted.
    pub(crate) fn abandon<T>(
        &mut self,
        peer: &Peer,
        pipeline: &mut Pipeline<T>,
        term: u64,
        error: io::Error,
    ) -> io::Error {
        (*pipeline, self.matched) = (Pipeline::new(), None);
        if self.error.replace(error.kind()) != self.error && peer.node.state().tenure_of(term).is_some() {
            tracing::warn!(id = peer.id, address = peer.address, %error, "a follower does not accept entries");
        }
        error
    }

    async fn try_send<T>(
        &mut self,
        peer: &mut Peer,
        pipeline: &mut Pipeline<T>,
        mut append: Append,
        tag: T,
    ) -> io::Result<SendResult> {
        if pipeline.is_empty() {
            let matched = match self.matched {
                Some(matched) => matched,
                None => match search(peer, append.term).await? {
                    CommonEntry::At(matched) => *self.matched.insert(matched),
                    CommonEntry::Compacted { .. } => return Ok(SendResult::LacksPrevious),
                },
            };
            if matched.index < append.previous.index {
                // The follower may have installed a snapshot since `matched` was determined, so ask whether it has the previous entry.
                match peer.append(append.term, append.previous, Vec::new(), 0).await? {
                    Appended::Matched => {}
                    Appended::Lacking { .. } => return Ok(SendResult::LacksPrevious),
                    Appended::Unrecognized { .. } => return Err(unrecognized()),
                }
            } else if append.entries.last().is_some_and(|last| last.index <= matched.index) {
                return Ok(SendResult::AlreadyStored);
            }
            // Skip the entries that the follower already has, because it may have compacted the entry before them and would reject the
            // request.
            append.previous = matched.max(append.previous);
            append.entries.retain(|entry| entry.index > append.previous.index);
        }
        pipeline.push(peer, append, tag).await.map(|()| SendResult::InFlight)
    }
}

/// Finds the last entry that the follower's log has in common with this leader's.
pub(super) async fn search(peer: &mut Peer, term: u64) -> io::Result<CommonEntry> {
    let (mut index, mut its_last, mut has_shown_evidence) = (peer.node.state().tail.last().index, 0, false);
    loop {
        let Some(position) = peer.node.state().tail.position(index) else {
            return Ok(CommonEntry::Compacted { last_index: its_last });
        };
        match peer.append(term, position, Vec::new(), 0).await? {
            Appended::Matched => return Ok(CommonEntry::At(position)),
            Appended::Lacking { last_index } => (index, its_last) = (last_index.min(index - 1), last_index),
            Appended::Unrecognized { last_index } if !has_shown_evidence => {
                show_evidence(peer, term, last_index.saturating_add(1)).await?;
                has_shown_evidence = true;
            }
            // The follower still takes this leader for another cluster's, as none of the entries sent proved otherwise. Send it a snapshot,
            // whose configuration may list a voter that the follower knows.
            Appended::Unrecognized { .. } if peer.node.state().tail.start().index > 0 => {
                return Ok(CommonEntry::Compacted { last_index: 0 });
            }
            Appended::Unrecognized { .. } => return Err(unrecognized()),
        }
    }
}

/// Proves to a follower that this leader is of its cluster (see [`strangers`](super::strangers)). It sends the entry at
/// the index `wanted` and, if that is not enough, the newest configuration.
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
