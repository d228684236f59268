//! A period in which a server has no leader, and the explanation that it logs for it.
use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::{Configuration, Server};

/// A period without a leader. It begins when the election timer first fires, and ends when this server hears a leader or becomes one.
#[derive(Debug)]
pub(crate) struct Leaderless {
    pub(crate) since: Instant,
    /// True once the server has logged why it has no leader. Campaigns repeat several times a second, so the warning is not repeated until
    /// the server has found a leader and lost it again.
    pub(crate) is_logged: bool,
    /// What happened to the last vote or pre-vote request to each voter, by the voter's id.
    last_results: BTreeMap<String, String>,
}

impl Leaderless {
    pub(crate) fn new(since: Instant) -> Self {
        Self { since, is_logged: false, last_results: BTreeMap::new() }
    }

    /// Records whether a voter granted a vote or pre-vote, or why the request failed.
    pub(crate) fn record(&mut self, voter_id: &str, granted: &std::io::Result<bool>) {
        let result = match granted {
            Ok(true) => "granted".to_owned(),
            Ok(false) => "denied; it has a leader or a newer log, or does not know this server".to_owned(),
            Err(error) => error.to_string(),
        };
        self.last_results.insert(voter_id.to_owned(), result);
    }

    /// Explains why the campaigns of the server `own_id` fail.
    pub(crate) fn explain_campaigns(&self, own_id: &str, configuration: &Configuration) -> String {
        let describe = |Server { id, address, .. }: &Server| {
            format!("{id} at {address} ({})", self.last_results.get(id).map_or("no response", String::as_str))
        };
        let others: Vec<_> = configuration.voters().filter(|voter| voter.id != own_id).map(describe).collect();
        format!("it needs {} votes including its own, and has asked: {}", configuration.quorum(), others.join(", "))
    }
}
