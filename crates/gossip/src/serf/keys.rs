//! Key rotation: a query to all members, whose answers are counted.
use std::{
    collections::{BTreeMap, VecDeque},
    time::Instant,
};

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{
    Serf,
    messages::{KeyRequest, KeyResponse, SerfKind},
    queries::{INTERNAL, QueryError, QueryId, QueryOptions},
    state::encode,
};
use crate::{keyring::Key, message::decode};

/// Number of encryption keys for which the Lamport time of the latest installation or removal is remembered. A rotation changes two keys.
const CHANGED_KEYS_MAX: usize = 256;

/// Operation on the keys of all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOperation {
    /// Lists the installed keys.
    List,
    /// Installs a key for decryption.
    Install,
    /// Makes an installed key the primary key.
    Use,
    /// Removes a key.
    Remove,
}

impl KeyOperation {
    /// Name of the query.
    pub(super) const fn query(self) -> &'static str {
        match self {
            Self::List => "list-keys",
            Self::Install => "install-key",
            Self::Use => "use-key",
            Self::Remove => "remove-key",
        }
    }

    pub(super) fn of(query: &str) -> Option<Self> {
        [Self::List, Self::Install, Self::Use, Self::Remove].into_iter().find(|operation| operation.query() == query)
    }
}

/// Answers of all members to an operation on keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeySummary {
    /// Number of live members when the operation began.
    pub nodes: usize,
    /// Number of members that have responded.
    pub answers: usize,
    /// Number of members on which the key operation has failed.
    pub errors: usize,
    /// Error and warning messages, by the member's name.
    pub messages: BTreeMap<String, String>,
    /// Number of members that have each key, by the key in base64.
    pub keys: BTreeMap<String, usize>,
    /// Number of members that encrypt with each key.
    pub primary_keys: BTreeMap<String, usize>,
}

impl KeySummary {
    /// Returns Serf's error text if any member failed or did not respond, and `None` if all succeeded.
    pub fn error(&self) -> Option<String> {
        let Self { nodes, answers, errors, .. } = self;
        if *errors > 0 {
            return Some(format!("{errors}/{nodes} nodes reported failure"));
        }
        (answers != nodes).then(|| format!("{answers}/{nodes} nodes reported success"))
    }
}

impl std::fmt::Debug for KeySummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { nodes, answers, errors, messages, .. } = self;
        let mut debug = f.debug_struct("KeySummary");
        debug.field("nodes", nodes).field("answers", answers).field("errors", errors).field("messages", messages);
        debug.finish_non_exhaustive()
    }
}

/// The Lamport time of the latest installation or removal of each key that has changed lately.
///
/// Gossip keeps no order: a packet has its newest message first, and a member that wakes from a pause spreads the queries in its
/// socket buffer again. So an installation can arrive after the removal that followed it, and would bring the key back. Serf orders
/// joins and leaves by their Lamport times for the same reason, but not the changes of keys.
#[derive(Debug, Default)]
pub(super) struct KeyChanges(VecDeque<(Key, u64)>);

impl KeyChanges {
    /// Returns whether the key has had a change after `time`.
    pub(super) fn has_newer(&self, key: &[u8], time: u64) -> bool {
        self.0.iter().any(|(changed, latest)| changed.reveal() == key && *latest > time)
    }

    pub(super) fn record(&mut self, key: &[u8], time: u64) {
        let Ok(key) = Key::new(key) else { return };
        self.0.retain(|(changed, _)| *changed != key);
        if self.0.len() == CHANGED_KEYS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((key, time));
    }
}

/// Tallies the members' responses to a query that lists or changes the gossip encryption keys.
#[derive(Debug, Default)]
pub(super) struct KeyAnswers(KeySummary);

impl KeyAnswers {
    /// Counts the response of a member. Returns whether all have answered.
    pub(super) fn take(&mut self, from: &str, payload: &[u8]) -> bool {
        let summary = &mut self.0;
        summary.answers += 1;
        let body = payload.split_first().filter(|(kind, _)| **kind == SerfKind::KeyResponse as u8);
        let response = body.and_then(|(_, body)| decode::<KeyResponse>(body).ok());
        let Some(KeyResponse { result, message, keys, primary_key }) = response else {
            summary.errors += 1;
            summary.messages.insert(from.to_owned(), "Failed to decode key query response".into());
            return summary.answers == summary.nodes;
        };
        if !result {
            summary.errors += 1;
        }
        if !result || !message.is_empty() {
            summary.messages.insert(from.to_owned(), message);
        }
        for key in keys {
            *summary.keys.entry(key).or_default() += 1;
        }
        *summary.primary_keys.entry(primary_key).or_default() += 1;
        summary.answers == summary.nodes
    }

    pub(super) fn summary(self) -> KeySummary {
        self.0
    }
}

impl Serf {
    /// Changes or lists the keys of all members. [`Event::Keys`](super::Event::Keys) has the result.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn change_keys(
        &mut self,
        operation: KeyOperation,
        key: &[u8],
        relay_factor: u8,
        now: Instant,
    ) -> Result<QueryId, QueryError> {
        let answers = KeyAnswers(KeySummary { nodes: self.list.alive_count(), ..KeySummary::default() });
        let request = encode(SerfKind::KeyRequest, &KeyRequest { key: key.to_vec() });
        let options = QueryOptions { relay_factor, ..QueryOptions::default() };
        self.ask_for(&format!("{INTERNAL}{}", operation.query()), &request, &options, Some(answers), now)
    }

    /// Installed keys in base64, the primary one first.
    pub(crate) fn installed_keys(&self) -> Vec<String> {
        self.list.config().keyring.keys().iter().map(|key| STANDARD.encode(key.reveal())).collect()
    }
}
