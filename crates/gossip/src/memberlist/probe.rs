//! SWIM's failure detector. Members are pinged in turn over UDP. If no ack arrives in time, other members are asked to
//! ping the target, and it is pinged over TCP too. If all of that fails, the target is suspected.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use bytes::Bytes;

use super::{Memberlist, StreamPurpose, Timer};
use crate::{
    delegate::Delegate,
    message::{Ack, IndirectPing, Kind, Nack, Ping, Suspect, address_bytes, encode, read_address, source},
    node::{Agreement, Node, State},
    packet::compound,
    shared_node::SharedNode,
    timers::TimerId,
    trouble::{FailedProbe, Refusal, TcpProbe},
};

/// The maximum number of concurrent indirect probes on behalf of other members. Further requests are dropped.
pub const RELAYS_MAX: usize = 1024;

/// A probe in progress.
#[derive(Debug)]
pub(super) struct ActiveProbe {
    number: u32,
    node: SharedNode,
    incarnation: u32,
    sent: Instant,
    /// Time by which the member must have answered.
    deadline: Instant,
    /// Progress of the indirect probes, or `None` while the direct probe has not timed out.
    indirect: Option<Indirect>,
    /// The timeouts of the probe. An ack cancels them, so that they do not wake an idle member.
    timers: [TimerId; 2],
}

#[derive(Debug)]
struct Indirect {
    asked: usize,
    /// Number of the members asked for an indirect probe that will send a nack if they get no ack.
    reporting: usize,
    nacks: usize,
    tcp: TcpProbe,
}

/// An indirect probe on behalf of another member.
#[derive(Debug)]
pub(super) struct Relay {
    /// Sequence number of the requester's probe.
    number: u32,
    to: SocketAddr,
    name: Option<Arc<str>>,
    /// The requester wants a nack if the target does not respond.
    nack: bool,
}

impl<D: Delegate> Memberlist<D> {
    /// Probes the next member in turn, or remembers to do so when the present probe is over.
    pub(super) fn probe_next(&mut self, now: Instant) {
        if self.probe.is_some() {
            self.probe_is_due = true;
            return;
        }
        for _ in 0..=self.table.len() {
            // A round is complete. Drop the members that have long been gone, and shuffle the rest: SWIM's randomized
            // round robin limits the time until a failed member is probed.
            if self.next_probe >= self.table.len() {
                self.next_probe = 0;
                let (epoch, to_the_dead) = (self.table.epoch, self.config.gossip_to_the_dead);
                let is_kept = |since| epoch.since(since, now) <= to_the_dead;
                self.table.shuffle(|member| !member.state.is_gone() || is_kept(member.since), &mut self.random);
                let versions = self.table.iter().map(|member| member.node.versions());
                self.agreement = versions.fold(Agreement::default(), |all, one| all.with(one).unwrap_or(all));
                self.failed_probes.retain(|name, _| self.table.get(name).is_some());
            }
            let place = self.next_probe;
            self.next_probe += 1;
            let probed =
                self.table.at(place).filter(|member| !member.state.is_gone() && !self.is_own(member.node.name()));
            if let Some(member) = probed {
                let (node, incarnation, state) = (member.node.clone(), member.incarnation, member.state);
                return self.probe(node, incarnation, state, now);
            }
        }
    }

    fn probe(&mut self, node: SharedNode, incarnation: u32, state: State, now: Instant) {
        let number = self.next_sequence();
        let ping = encode(Kind::Ping, &self.ping(number, node.name()));
        if state == State::Alive {
            self.send(node.socket(), Some(node.name()), ping);
        } else {
            // A suspected member learns of the suspicion with the probe, so that it can refute it at once (Lifeguard's
            // buddy system).
            let suspect = Suspect { incarnation, node: node.name().into(), from: (&*self.identity.name).into() };
            let messages = [Bytes::from(ping), Bytes::from(encode(Kind::Suspect, &suspect))];
            self.send_packet(&node, compound(&messages));
        }
        let deadline = now + self.awareness.scale(self.config.probe_interval);
        let timers = [
            self.timers.set(now + self.config.probe_timeout, Timer::ProbeLate(number)),
            self.timers.set(deadline, Timer::ProbeOver(number)),
        ];
        self.probe = Some(ActiveProbe { number, node, incarnation, sent: now, deadline, indirect: None, timers });
    }

