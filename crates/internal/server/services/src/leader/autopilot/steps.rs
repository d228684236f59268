//! Changes of Raft's configuration.
use super::{Autopilot, FAILED_SERVER_GRACE, Member, Observation, Peer, Presence};

/// Number of responding voters from which a failed server gets no grace. Three voters tolerate a further failure on
/// their own, while failed voters that pile up beside them cost the quorum.
const VOTERS_WITHOUT_GRACE: usize = 3;

/// Action of a leader about one server.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// Gives a server of the configuration the member's new address. It keeps its vote.
    Move(&'a Member),
    /// Removes the server.
    Remove(&'a Peer, Removal),
    /// Gives the server a vote.
    Promote(&'a Peer),
    /// Adds the member without a vote.
    Add(&'a Member),
    /// Leaves the first member out, since both are set to found a cluster alone.
    BootstrapConflict(&'a Member, &'a Member),
}

/// Reason for the removal of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// It has left the gossip pool, or the pool has forgotten it.
    Left,
    /// A server with another id has its address.
    AddressTaken,
    /// It has failed, and another server has got a vote since.
    Replaced,
    /// It has failed, and either three other voters respond or it was silent for [`FAILED_SERVER_GRACE`].
    Failed,
}

impl Autopilot {
    /// Lists the steps that are due after [`observe`](Self::observe) took `seen`, the most urgent first. Each is safe alone:
    /// a leader takes one, and observes again.
    pub fn steps<'a>(&self, seen: &'a Observation) -> Vec<Step<'a>> {
        if seen.leading.is_none() {
            return Vec::new();
        }
        let at_free_address =
            living(seen).filter(|member| seen.peers.iter().all(|peer| peer.address != member.address));
        let (moved, new): (Vec<_>, _) = at_free_address.partition(|member| seen.peer(&member.id).is_some());
        let removable = seen.peers.iter().filter(|peer| peer.id != seen.leader && leaves_a_quorum(peer, seen));
        let removals = removable.filter_map(|peer| Some(Step::Remove(peer, self.removal(peer, seen)?)));
        let promotions = seen.peers.iter().filter(|peer| self.has_earned_a_vote(peer, seen)).map(Step::Promote);
        let additions =
            new.into_iter().filter(|new| !self.held_off.contains_key(&new.id)).map(|new| addition(new, seen));
        moved.into_iter().map(Step::Move).chain(removals).chain(promotions).chain(additions).collect()
    }

    fn removal(&self, peer: &Peer, seen: &Observation) -> Option<Removal> {
        let history = self.histories.get(&peer.id)?;
        let mut residents = living(seen).filter(|member| member.address == peer.address).peekable();
        if history.member.as_ref().is_some_and(|member| member.presence == Presence::Left) {
            return Some(Removal::Left);
        } else if residents.peek().is_some() && residents.all(|member| member.id != peer.id) {
            return Some(Removal::AddressTaken);
        }
        let silence = seen.now.duration_since(history.silent_since?);
        let is_needed = peer.voter && (other_voters(peer, seen).count() as u64) < seen.config.min_quorum;
        if seen.is_alive(&peer.id) || !seen.config.cleanup_dead_servers || is_needed {
            None
        } else if self.histories.values().any(|other| other.replaces(history)) {
            Some(Removal::Replaced)
        } else {
            let has_grace = silence < FAILED_SERVER_GRACE && other_responding_voters(peer, seen) < VOTERS_WITHOUT_GRACE;
            (!has_grace).then_some(Removal::Failed)
        }
    }

    fn has_earned_a_vote(&self, peer: &Peer, seen: &Observation) -> bool {
        let stabilisation = seen.config.server_stabilization_time.positive().unwrap_or_default();
        let healthy_since = self.histories.get(&peer.id).and_then(|history| history.healthy_since);
        !peer.voter
            && peer.answers
            && living(seen).any(|member| member.id == peer.id && !member.read_replica)
            && healthy_since.is_some_and(|since| seen.now.duration_since(since) >= stabilisation)
    }
}

fn living(seen: &Observation) -> impl Iterator<Item = &Member> {
    seen.members.iter().filter(|member| member.presence == Presence::Alive)
}

fn other_voters<'a>(peer: &'a Peer, seen: &'a Observation) -> impl Iterator<Item = &'a Peer> {
    seen.peers.iter().filter(|other| other.voter && other.id != peer.id)
}

fn other_responding_voters(peer: &Peer, seen: &Observation) -> usize {
    other_voters(peer, seen).filter(|voter| voter.answers).count()
}

/// True if a majority of the other voters answers, so that the server's removal can be committed.
fn leaves_a_quorum(peer: &Peer, seen: &Observation) -> bool {
    other_responding_voters(peer, seen) > other_voters(peer, seen).count() / 2
}

fn addition<'a>(new: &'a Member, seen: &'a Observation) -> Step<'a> {
    let conflicts =
        |other: &&Member| new.bootstrap && other.bootstrap && other.id != new.id && other.presence != Presence::Left;
    seen.members.iter().find(conflicts).map_or(Step::Add(new), |other| Step::BootstrapConflict(new, other))
}
