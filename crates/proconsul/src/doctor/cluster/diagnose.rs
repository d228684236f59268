//! Findings about a cluster.
use std::collections::BTreeSet;

use proconsul_structs::operator::SerfStatus;

use super::{Facts, Failure, Peer, stored_only, versions};
use crate::doctor::finding::{Cause, Finding, note, problem, warning};

/// Words in the error with which a proconsul server withholds its figures, so that Consul's autopilot gives it no vote.
const WITHHELD: &str = "withholds its Raft stats";

/// Words in the error of a proconsul server whose id has changed.
const ID_MISMATCH: &str = "is not part of the Raft configuration";

/// Lists the findings, the most severe first.
pub(super) fn diagnose(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::from_iter(of_quorum(facts));
    findings.extend(facts.peers.iter().filter_map(|peer| of_peer(facts, peer)));
    findings.extend(changed_ids(facts).into_iter().map(|text| {
        let (what, change) = text.split_once(": ").unwrap_or((text, ""));
        problem(Cause::NodeIdChanged, what, change)
    }));
    findings.extend(of_acls(facts));
    findings.extend(versions::diagnose(&facts.agents, &facts.newer_addresses));
    findings.extend(stored_only::diagnose(&facts.stored_only));
    findings.extend_from_slice(&facts.of_records);
    findings.extend(facts.unanswered.iter().map(|error| problem(Cause::NotExamined, error, "")));
    findings.extend(facts.duties.iter().flatten().map(|duty| {
        let what = format!("the cluster uses {}: if proconsul leads, {}", duty.name, duty.consequence);
        warning(Cause::DutyMissing, what, "keep Consul servers as voters")
    }));
    findings.extend(facts.spellings.iter().map(|spellings| {
        let names: Vec<_> = spellings.iter().map(|name| format!("{:?}", name.to_str_lossy())).collect();
        let what = format!("the services {} differ only in letter case, so lookups mix them", names.join(" and "));
        warning(Cause::TwoSpellings, what, "keep one spelling: remove or rename the other instances and config entries")
    }));
    findings.sort_by_key(|finding| finding.severity);
    findings
}

/// Errors of the servers whose id has changed. Each has the remedy.
fn changed_ids(facts: &Facts) -> BTreeSet<&str> {
    let failures = facts.peers.iter().map(|peer| &peer.failure).chain([&facts.own_failure]).flatten();
    let texts = failures.filter_map(|failure| match failure {
        Failure::Refused(text) if text.contains(ID_MISMATCH) => Some(text.as_str()),
        _ => None,
    });
    texts.collect()
}

fn of_acls(facts: &Facts) -> impl Iterator<Item = Finding> {
    let is_enabled_somewhere = facts.peers.iter().any(|peer| peer.acls == Some(true));
    facts.peers.iter().filter(move |peer| is_enabled_somewhere && peer.acls == Some(false)).map(|peer| {
        let (node, address) = (&peer.server.node, &peer.server.address);
        let what = format!("{node} ({address}) runs without acl.enabled, unlike other servers, and checks no token");
        problem(Cause::AclsNotEnforced, what, "give all servers the same acl block, and restart them one at a time")
    })
}

fn of_quorum(facts: &Facts) -> Option<Finding> {
    let voters = facts.voters().count();
    if facts.peers.is_empty() {
        let change =
            "start as many servers as bootstrap_expect says; `proconsul members` shows whom retry_join has found";
        Some(problem(Cause::NoCluster, "the server is in no cluster yet", change))
    } else if facts.leader().is_none() {
        let what = "the server knows no leader, which needs a majority of the voters";
        let change = if !changed_ids(facts).is_empty() {
            "give each server the id that it had"
        } else if facts.peers.iter().any(|peer| matches!(peer.failure, Some(Failure::Unreachable))) {
            "start the voters that are down; if they are lost, see peers.json in docs/run/operator.md"
        } else {
            "every server answers: read their logs, and check that they reach each other and have the ids that they had"
        };
        Some(problem(Cause::NoLeader, what, change))
    } else if facts.tolerance() == 0 {
        Some(warning(Cause::NoTolerance, "the next failure of a voter stops the cluster", "run 3 or 5 healthy voters"))
    } else {
        let what = format!("{voters} voters tolerate no more failures than {}", voters - 1);
        voters.is_multiple_of(2).then(|| note(Cause::EvenVoters, what, ""))
    }
}

