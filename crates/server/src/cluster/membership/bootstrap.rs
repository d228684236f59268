//! `bootstrap_expect`: servers without data wait for each other, and then bootstrap a cluster together.
//!
//! Source: Consul 1.21.4, `server_serf.go`. If another server does not report whether it already belongs to a cluster, Consul gives up,
//! whereas proconsul keeps waiting.
use futures_util::future::join_all;
use proconsul_raft::{Configuration, Server};
use proconsul_services::autopilot::{Member, Presence};
use proconsul_structs::methods::status::Peers;

use super::{Membership, Warnings};
use crate::cluster::Bootstrap;

impl Membership {
    /// Returns once this server has a cluster, or knows that its datacenter has one.
    pub(super) async fn bootstrap(&self) {
        let Bootstrap::Expect(expected) = self.parts.config.bootstrap else { return };
        let (mut looks, mut warnings) = (self.looks(), Warnings::default());
        while !self.parts.config.read_replica && !self.parts.raft.has_state() {
            let Err(obstacle) = self.found(expected).await else { return };
            warnings.set([format!("the cluster is not bootstrapped yet: {obstacle}")]);
            looks.next().await;
        }
    }

    async fn found(&self, expected: u32) -> Result<(), String> {
        let founders = founders(self.members().to_vec(), expected)?;
        let others: Vec<_> = founders.iter().filter(|founder| founder.id != self.parts.raft.id()).collect();
        let answers = join_all(others.iter().map(|other| self.ask::<Peers>(other))).await;
        if answers.iter().flatten().any(|peers| !peers.is_empty()) {
            tracing::info!("the datacenter has a cluster; this server waits for its leader");
            return Ok(());
        }
        for (Member { name, .. }, answer) in others.into_iter().zip(answers) {
            answer.map_err(|error| {
                format!("{name} may have one, and does not answer; start it, or force it to leave: {error}")
            })?;
        }
        tracing::info!(servers = founders.len(), "found the expected servers; bootstrapping the cluster");
        let server = |Member { id, address, read_replica, .. }| Server { id, address, voter: !read_replica };
        match self.parts.raft.bootstrap(Configuration { servers: founders.into_iter().map(server).collect() }).await {
            // Another founder may have been quicker.
            Err(error) if !self.parts.raft.has_state() => Err(error.to_string()),
            _ => Ok(()),
        }
    }
}

/// Picks the servers of the first configuration.
///
/// # Errors
/// They are too few, or disagree on how to found the cluster.
fn founders(mut members: Vec<Member>, expected: u32) -> Result<Vec<Member>, String> {
    members.retain(|member| matches!(member.presence, Presence::Alive | Presence::Failed));
    for Member { name, expect, bootstrap, .. } in &members {
        if *bootstrap {
            return Err(format!("{name} has `bootstrap` set, so this server waits to be added by it"));
        } else if ![0, i64::from(expected)].contains(expect) {
            return Err(format!("{name} has bootstrap_expect = {expect}, this server {expected}; make them equal"));
        }
    }
    let voters = members.iter().filter(|member| !member.read_replica).count();
    if voters < expected as usize {
        return Err(format!("{voters} of {expected} expected servers are known; join the others"));
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn founders_are_enough_voters_that_agree() {
        let server = || Member { name: "s".into(), expect: 3, ..Member::default() };
        let too_few = Err("2 of 3 expected servers are known; join the others");
        for (third, expected) in [
            (server(), Ok(3)),
            (Member { expect: 0, ..server() }, Ok(3)),
            (Member { read_replica: true, ..server() }, too_few),
            (Member { presence: Presence::Left, expect: 5, ..server() }, too_few),
            (Member { expect: 5, ..server() }, Err("s has bootstrap_expect = 5, this server 3; make them equal")),
            (
                Member { bootstrap: true, ..server() },
                Err("s has `bootstrap` set, so this server waits to be added by it"),
            ),
        ] {
            let found = founders(vec![server(), server(), third.clone()], 3);
            assert_eq!(found.as_ref().map(Vec::len).map_err(String::as_str), expected, "{third:?}");
        }
    }
}
