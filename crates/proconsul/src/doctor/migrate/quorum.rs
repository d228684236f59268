//! Decides whether the cluster keeps its quorum while this server is stopped.
use std::time::Duration;

use anyhow::{Result, ensure};
use proconsul_server::{
    Bootstrap,
    internal::{VoterStatus, ask_voters},
};
use proconsul_tls::Tls;
use serde_json::Value;

use crate::{
    api::{Client, Fields, Request},
    config::Loaded,
    doctor::finding::{Cause, Finding, problem, warning},
};

/// Longest silence of the leader at a ready voter. Heartbeats are at most a second apart, at the highest `raft_multiplier`. A follower goes
/// on naming a lost leader for up to 20 seconds, and autopilot's last view of it is as old.
const CONTACT_AGE_MAX: Duration = Duration::from_millis(1500);

/// The voters that the cluster has, and those that it should have. Consul's autopilot removes a stopped server within seconds, so the
/// Raft configuration alone makes a damaged cluster of three look like a healthy cluster of two.
#[derive(Debug, Default)]
struct Voters {
    /// Number of voters in the Raft configuration.
    count: usize,
    /// `bootstrap_expect`, or 0.
    expected: usize,
    /// Number of the other voters that are healthy, and follow the leader.
    ready: usize,
    /// The remaining other voters, each with the reason.
    unready: Vec<String>,
    /// Servers that gossip knows and that have no vote, except read replicas.
    without_vote: Vec<String>,
    /// The token does not show all members, so `without_vote` may be incomplete.
    are_members_hidden: bool,
}

pub(super) async fn examine(
    loaded: &Loaded,
    tls: &Tls,
    agent: &Client,
    members: &[Value],
    leader: &str,
) -> Option<Finding> {
    match Voters::gather(loaded, tls, agent, members, leader).await {
        Ok(voters) => voters.judge(),
        Err(error) => Some(problem(
            Cause::NotExamined,
            format!("the servers' health is not known: {error:#}"),
            "give a --token with operator:read, and all the flags that Consul runs with",
        )),
    }
}

impl Voters {
    async fn gather(loaded: &Loaded, tls: &Tls, agent: &Client, members: &[Value], leader: &str) -> Result<Self> {
        let node = loaded.server.node_name.as_str();
        let configuration = agent.json(Request::get("/v1/operator/raft/configuration")).await?;
        let servers = configuration["Servers"].items();
        ensure!(servers.iter().any(|server| server["Node"] == node), "the Raft configuration has no server {node}");
        // An unhealthy cluster has status 429, with the same body.
        let health: Value = agent.send(Request::get("/v1/operator/autopilot/health")).await?.json().unwrap_or_default();
        let is_healthy =
            |voter: &Value| health["Servers"].items().iter().any(|it| it["ID"] == voter["ID"] && it["Healthy"] == true);

        let voters: Vec<_> = servers.iter().filter(|server| server["Voter"] == true).collect();
        let addresses: Vec<_> = voters.iter().map(|voter| voter["Address"].text()).collect();
        let statuses = Box::pin(ask_voters(&loaded.server, tls, &addresses)).await;
        let last_term = statuses.iter().flatten().map(|status| status.last_term).max();
        let mut found = Self { count: voters.len(), ..Self::default() };
        for (voter, status) in voters.iter().zip(&statuses).filter(|(voter, _)| voter["Node"] != node) {
            let reason = match status {
                Err(error) => Some(error.as_str()),
                Ok(status) => why_unready(status, leader, last_term),
            };
            match reason.or_else(|| (!is_healthy(voter)).then_some("autopilot does not report it as healthy")) {
                Some(reason) => found.unready.push(format!("{} ({reason})", voter["Node"].text())),
                None => found.ready += 1,
            }
        }

        let known = members
            .iter()
            .filter(|member| member["Tags"]["role"] == "consul" && member["Tags"]["read_replica"].is_null());
        found.expected = match loaded.cluster.as_ref().map(|cluster| cluster.config.bootstrap) {
            Some(Bootstrap::Expect(count)) => count as usize,
            _ => known.clone().filter_map(|member| member["Tags"]["expect"].text().parse().ok()).max().unwrap_or(0),
        };
        let without_vote = known.filter(|member| voters.iter().all(|voter| voter["Node"] != member["Name"]));
        found.without_vote = without_vote.map(|member| member["Name"].text().to_owned()).collect();
        found.are_members_hidden =
            voters.iter().any(|voter| members.iter().all(|member| member["Name"] != voter["Node"]));
        Ok(found)
    }