fn of_peer(facts: &Facts, peer: &Peer) -> Option<Finding> {
    let name = format!("{} ({})", peer.server.node, peer.server.address);
    let start =
        format!("start it; if it is gone for good: proconsul operator raft remove-peer --id {}", peer.server.id);
    let (why, change) = match (&peer.failure, &peer.health) {
        _ if peer.is_healthy() => return None,
        (Some(Failure::Refused(text)), _) if text.contains(WITHHELD) => {
            let what = format!("{name} asks for no vote, and so Consul's autopilot calls it unhealthy");
            return Some(note(
                Cause::VoteDeclined,
                what,
                "--mixed-cluster-role voter gives it one, unless it is a read replica",
            ));
        }
        (Some(Failure::Refused(text)), _) if text.contains(ID_MISMATCH) => return None,
        (Some(Failure::Refused(text)), _) => (format!("answers: {text}"), "see its log"),
        (Some(Failure::Unreachable), _) if facts.leader().is_none() => ("does not answer".to_owned(), "start it"),
        (Some(Failure::Unreachable), _) => ("does not answer".to_owned(), start.as_str()),
        (None, None) => return None,
        (None, Some(health)) if health.serf_status != SerfStatus::ALIVE => (
            "answers, but gossip does not find it alive".to_owned(),
            "`proconsul doctor HOST:PORT` tests its gossip ports",
        ),
        (None, Some(_)) if peer.never_heard_leader() => (
            "has not caught up with a leader since its start".to_owned(),
            "unless it has just started, read its log and the leader's: it may reject the leader",
        ),
        (None, Some(health)) => {
            let lag = |behind| {
                format!("is {behind} entries behind, and last heard from the leader {} ago", health.last_contact)
            };
            let why = facts
                .behind(peer)
                .map_or_else(|| "has not reported its last log index to the leader yet".to_owned(), lag);
            (why, "wait while it catches up; if it does not, check its disk and its network")
        }
    };
    Some(problem(Cause::ServerUnhealthy, format!("{name} {why}"), change))
}

#[cfg(test)]
mod tests {
    use proconsul_services::duties::LACKING;
    use proconsul_structs::operator::{AutopilotServerHealth, RaftServer};

    use super::*;

    /// A letter for each server: Leader, Voter, Down, Slow, Withholding.
    fn cluster(letters: &str) -> Facts {
        let peer = |letter| Peer {
            server: RaftServer { leader: letter == 'L', voter: letter != 'W', ..RaftServer::default() },
            health: letters.contains('L').then(|| AutopilotServerHealth {
                healthy: "LV".contains(letter),
                serf_status: SerfStatus::ALIVE,
                last_index: if letter == 'S' { 100 } else { 900 },
                ..AutopilotServerHealth::default()
            }),
            failure: match letter {
                'D' => Some(Failure::Unreachable),
                'W' => Some(Failure::Refused(format!("it {WITHHELD}"))),
                _ => None,
            },
            acls: None,
        };
        Facts { peers: letters.chars().map(peer).collect(), ..Facts::default() }
    }

    fn causes(facts: &Facts) -> String {
        diagnose(facts).iter().map(|finding| finding.cause.label()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_shape_of_a_cluster_has_its_findings() {
        for (letters, expected) in [
            ("LVV", ""),
            ("", "no-cluster"),
            ("L", "no-tolerance"),
            ("LVVV", "even-voters"),
            ("LVVW", "vote-declined"),
            ("LVD", "server-unhealthy no-tolerance"),
            ("LVVVS", "server-unhealthy"),
            ("VDD", "no-leader server-unhealthy server-unhealthy"),
        ] {
            assert_eq!(causes(&cluster(letters)), expected, "{letters}");
        }
        assert!(diagnose(&cluster("LVS"))[0].what.contains("is 800 entries behind"));
    }

    #[test]
    fn a_server_that_never_heard_the_leader_has_no_negative_time() {
        let mut facts = cluster("LVS");
        facts.peers[2].health.as_mut().unwrap().last_contact.0 = -1;
        assert!(diagnose(&facts)[0].what.contains("has not caught up with a leader since its start"));
        assert!(!super::super::text(&facts).contains("-1ns"));
    }

    #[test]
    fn only_voters_that_are_down_are_to_be_started() {
        assert!(diagnose(&cluster("VDD"))[0].change.contains("start the voters"));
        assert!(!diagnose(&cluster("VVV"))[0].change.contains("start the voters"));
    }

    #[test]
    fn duties_are_warnings_and_an_unanswered_question_is_a_problem() {
        let facts = Facts { duties: Some(vec![&LACKING[0]]), unanswered: vec!["denied".into()], ..cluster("LVV") };
        assert_eq!(causes(&facts), "not-examined duty-missing");
    }
}
