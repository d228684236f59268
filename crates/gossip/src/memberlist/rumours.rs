//! SWIM's alive, suspect and dead messages.
//!
//! Each carries an incarnation number, and the higher number wins. Only a member itself raises its incarnation, which
//! is how it refutes a suspicion: its new alive message overrides every earlier message about it.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use proconsul_members::internal::VersionBytes;

use super::{MemberRecord, Memberlist, Timer};
use crate::{
    broadcasts::Ticket,
    config::Config,
    delegate::{Change, Delegate},
    message::{Alive, Dead, Kind, Suspect, encode, read_address},
    node::{META_BYTES_MAX, Node, State, Versions},
    shared_node::SharedNode,
    suspicion::{Suspicion, SuspicionTimes},
    trouble::Refusal,
};

impl<D: Delegate> Memberlist<D> {
    /// Handles an alive message that arrived from the address `from`.
    pub(super) fn alive(&mut self, from: SocketAddr, alive: &Alive<'_>, now: Instant) {
        let own = self.is_own(&alive.node);
        if own && self.has_left {
            return; // refuting it would make this member alive again after its leave
        }
        let known = self.table.get(&alive.node);
        // Gossip repeats each message many times, so return early for one that is already known.
        let is_old = |known: &MemberRecord| alive.incarnation <= known.incarnation && is_same_place(&known.node, alive);
        if !own && known.is_some_and(is_old) {
            return;
        }
        let node = match self.announced(alive, now) {
            Ok(node) => node,
            Err(refusal) => return self.troubles.note(from.ip(), Some(&alive.node), refusal, now),
        };
        let Some(known) = known else { return self.joined(node, alive.incarnation, from, now) };
        let mut replaces = false;
        if !is_same_place(&known.node, alive) {
            // The name is known with another address. It may move only if its owner has left or has long been dead.
            // Otherwise two members claim the same name.
            let reclaim = self.config.dead_node_reclaim;
            let is_long_dead = !reclaim.is_zero() && self.table.epoch.since(known.since, now) > reclaim;
            replaces = known.state == State::Left || (known.state == State::Dead && is_long_dead);
            if !replaces {
                let [known, other] = [&known.node, &node].map(Node::from);
                let refusal = Refusal::Name { name: known.name.to_string(), known: known.socket().to_string() };
                self.troubles.note(other.address, Some(&known.name), refusal, now);
                return self.delegate.conflict(&known, &other, now);
            }
        }
        if own {
            return self.refute_alive(&node, alive.incarnation);
        }
        if alive.incarnation > known.incarnation || replaces {
            self.set_alive(node, alive.incarnation, None, now);
        }
    }

    /// Reads an alive message, and checks that the member may be in the pool.
    fn announced(&self, alive: &Alive<'_>, now: Instant) -> Result<SharedNode, Refusal> {
        let address = read_address(&alive.addr).ok_or(Refusal::Malformed)?;
        if !self.config.allows(address) {
            return Err(Refusal::Network);
        }
        if alive.meta.len() > META_BYTES_MAX {
            return Err(Refusal::TooLong(META_BYTES_MAX));
        }
        let versions = Versions::read(&alive.vsn).ok_or_else(|| Refusal::Versions("it names none".into()))?;
        if versions.min == 0 || versions.max == 0 || versions.min > versions.max {
            return Err(Refusal::Versions(format!("{} to {}", versions.min, versions.max)));
        }
        // A joining member checks the versions of the whole pool. So a single incompatible member would keep everyone
        // else from joining.
        if !self.is_own(&alive.node) && self.agreement.with(versions).is_none() {
            return Err(Refusal::Versions(format!("the pool does not agree with {versions}")));
        }
        let port = if alive.port == 0 { self.identity.address.port() } else { alive.port };
        let node = SharedNode::new(&alive.node, address, port, &alive.meta, versions);
        let known = self.table.get(&alive.node).map(|member| &member.node);
        if !known.is_some_and(|known| *known.meta() == *alive.meta && known.versions() == versions) {
            self.delegate.admit(&[((&node).into(), State::Alive)], now).map_err(Refusal::Rule)?;
        }
        Ok(node)
    }

    fn joined(&mut self, node: SharedNode, incarnation: u32, from: SocketAddr, now: Instant) {
        if self.table.len() >= self.config.members_max {
            let refusal = Refusal::Full(self.config.members_max);
            return self.troubles.note(from.ip(), None, refusal, now);
        }
        self.set_alive(node, incarnation, None, now);
    }

    /// Marks a member as alive, and gossips its alive message.
    pub(super) fn set_alive(&mut self, node: SharedNode, incarnation: u32, ticket: Option<Ticket>, now: Instant) {
        self.agreement = self.agreement.with(node.versions()).unwrap_or(self.agreement);
        let node = match &self.config.interner {
            Some(interner) => interner.share(node),
            None => node,
        };
        self.broadcast(node.name(), alive_message(&node, incarnation), ticket);
        self.counts.alive += 1;
        self.end_suspicion(node.name());
        let since = self.table.epoch.moment(now);
        let change = match self.table.get_mut(node.name()) {
            None => {
                let member = MemberRecord { node: node.clone(), since, incarnation, state: State::Alive };
                self.table.insert(member, &mut self.random);
                Some(Change::Joined)
            }
            Some(member) => {
                let updated = member.node.meta() != node.meta();
                // Keep the stored record if it is equal. Serf's member list points to the same allocation, so replacing it would double the
                // memory.
                if member.node != node {
                    member.node = node.clone();
                }
                member.incarnation = incarnation;
                let before = std::mem::replace(&mut member.state, State::Alive);
                if before != State::Alive {
                    member.since = since;
                }
                if before.is_gone() { Some(Change::Joined) } else { updated.then_some(Change::Updated) }
            }
        };
        if let Some(change) = change {
            self.delegate.changed_shared(change, &node, now);
        }
    }