    fn ping<'a>(&'a self, number: u32, node: &'a str) -> Ping<'a> {
        let own = self.identity.address;
        Ping {
            seq_no: number,
            node: node.into(),
            source_addr: address_bytes(own.ip()).into(),
            source_port: own.port(),
            source_node: (&*self.identity.name).into(),
        }
    }

    /// Asks other members to probe the target, and also probes it over TCP. That distinguishes lost UDP packets from a
    /// failed member.
    pub(super) fn probe_indirectly(&mut self, number: u32, now: Instant) {
        let Some(probe) = self.probe.as_ref().filter(|probe| probe.number == number && probe.indirect.is_none()) else {
            return;
        };
        let (node, deadline) = (probe.node.clone(), probe.deadline);
        let own = Arc::clone(&self.identity.name);
        let neither = [own.as_bytes(), node.name_bytes()];
        let asked = self.table.pick(self.config.indirect_probes, &mut self.random, |member| {
            member.state == State::Alive && !neither.contains(&member.node.name_bytes())
        });
        let mut reporting = 0;
        for peer in &asked {
            // Nacks exist since protocol version 4.
            let nack = peer.versions().max >= 4;
            reporting += usize::from(nack);
            let request = IndirectPing {
                seq_no: number,
                target: node.address_bytes().into(),
                port: node.port(),
                node: node.name().into(),
                nack,
                source_addr: address_bytes(self.identity.address.ip()).into(),
                source_port: self.identity.address.port(),
                source_node: (&*own).into(),
            };
            let request = encode(Kind::IndirectPing, &request);
            self.send(peer.socket(), Some(peer.name()), request);
        }
        // TCP pings exist since protocol version 3.
        let is_probed = self.config.tcp_probes && node.name().ends_with(&self.config.tcp_probes_ending);
        let tcp = if is_probed && node.versions().max >= 3 {
            let ping = encode(Kind::Ping, &self.ping(number, node.name()));
            self.open(&node, ping, deadline, StreamPurpose::Probe(number));
            TcpProbe::Silent
        } else {
            TcpProbe::Off
        };
        if let Some(probe) = &mut self.probe {
            probe.indirect = Some(Indirect { asked: asked.len(), reporting, nacks: 0, tcp });
        }
        if deadline <= now {
            self.probe_over(number, now);
        }
    }

    /// Records the result of a probe over TCP.
    pub(super) fn tcp_probed(&mut self, number: u32, result: TcpProbe) {
        let current = self.probe.as_mut().filter(|probe| probe.number == number);
        if let Some(indirect) = current.and_then(|probe| probe.indirect.as_mut()) {
            indirect.tcp = result;
        }
    }

    /// Handles an ack. It is forwarded if it belongs to a probe on behalf of another member, and otherwise completes
    /// this member's probe.
    pub(super) fn acked(&mut self, ack: &Ack<'_>, now: Instant) {
        if let Some(relay) = self.relays.remove(&ack.seq_no) {
            let answer = encode(Kind::Ack, &Ack { seq_no: relay.number, payload: [][..].into() });
            return self.send(relay.to, relay.name.as_deref(), answer);
        }
        let Some(probe) = self.probe.take_if(|probe| probe.number == ack.seq_no) else { return };
        for timer in probe.timers {
            self.timers.cancel(timer);
        }
        self.awareness.improve();
        self.failed_probes.remove(probe.node.name());
        // Only a direct probe measures the round trip, because a later ack may have come through another member.
        if probe.indirect.is_none() {
            self.delegate.probed(&Node::from(&probe.node), now.saturating_duration_since(probe.sent), &ack.payload);
        }
        self.finish_probe(probe.sent, now);
    }

