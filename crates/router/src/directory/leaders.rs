//! Schedules leader checks, in which a client asks the Consul servers that it knows whether they have a Raft leader.
//! [`LeaderStatus`](super::LeaderStatus) has the rules for one server.
use std::time::{Duration, Instant};

use super::{Directory, Pick};
use crate::{
    ServerId,
    directory::{ListedServer, ServerList},
};

/// If a server has had calls in flight for this long, it is asked more often whether it has a Raft leader. Slow calls may mean that the
/// server is waiting for a leader.
const HELD_AFTER: Duration = Duration::from_millis(500);

impl Directory {
    /// Periodically asks every server in use whether it knows a leader, so that stale reads, blocking queries and streams move away from a
    /// server that is cut off from its leader.
    ///
    /// The servers must implement Consul's method `Status.Leader`. Without this option, checks begin only when a call fails with `No
    /// cluster leader`.
    #[must_use]
    pub fn with_leader_checks(self) -> Self {
        Self { checks_leaders: true, ..self }
    }

    /// Returns true if the directory was made [with leader checks](Self::with_leader_checks).
    pub(crate) fn checks_leaders(&self) -> bool {
        self.checks_leaders
    }

    /// Returns the servers that are due to be asked whether they have a Raft leader. A server that is alone in its list is never asked.
    ///
    /// Report each result to [`ended`](Self::ended), and then to [`leader_checked`](Self::leader_checked).
    pub(crate) fn leader_checks(&mut self, now: Instant) -> Vec<Pick> {
        let mut due = Vec::new();
        for list in self.datacenters.values_mut().flatten().filter(|list| list.servers.len() > 1) {
            list.leader_checks(self.checks_leaders, now, &mut due);
        }
        due
    }

    /// Records the result of a leader check. See [`LeaderStatus::checked`](super::LeaderStatus::checked) for `has_leader`.
    ///
    /// Returns true if the server is cut off from its leader, so that its blocking queries and streams should move to another server.
    pub(crate) fn leader_checked(&mut self, pick: &Pick, has_leader: Option<bool>, now: Instant) -> bool {
        let Some(list) = self.list_of(pick) else { return false };
        let Some(listed) = list.by_id(pick.id) else { return false };
        listed.leader.checked(has_leader, now);
        let own = listed.leader;
        list.mark_behind();
        list.alternatives().any(|other| own.is_cut_off(other))
    }

    /// Returns true if this server has no leader while another server of its datacenter has one.
    pub(crate) fn is_behind(&self, datacenter: &str, id: ServerId) -> bool {
        let lists = self.datacenters.get(datacenter).into_iter().flatten();
        lists.flat_map(|list| &list.servers).any(|listed| listed.id == id && listed.is_behind)
    }
}

impl ServerList {
    pub(crate) fn reported_no_leader(&mut self, id: ServerId, now: Instant) {
        if self.servers.len() > 1
            && let Some(listed) = self.by_id(id)
        {
            listed.leader.reported_no_leader(now);
            self.mark_behind();
        }
    }

    fn leader_checks(&mut self, has_routine_checks: bool, now: Instant, due: &mut Vec<Pick>) {
        // Do not ask a server whose circuit breaker is open whether it has a Raft leader, because the breaker already probes it. The
        // exception is a server at which blocking queries or streams still wait, since they may have to move.
        let matters = |listed: &ListedServer| !listed.health.is_left_out() || listed.usage.waiting > 0;
        // If a server has answered "no Raft leader" twice and no other server is known to have a leader, ask all servers, to find one that
        // the calls could move to.
        let stranded = || {
            self.servers
                .iter()
                .filter(|listed| matters(listed) && listed.leader.needs_alternative() && !listed.is_behind)
        };
        let is_searching = stranded().next().is_some();
        let is_search_urgent = stranded().any(|listed| listed.leader.is_urgent(now));
        for listed in self.servers.iter_mut().filter(|listed| matters(listed)) {
            let ListedServer { load, leader, usage, .. } = listed;
            let is_busy = load.in_flight > 0;
            let holds_calls = is_busy && *usage.busy_since.get_or_insert(now) + HELD_AFTER <= now;
            let is_in_use = has_routine_checks && (is_busy || usage.is_recent || usage.waiting > 0);
            let is_urgent = is_search_urgent || leader.is_urgent(now) || holds_calls && !leader.lacks_leader();
            if (is_in_use || is_searching || leader.lacks_leader()) && leader.begin_check(is_urgent, now) {
                usage.is_recent = false;
                due.push(Pick::new(self.area, listed, now));
            }
        }
    }
}