    fn end_suspicion(&mut self, name: &str) {
        if let Some(suspicion) = self.suspicions.remove(name) {
            self.timers.cancel(suspicion.timer);
        }
    }

    /// Refutes an alive message about this member that has a newer incarnation or other metadata, as a message from
    /// before a restart can. An echo of this member's own message is ignored.
    fn refute_alive(&mut self, node: &SharedNode, incarnation: u32) {
        let Some(member) = self.table.get(node.name()) else { return };
        let is_same = node.meta() == member.node.meta() && node.versions() == member.node.versions();
        let is_echo = incarnation == member.incarnation && is_same;
        if incarnation >= member.incarnation && !is_echo {
            self.refute(incarnation);
        }
    }

    /// Gossips an alive message for this member with an incarnation above `accused`. Having to refute suggests that
    /// this member is slow, so it also worsens the health score (Lifeguard).
    fn refute(&mut self, accused: u32) {
        self.incarnation = self.incarnation.max(accused).saturating_add(1);
        self.awareness.worsen(1);
        let own = Arc::clone(&self.identity.name);
        let incarnation = self.incarnation;
        if let Some(member) = self.table.get_mut(&own) {
            member.incarnation = incarnation;
            let message = alive_message(&member.node, incarnation);
            self.broadcast(&own, message, None);
        }
    }

    /// Handles the message that the member `from` suspects the member `name`.
    pub(super) fn suspect(&mut self, name: &str, from: &str, incarnation: u32, now: Instant) {
        let (own, since) = (self.is_own(name), self.table.epoch.moment(now));
        let (members, interval) = (self.table.len(), self.config.probe_interval);
        let Some(member) = self.table.get_mut(name).filter(|member| incarnation >= member.incarnation) else { return };
        let message = || encode(Kind::Suspect, &Suspect { incarnation, node: name.into(), from: from.into() });
        if let Some(suspicion) = self.suspicions.get_mut(name) {
            // An independent confirmation shortens the timeout and is gossiped further. A repeated one is dropped.
            let Some(at) = suspicion.confirm(from) else { return };
            self.timers.cancel(suspicion.timer);
            suspicion.timer = self.timers.set(at, Timer::Suspicion(name.into()));
            return self.broadcast(name, message(), None);
        }
        if member.state != State::Alive {
            return;
        }
        if own {
            return self.refute(incarnation);
        }
        let Config { suspicion_mult, suspicion_max_timeout_mult, .. } = self.config;
        let times = SuspicionTimes::new(suspicion_mult, suspicion_max_timeout_mult, members, interval);
        member.incarnation = incarnation;
        member.state = State::Suspect;
        member.since = since;
        self.counts.suspect += 1;
        let timer = self.timers.set(now + times.first(), Timer::Suspicion(name.into()));
        self.suspicions.insert(name.into(), Suspicion::new(timer, from.into(), times, now));
        self.broadcast(name, message(), None);
    }

    /// Declares a suspected member dead, because it has not refuted the suspicion in time.
    pub(super) fn suspicion_over(&mut self, name: &str, now: Instant) {
        let Some(member) = self.table.get(name).filter(|member| member.state == State::Suspect) else { return };
        let (incarnation, own) = (member.incarnation, Arc::clone(&self.identity.name));
        self.dead(name, &own, incarnation, None, now);
    }

    /// Handles the message of `from` that the member `name` is dead. If a member says that about itself, it has left.
    pub(super) fn dead(&mut self, name: &str, from: &str, incarnation: u32, ticket: Option<Ticket>, now: Instant) {
        let (own, since) = (self.is_own(name), self.table.epoch.moment(now));
        if self.table.get(name).is_none_or(|member| incarnation < member.incarnation) {
            return;
        }
        self.end_suspicion(name);
        let Some(member) = self.table.get_mut(name).filter(|member| !member.state.is_gone()) else { return };
        if own && !self.has_left {
            return self.refute(incarnation);
        }
        let left = name == from;
        member.incarnation = incarnation;
        member.state = if left { State::Left } else { State::Dead };
        member.since = since;
        let node = member.node.clone();
        self.counts.dead += 1;
        let dead = Dead { incarnation, node: name.into(), from: from.into() };
        self.broadcast(name, encode(Kind::Dead, &dead), ticket);
        self.delegate.changed_shared(if left { Change::Left } else { Change::Failed }, &node, now);
    }
}

fn is_same_place(known: &SharedNode, alive: &Alive<'_>) -> bool {
    alive.port == known.port() && *alive.addr == *known.address_bytes()
}

fn alive_message(node: &SharedNode, incarnation: u32) -> Vec<u8> {
    let alive = Alive {
        incarnation,
        node: node.name().into(),
        addr: node.address_bytes().into(),
        port: node.port(),
        meta: node.meta().into(),
        vsn: node.version_bytes().into(),
    };
    encode(Kind::Alive, &alive)
}
