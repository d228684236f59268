//! Serf's implementation of [`Delegate`]: membership changes, Serf's messages, and Serf's part of a push/pull exchange.
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use bytes::Bytes;
use proconsul_msgpack::Decoder;

use super::{
    MemberChange,
    members::{Status, member_of},
    messages::{self, Join, Leave, PushPull, RelayHeader, SerfKind, UserEvent},
    roster::RosterEntry,
    state::{Direct, SerfState, encode},
};
use crate::{
    broadcasts::Broadcasts,
    coordinate::{Coordinate, MemberCoordinate},
    delegate::{Change, Delegate},
    message::{append, decode, source},
    node::{self, NAME_BYTES_MAX, Node},
    shared_node::SharedNode,
};

/// Version byte that precedes the network coordinate in the payload of an ack.
const PING_VERSION: u8 = 1;

impl Delegate for SerfState {
    fn meta(&self) -> Bytes {
        self.meta.clone()
    }

    fn message(&mut self, message: &[u8], now: Instant) {
        let Some((&kind, body)) = message.split_first() else { return };
        // Messages that cannot be read are dropped, as serf drops them.
        let (is_new, queue): (bool, fn(&mut Self) -> &mut Broadcasts) = match SerfKind::of(kind) {
            Some(SerfKind::Join) => {
                let Ok(Join { l_time, node }) = decode(body) else { return };
                (self.join_intent(&node, l_time, now), |state| &mut state.intents)
            }
            Some(SerfKind::Leave) => {
                let Ok(leave) = decode::<Leave<'_>>(body) else { return };
                (self.leave_intent(&leave, now), |state| &mut state.intents)
            }
            Some(SerfKind::UserEvent) => {
                let Ok(event) = decode::<UserEvent<'_>>(body) else { return };
                (self.gossiped_event(&event), |state| &mut state.event_queue)
            }
            Some(SerfKind::Query) => {
                let Ok(query) = decode::<messages::QueryMessage<'_>>(body) else { return };
                if query.source_node.len() > NAME_BYTES_MAX {
                    return;
                }
                (self.query(&query, now), |state| &mut state.query_queue)
            }
            Some(SerfKind::QueryResponse) => {
                let response = decode::<messages::QueryResponse<'_>>(body);
                if let Some(response) = response.ok().filter(|response| response.from.len() <= NAME_BYTES_MAX) {
                    self.query_response(&response);
                }
                return;
            }
            Some(SerfKind::Relay) => return self.relay(body),
            _ => return,
        };
        if is_new {
            self.gossip_on(queue, message);
        }
    }

    fn broadcasts(&mut self, overhead: usize, bytes_max: usize, out: &mut Vec<Bytes>) {
        let limit = self.retransmit_limit();
        let mut used = 0;
        for queue in [&mut self.intents, &mut self.query_queue, &mut self.event_queue] {
            used += queue.take(overhead, bytes_max.saturating_sub(used), limit, out);
        }
    }

    fn may_have_broadcasts(&self) -> bool {
        [&self.intents, &self.query_queue, &self.event_queue].iter().any(|queue| queue.len() > 0)
    }

    fn local_state(&mut self, _join: bool) -> Vec<u8> {
        let left = self.with_status(Status::Left);
        // The receiver treats each of these Lamport times as a join intent. For a leaving member, send a time just
        // before its leave. Otherwise, if this exchange overtook the leave intent, the receiver would ignore that
        // intent as old, and would later take the member's exit for a failure.
        let join_time =
            |known: &RosterEntry| known.status_time.saturating_sub((known.status == Status::Leaving).into());
        let times = self.members.iter().map(|row| (row.node.name().to_owned(), join_time(row.known)));
        let state = PushPull {
            l_time: self.clock.time(),
            status_l_times: times.collect(),
            left_members: left.map(|row| row.node.name().to_owned()).collect(),
            event_l_time: self.event_clock.time(),
            events: self.recent_events.values().cloned().map(Some).collect(),
            query_l_time: self.query_clock.time(),
        };
        encode(SerfKind::PushPull, &state)
    }