    pub(super) fn nacked(&mut self, nack: Nack) {
        let current = self.probe.as_mut().filter(|probe| probe.number == nack.seq_no);
        if let Some(indirect) = current.and_then(|probe| probe.indirect.as_mut()) {
            indirect.nacks = (indirect.nacks + 1).min(indirect.reporting);
        }
    }

    /// Ends a probe that got no ack over UDP. The target is suspected unless it has responded over TCP.
    pub(super) fn probe_over(&mut self, number: u32, now: Instant) {
        let Some(probe) = self.probe.take_if(|probe| probe.number == number) else { return };
        let Indirect { asked, reporting, nacks, tcp } =
            probe.indirect.unwrap_or(Indirect { asked: 0, reporting: 0, nacks: 0, tcp: TcpProbe::Off });
        let name = probe.node.name();
        let reached = tcp == TcpProbe::Answered;
        self.failed_probes.insert(name.into(), FailedProbe { at: now, asked, confirmed: nacks, tcp });
        if reached {
            self.awareness.improve();
        } else {
            // A missing nack means that a member that was asked for an indirect probe did not respond either, so the fault may be this
            // member's (Lifeguard).
            self.awareness.worsen(if reporting > 0 { reporting - nacks } else { 1 });
            let own = Arc::clone(&self.identity.name);
            self.suspect(name, &own, probe.incarnation, now);
        }
        self.finish_probe(probe.sent, now);
    }

    /// Notes the duration of a probe, and starts the next one if it is due.
    fn finish_probe(&mut self, sent: Instant, now: Instant) {
        self.probe_time = Some(now.saturating_duration_since(sent));
        if std::mem::take(&mut self.probe_is_due) {
            self.probe_next(now);
        }
    }

    pub(super) fn answer_ping(&mut self, from: SocketAddr, ping: &Ping<'_>, now: Instant) {
        if !ping.node.is_empty() && !self.is_own(&ping.node) {
            let member = Some(&*ping.source_node).filter(|name| !name.is_empty());
            return self.troubles.note(from.ip(), member, Refusal::Misdirected(ping.node.to_string()), now);
        }
        let payload = self.delegate.ack_payload();
        let ack = encode(Kind::Ack, &Ack { seq_no: ping.seq_no, payload: payload.into() });
        let to = source(&ping.source_addr, ping.source_port).unwrap_or(from);
        self.send(to, Some(&*ping.source_node).filter(|name| !name.is_empty()), ack);
    }

    /// Handles a request for an indirect probe: pings the target on behalf of the requesting member.
    pub(super) fn relay(&mut self, from: SocketAddr, request: &IndirectPing<'_>, now: Instant) {
        let Some(target) = read_address(&request.target).filter(|_| self.relays.len() < RELAYS_MAX) else { return };
        let port = if request.port == 0 { self.identity.address.port() } else { request.port };
        let number = self.next_sequence();
        let relay = Relay {
            number: request.seq_no,
            to: source(&request.source_addr, request.source_port).unwrap_or(from),
            name: Some(&*request.source_node).filter(|name| !name.is_empty()).map(Into::into),
            nack: request.nack,
        };
        self.relays.insert(number, relay);
        self.timers.set(now + self.config.probe_timeout, Timer::RelayOver(number));
        let ping = encode(Kind::Ping, &self.ping(number, &request.node));
        self.send(SocketAddr::new(target.to_canonical(), port), Some(&request.node), ping);
    }

    pub(super) fn relay_over(&mut self, number: u32) {
        if let Some(relay) = self.relays.remove(&number).filter(|relay| relay.nack) {
            let nack = encode(Kind::Nack, &Nack { seq_no: relay.number });
            self.send(relay.to, relay.name.as_deref(), nack);
        }
    }
}
