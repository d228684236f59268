//! A leader's heartbeats. Each follower gets them on a connection of their own, so that they are not delayed by entries
//! or by the follower's disk.
//!
//! Heartbeats go out at a fixed interval, also while earlier ones are in flight. If the leader waited for each response, a distant follower
//! would hear from it once in a round trip, and autopilot would take that follower for unhealthy. The leader lease (the time in which the
//! leader may serve reads), which counts from the time at which a heartbeat was sent, would lapse too. Both Consul and proconsul respond to
//! the requests of a connection in order.
use std::{collections::VecDeque, convert::Infallible, io, sync::Arc};

use tokio::{
    sync::Notify,
    time::{sleep, timeout_at},
};

use super::{Node, Peer};
use crate::{
    Position,
    latch::Latch,
    tenure::{HeartbeatRun, Stamp},
    wire::extended::LeasedResponse,
};

impl Node {
    /// Starts a heartbeat task for each follower that has none yet.
    pub(super) fn start_heartbeats(self: &Arc<Self>) {
        let mut state = self.state();
        let term = state.vote.term;
        let followers = state.tenure.iter_mut().flat_map(|tenure| &mut tenure.followers);
        for (id, follower) in followers.filter(|(_, follower)| follower.dismissed.is_none()) {
            let dismissed = follower.dismissed.insert(Latch::default()).clone();
            let beating = Arc::clone(self).beat(term, id.clone(), Arc::clone(&follower.beat));
            self.spawn(async move { dismissed.until(beating).await.unwrap_or_default() });
        }
    }

    async fn beat(self: Arc<Self>, term: u64, id: String, wanted: Arc<Notify>) {
        let mut peer = Peer::new(Arc::clone(&self), &id);
        loop {
            let Err(_) = beat_on_one_connection(&mut peer, term, &wanted).await;
            if let Some(follower) = self.state().follower(term, &id) {
                (follower.heartbeat_run, follower.reachable_since) = (None, None);
            }
            sleep(self.timing.step).await;
        }
    }

    /// Tracks since when the follower `id` has accepted every heartbeat without losing acknowledged entries, and its round-trip time.
    /// `last_log` is the index of the follower's last entry, or `None` if it has rejected the heartbeat.
    fn record_heartbeat(&self, term: u64, id: &str, stamp: Stamp, last_log: Option<u64>) {
        let mut state = self.state();
        let now = state.now;
        let Some(follower) = state.follower(term, id) else { return };
        follower.pacer.record_heartbeat(now - stamp.at);
        follower.reachable_since = last_log.and(follower.reachable_since.or(Some(now)));
        let first_answered = follower.heartbeat_run.map_or(now, |run| run.first_answered);
        let continues = last_log >= Some(follower.matched);
        follower.heartbeat_run = continues.then_some(HeartbeatRun { first_answered, last_answered: now });
    }
}

/// Sends a heartbeat at each heartbeat interval, and earlier if a consistent read has `wanted` one and none is in flight.
async fn beat_on_one_connection(peer: &mut Peer, term: u64, wanted: &Notify) -> io::Result<Infallible> {
    let mut connection = peer.take_connection().await?;
    let (mut in_flight, timing) = (VecDeque::<Stamp>::new(), peer.node.timing);
    loop {
        let (newest, request) = peer.append_request(term, Position::default(), Vec::new(), 0)?;
        connection.send(request).await?;
        in_flight.push_back(newest);
        loop {
            let next_due = peer.node.next_tick(newest.at, timing.step);
            let Some(&oldest) = in_flight.front() else {
                timeout_at(next_due, wanted.notified()).await.unwrap_or_default();
                break;
            };
            if in_flight.len() < timing.heartbeats_in_flight_max() {
                let Ok(arrived) = timeout_at(next_due, connection.response_begins()).await else { break };
                arrived?;
            }
            let response: LeasedResponse = timeout_at(oldest.at + peer.patience(0), connection.response()).await??;
            in_flight.pop_front();
            let last_log = response.response.success.then_some(response.response.last_log);
            // Keep the connection after a rejected heartbeat. Close it only if another server than the follower has
            // responded.
            match peer.record_response(term, oldest, Position::default(), 0, response).await {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(error),
                Ok(_) | Err(_) => peer.node.record_heartbeat(term, &peer.id, oldest, last_log),
            }
        }
    }
}
