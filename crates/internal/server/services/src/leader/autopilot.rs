//! Autopilot: health of the servers, and the changes of Raft's configuration that follow from it.
//!
//! Pure: [`Autopilot::observe`] takes facts and the time, and returns the state that operators see. [`Autopilot::steps`] then
//! lists the changes that a leader may make.
//!
//! Source: raft-autopilot 0.1.6, and Consul 1.21.4's `leader.go`. Unlike in Consul, a failed server stays in the configuration for
//! [`FAILED_SERVER_GRACE`] while fewer than three other voters respond, and a server that sends no stats is unhealthy.
mod health; // state of the servers, for operators
mod observation; // the input of autopilot
mod steps; // changes of the configuration
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

pub use health::ready_servers;
pub(crate) use health::votes;
pub use observation::{Member, Observation, Peer, Presence};
use proconsul_structs::operator::{AutopilotConfig, AutopilotState, ServerHealth, ServerStats};
pub use steps::{Removal, Step};

/// Time for which one leader must hear nothing of a failed server before it removes it, unless another has taken its place.
/// It covers a restart at a new address, which gossip accepts about 40 s after the failure.
///
/// It applies only while fewer than three other voters respond.
pub const FAILED_SERVER_GRACE: Duration = Duration::from_secs(60);

/// Time for which a living server that an operator removed is not added again: the interval of Consul's reconciliation.
pub const REMOVAL_HOLD: Duration = Duration::from_secs(60);

/// Consul's default of the `autopilot` block.
pub fn default_config() -> AutopilotConfig {
    AutopilotConfig {
        cleanup_dead_servers: true,
        last_contact_threshold: Duration::from_millis(200).into(),
        max_trailing_logs: 250,
        server_stabilization_time: Duration::from_secs(10).into(),
        ..AutopilotConfig::default()
    }
}

/// Memory of earlier observations.
#[derive(Debug, Default)]
pub struct Autopilot {
    /// One entry for each server of the configuration, by id.
    histories: BTreeMap<String, History>,
    /// Times at which an operator removed servers, by id; at most one entry for each living member.
    held_off: BTreeMap<String, Instant>,
    /// Term in which this server led at the last observation.
    leading: Option<u64>,
}

/// Past of one server.
#[derive(Debug, Default)]
struct History {
    /// The server as gossip last knew it; `None`: it never has.
    member: Option<Member>,
    /// Last stats that it sent.
    stats: ServerStats,
    health: ServerHealth,
    healthy_since: Option<Instant>,
    /// Start of its silence towards this server as the leader.
    silent_since: Option<Instant>,
    voter: bool,
    /// Time at which it got its vote, until it has replaced a failed voter.
    promoted_at: Option<Instant>,
}

impl Autopilot {
    /// Takes the present facts, and returns the state of the servers.
    pub fn observe(&mut self, seen: &Observation) -> AutopilotState {
        self.forget_removed(seen);
        self.held_off.retain(|id, since| seen.is_alive(id) && seen.now.duration_since(*since) < REMOVAL_HOLD);
        let is_same_term = std::mem::replace(&mut self.leading, seen.leading) == seen.leading;
        for peer in &seen.peers {
            let new = || History { voter: peer.voter, ..History::default() };
            let history = self.histories.entry(peer.id.clone()).or_insert_with(new);
            // An earlier silence may have been this server's own fault.
            history.silent_since = history.silent_since.filter(|_| is_same_term);
            history.update(peer, seen);
        }
        health::state(seen, &self.histories)
    }

    /// Keeps a server that an operator removes from being added again for [`REMOVAL_HOLD`].
    pub fn hold_off(&mut self, id: &str, now: Instant) {
        self.held_off.insert(id.to_owned(), now);
    }

    /// Drops the histories of removed servers. Each failed voter among them uses up its replacement.
    fn forget_removed(&mut self, seen: &Observation) {
        let (kept, removed): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.histories).into_iter().partition(|(id, _)| seen.peer(id).is_some());
        self.histories = kept;
        for failed in removed.values() {
            if let Some(replacement) = self.histories.values_mut().find(|history| history.replaces(failed)) {
                replacement.promoted_at = None;
            }
        }
    }
}

impl History {
    fn update(&mut self, peer: &Peer, seen: &Observation) {
        // A member that gossip has forgotten was reaped or pruned.
        let forgotten = self.member.take().map(|member| Member { presence: Presence::Left, ..member });
        self.member = seen.member(&peer.id).cloned().or(forgotten);
        self.stats = peer.stats.unwrap_or(self.stats);
        let healthy = health::is_healthy(peer, seen);
        if healthy != self.health.healthy || self.health.stable_since.is_zero() {
            self.health = ServerHealth { healthy, stable_since: seen.time };
        }
        self.healthy_since = healthy.then(|| self.healthy_since.unwrap_or(seen.now));
        self.silent_since = (!peer.answers).then(|| self.silent_since.unwrap_or(seen.now));
        if peer.voter && !self.voter {
            self.promoted_at = Some(seen.now);
        }
        self.voter = peer.voter;
    }

    /// True if this server is healthy, and got its vote after the voter `failed` fell silent.
    fn replaces(&self, failed: &Self) -> bool {
        let is_later = self.promoted_at.zip(failed.silent_since).is_some_and(|(promoted, silent)| promoted >= silent);
        failed.voter && self.health.healthy && is_later
    }
}