    fn merge_state(&mut self, state: &[u8], join: bool, now: Instant) {
        let Some((&kind, body)) = state.split_first() else { return };
        let Ok(state) = decode::<PushPull>(body) else { return };
        if kind != SerfKind::PushPull as u8 {
            return;
        }
        // A Lamport clock is one ahead of the latest time that it has witnessed, hence the subtraction.
        self.clock.witness(state.l_time.saturating_sub(1));
        self.event_clock.witness(state.event_l_time.saturating_sub(1));
        self.query_clock.witness(state.query_l_time.saturating_sub(1));

        let left: BTreeSet<&str> = state.left_members.iter().map(String::as_str).collect();
        for (name, time) in &state.status_l_times {
            if left.contains(name.as_str()) {
                self.leave_intent(&Leave { l_time: time.saturating_add(1), node: name.into(), prune: false }, now);
            } else {
                self.join_intent(name, *time, now);
            }
        }
        if join && std::mem::take(&mut self.ignore_old_events) {
            self.event_time_min = self.event_time_min.max(state.event_l_time);
        }
        for events in state.events.iter().flatten() {
            for event in &events.events {
                let event = UserEvent {
                    l_time: events.l_time,
                    name: (&*event.name).into(),
                    payload: (&*event.payload).into(),
                    coalesce: false,
                };
                self.user_event(&event);
            }
        }
    }

    fn ack_payload(&mut self) -> Vec<u8> {
        let mut payload = vec![PING_VERSION];
        append(&mut payload, self.vivaldi.own());
        payload
    }

    fn probed(&mut self, node: &Node, round_trip: Duration, payload: &[u8]) {
        let Some((&PING_VERSION, coordinate)) = payload.split_first() else { return };
        let Ok(coordinate) = decode::<Coordinate>(coordinate) else { return };
        let Some(measured) = self.members.measured_mut(&node.name) else { return };
        let latencies = measured.as_ref().map(|measured| measured.latencies()).unwrap_or_default();
        let before = self.vivaldi.own().clone();
        if let Some(latencies) = self.vivaldi.learn(latencies, &coordinate, round_trip, &mut self.random) {
            *measured = Some(Box::new(MemberCoordinate::new(&coordinate, latencies)));
            self.adjustment = before.distance(self.vivaldi.own());
        }
    }

    fn admit(&self, nodes: &[(Node, node::State)], now: Instant) -> Result<(), String> {
        let members = nodes.iter().map(|(node, state)| {
            let status = if *state == node::State::Left { Status::Left } else { Status::None };
            member_of(node, status, now)
        });
        self.config.rules.admit(&members.collect::<Vec<_>>())
    }

    fn changed_shared(&mut self, change: Change, node: &SharedNode, now: Instant) {
        let name = node.name();
        match change {
            Change::Joined => self.joined(node, now),
            Change::Updated => {
                let Some((_, known)) = self.members.remove(name) else { return };
                self.members.put(node.clone(), known);
                self.tell(MemberChange::Updated, name);
            }
            Change::Failed | Change::Left => {
                let since = self.members.epoch.moment(now);
                let Some(known) = self.members.get_mut(name) else { return };
                // The member has left, not failed, if either Serf's leave intent or its own dead message in memberlist
                // has arrived.
                let (status, change) = match known.status {
                    Status::Leaving => (Status::Left, MemberChange::Left),
                    Status::Alive if change == Change::Left => (Status::Left, MemberChange::Left),
                    Status::Alive => (Status::Failed, MemberChange::Failed),
                    Status::None | Status::Left | Status::Failed => return,
                };
                known.status = status;
                known.since = since;
                self.tell(change, name);
            }
        }
    }
}

impl SerfState {
    fn joined(&mut self, node: &SharedNode, now: Instant) {
        let (name, since) = (node.name(), self.members.epoch.moment(now));
        let known = match self.members.remove(name) {
            Some((_, known)) => RosterEntry { status: Status::Alive, since, ..known },
            None => {
                let intent = self.early_intents.get(name).copied();
                if self.members.len() >= self.config.memberlist.members_max {
                    self.make_room();
                }
                let leaves = intent.is_some_and(|intent| intent.leaves);
                let status = if leaves { Status::Leaving } else { Status::Alive };
                RosterEntry { status, status_time: intent.map_or(0, |intent| intent.time), since, measured: None }
            }
        };
        self.members.put(node.clone(), known);
        self.tell(MemberChange::Joined, name);
    }

    /// Forwards a relayed query response to its destination.
    fn relay(&mut self, body: &[u8]) {
        let mut decoder = Decoder::new(body);
        let Ok(RelayHeader { dest_addr, dest_name }) = decoder.decode() else { return };
        let port = u16::try_from(dest_addr.port).unwrap_or_default();
        let Some(to) = source(&dest_addr.ip, port).filter(|_| dest_name.len() <= NAME_BYTES_MAX) else { return };
        let name = (!dest_name.is_empty()).then(|| dest_name.into());
        self.send(Direct { to, name, message: decoder.remaining().to_vec() });
    }
}
