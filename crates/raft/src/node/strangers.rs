//! Leaders that this server does not know as voters.
//!
//! Such a leader was added while this server was away, or it leads another cluster on the same addresses. Terms and
//! indexes cannot tell the two apart, so the stranger is not followed until a request has evidence: an entry that is
//! identical to one in this server's log, including its timestamp in nanoseconds, or a configuration that shares a
//! voter with this server's. Until then its requests change nothing. Each refusal asks it to go back in its log, which
//! makes Consul's leaders send the evidence too.
use std::{io, time::Duration};

use super::Node;
use crate::{
    Configuration, Entry,
    storage::error::REPLACE,
    wire::{AppendEntriesRequest, AppendEntriesResponse, Header},
};

/// The term in a response to a leader that this server does not recognize. No leader has this term, so that leader neither steps down nor
/// counts the response for its lease.
pub(super) const UNRECOGNIZED: u64 = 0;

/// The minimum time between two warnings about leaders that this server does not recognize as members of its cluster.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl Node {
    /// True if the sender of a request in `term` is a voter, or the server that this one follows or has voted for in that term.
    pub(super) fn recognizes(&self, term: u64, sender: &Header) -> bool {
        let state = self.state();
        state.trusts(&sender.id) || state.vote.term == term && state.vote.candidate == sender.id
    }

    /// True if `entries`, sent by a leader that this server does not know as a voter, show that the leader belongs to this cluster: they
    /// hold a configuration that shares a voter with this server's, or an entry identical to one in the local log.
    pub(super) async fn has_evidence(&self, entries: &[Entry]) -> io::Result<bool> {
        let candidate = {
            let state = self.state();
            if entries.iter().filter_map(Entry::configuration).any(|theirs| state.shares_voter(&theirs)) {
                return Ok(true);
            }
            // Look for an entry to compare with the local one, timestamp included. Skip index 1: the bootstrap configuration has no
            // timestamp, so only the check of its voters above applies to it.
            entries
                .iter()
                .find(|entry| entry.index > state.tail.start().index.max(1) && state.tail.has(entry.position()))
        };
        let Some(theirs) = candidate else { return Ok(false) };
        Ok(self.read_batch(theirs.index..theirs.index + 1).await?.first() == Some(theirs))
    }

    /// True if the encoded configuration from a snapshot shares a voter with this server's. That shows that the sender, a leader that this
    /// server does not know as a voter, belongs to the same cluster.
    pub(super) fn snapshot_has_evidence(&self, configuration: &[u8]) -> bool {
        Configuration::decode(configuration).is_ok_and(|theirs| self.state().shares_voter(&theirs))
    }

    /// Builds the rejection for a leader that this server does not know as a voter. It makes that leader resend the last entry that this
    /// server knows to be committed, or else its log from the start, so that an identical entry can show that both are of the same cluster.
    pub(super) fn ask_for_evidence(&self, request: &AppendEntriesRequest) -> AppendEntriesResponse {
        let (start, committed) = {
            let state = self.state();
            (state.tail.start().index, state.committed.index)
        };
        let is_untried = committed > start && (request.prev_log_entry >= committed || request.entries.is_empty());
        if !is_untried && !request.entries.is_empty() && request.prev_log_entry <= committed {
            self.warn_of(&request.header);
        }
        AppendEntriesResponse {
            header: self.header.clone(),
            term: UNRECOGNIZED,
            last_log: if is_untried { committed - 1 } else { 0 },
            success: false,
            no_retry_backoff: true,
        }
    }

    /// Counts and logs an unrecognized leader that has failed to prove that it belongs to this cluster.
    pub(super) fn warn_of(&self, stranger: &Header) {
        self.metrics.strangers.increment(1);
        let now = self.state().now;
        let mut logged = self.stranger_logged.lock();
        if logged.is_none_or(|at| now >= at + WARNING_INTERVAL) {
            *logged = Some(now);
            tracing::warn!(
                id = stranger.id,
                address = stranger.addr,
                "refusing a leader that shows no entry and no voter of this cluster. If it is of another cluster, stop it. If every \
                 voter was replaced while this server was away, this server's data is obsolete. {REPLACE}"
            );
        }
    }
}