    fn judge(&self) -> Option<Finding> {
        let Self { count, expected, ready, unready, without_vote, are_members_hidden } = self;
        let size = *count.max(expected);
        let has_quorum = *ready > size / 2;
        let change = if !unready.is_empty() {
            format!("wait for these voters: {}", unready.join(", "))
        } else if count < expected {
            format!(
                "only {count} servers vote: start the others. If the cluster has shrunk for good, lower bootstrap_expect"
            )
        } else if has_quorum {
            return None;
        } else if !without_vote.is_empty() {
            format!(
                "wait until these servers vote, or forget them with `consul force-leave -prune`: {}",
                without_vote.join(", ")
            )
        } else if *are_members_hidden && *count > 1 {
            "give a --token with node:read for all servers, which shows whether a server is missing".to_owned()
        } else {
            let what = "the cluster has no leader while this server is stopped";
            return Some(warning(Cause::NoTolerance, what, "plan for an outage of a few seconds"));
        };
        let what = format!("without this server, {ready} of {size} voters are ready");
        Some(if has_quorum {
            warning(Cause::NoTolerance, what, change)
        } else {
            problem(Cause::NoTolerance, what + ", which is no quorum", change)
        })
    }
}

/// Returns why a voter could not take part in a commit now, by its own report. `last_term` is the highest that any voter has.
fn why_unready(status: &VoterStatus, leader: &str, last_term: Option<u64>) -> Option<&'static str> {
    if status.leader != leader {
        Some("it does not follow the leader")
    } else if status.last_contact.is_none() {
        Some("it has not caught up with the leader since its start")
    } else if status.last_contact > Some(CONTACT_AGE_MAX) {
        Some("it has lost contact with the leader")
    } else if Some(status.last_term) != last_term {
        Some("its log is behind")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::Severity::{Problem, Warning};

    #[test]
    fn a_voter_is_ready_only_with_the_leaders_term_and_a_recent_contact() {
        for (leader, last_term, contact_ms, is_ready) in [
            ("a", 2, Some(0), true),
            ("a", 2, Some(900), true),
            ("a", 2, Some(4000), false),
            ("a", 2, None, false),
            ("a", 1, Some(0), false),
            ("", 2, Some(0), false),
        ] {
            let last_contact = contact_ms.map(Duration::from_millis);
            let status = VoterStatus { leader: leader.to_owned(), last_term, last_contact };
            assert_eq!(why_unready(&status, "a", Some(2)).is_none(), is_ready, "{status:?}");
        }
    }

    #[test]
    fn a_stop_that_costs_the_quorum_is_accepted_only_in_a_whole_cluster_of_one_or_two() {
        let whole = |count| Voters { count, ready: count - 1, ..Voters::default() };
        let one = || vec!["s".to_owned()];
        for (voters, expected) in [
            (whole(1), Some(Warning)),
            (whole(2), Some(Warning)),
            (whole(3), None),
            (Voters { without_vote: one(), ..whole(3) }, None),
            (Voters { ready: 1, unready: one(), ..whole(3) }, Some(Problem)),
            (Voters { ready: 3, unready: one(), ..whole(5) }, Some(Warning)),
            (Voters { expected: 3, ..whole(2) }, Some(Problem)),
            (Voters { without_vote: one(), ..whole(2) }, Some(Problem)),
            (Voters { are_members_hidden: true, ..whole(2) }, Some(Problem)),
            (Voters { expected: 5, ..whole(4) }, Some(Warning)),
            (Voters { expected: 5, ..whole(3) }, Some(Problem)),
        ] {
            assert_eq!(voters.judge().map(|finding| finding.severity), expected, "{voters:?}");
        }
    }
}
