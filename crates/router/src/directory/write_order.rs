//! Keeps the writes of a client agent, or of a server that forwards to another datacenter, in order by sending them all to the same server.
//!
//! A write that its caller has given up on (cancelled, or timed out) may still be in transit. If the caller's next write went to another
//! server, the first write could arrive later and overwrite it. So all writes go to the first server of the list, even if that server seems
//! unresponsive. The table lists the only events that move the writes to another server. "Cut off" means that the server knows no leader
//! while another server knows one.
//!
//! | event | usually | while the server is pinned |
//! |---|---|---|
//! | a write fails there, other than by a denial or a rate limit | moves | moves |
//! | gossip loses the server, or it has been cut off until its forwarded writes are gone | moves | moves |
//! | the connection of the given-up write closes | | moves |
//! | a read fails there, a call is denied or rate limited, or the list is rebalanced | moves | stays |
//! | the server has been cut off for Consul's hold time | moves | stays |
//!
//! A server is "pinned" for [`PIN_TIME`] after the caller has given up on a write that was sent to it. Consul's agent never cancels a
//! write. The second and third rows are the moments by which such an uncancelled write would have failed.
//!
//! Proconsul's agent cancels a write that it gives up on, so a cut-off server drops the write instead of waiting for a leader. But a write
//! that the server had already forwarded may still wait in its connection to the leader. That write is gone after the time that the server
//! announces as [`DELIVERY_FEATURE`]. If the server announces none, the write is gone after [`PIN_TIME`], when the keepalive has closed
//! that connection. The announced time does not cover a write that is forwarded to another datacenter, or a write that has not reached the
//! server yet, so [`PIN_TIME`] applies after those writes too.
use std::{
    sync::Weak,
    time::{Duration, Instant},
};

use super::{Directory, ListedServer, Pick, ServerId, ServerList};

/// Name of the feature by which a server announces for how many seconds, at most, its TCP stack retransmits a write that it has forwarded
/// to its leader.
pub const DELIVERY_FEATURE: &str = "delivery_s";

/// Time within which a connection either delivers a write or is closed by its keepalive.
const PIN_TIME: Duration = Duration::from_secs(40);

/// How long a Consul server without a leader waits for one before it fails a write, by default. Until then it may still forward the write.
const LEADERLESS_HOLD: Duration = Duration::from_secs(7);

/// Safety margin that is added to the delivery time limit that a server announces: for how long after it has lost its Raft leader a write
/// that it had forwarded may still arrive there.
///
/// The server enforces that limit with `TCP_USER_TIMEOUT`, which the kernel starts only at the first retransmission. A forwarded write may
/// also first wait 0.9 s for a dial.
const DELIVERY_MARGIN: Duration = Duration::from_secs(2);

/// The latest write that was sent, and that its caller then stopped waiting for. It may still arrive, so later writes must go to the same
/// server.
#[derive(Debug)]
pub(crate) struct GivenUpWrite {
    server: ServerId,
    at: Instant,
    /// A weak reference that is alive as long as the connection that carried the abandoned write request exists. It is `None` for a custom
    /// `Session` implementation.
    connection: Option<Weak<()>>,
}

impl Directory {
    /// Makes every server list send all writes to its first server, so that no write overtakes an earlier write.
    pub(crate) fn keep_write_order(&mut self) {
        self.keeps_write_order = true;
        self.datacenters.values_mut().flatten().for_each(|list| list.keeps_write_order = true);
    }

    /// Records that the caller has given up on a sent write, and pins its server to the first position so that later writes cannot overtake
    /// it.
    ///
    /// A failed read or a rebalance may have put another server first while the write was in flight. The write's server then becomes first
    /// again, unless that other server is pinned itself. Nothing is pinned if the writes have deliberately left the write's server since it
    /// was sent.
    pub(crate) fn write_given_up(&mut self, pick: &Pick, connection: Option<Weak<()>>, now: Instant) {
        let Some(list) = self.list_of(pick) else { return };
        let is_still_used =
            |it: &ListedServer| it.id == pick.id && it.left_at.is_none_or(|left_at| left_at <= pick.began);
        if let Some(position) = list.servers.iter().position(is_still_used)
            && (position == 0 || !list.is_pinned())
        {
            list.servers.rotate_left(position);
            list.given_up = Some(GivenUpWrite { server: pick.id, at: now, connection });
        }
    }

    /// Records that a write to this server may arrive later than the server promises.
    ///
    /// A server announces how long a write that it forwards to its Raft leader can stay in transit. That limit does not cover a delay on
    /// the way to the server, or to another datacenter.
    pub(crate) fn write_is_unlimited(&mut self, pick: &Pick, now: Instant) {
        if let Some(listed) = self.listed(pick) {
            listed.unlimited_write_at = Some(now);
        }
    }

    /// Returns true if all writes to a datacenter must keep going to this server.
    ///
    /// That is so while a write that was cancelled or timed out may still reach the server, because it could overwrite later writes that
    /// went elsewhere.
    pub(crate) fn is_pinned(&self, datacenter: &str, id: ServerId) -> bool {
        let mut lists = self.datacenters.get(datacenter).into_iter().flatten();
        lists.any(|list| list.is_pinned() && list.servers[0].id == id)
    }

    /// Lets writes switch servers again wherever they were tied to one server by a cancelled or timed-out write that cannot arrive any
    /// more: `PIN_TIME` has passed, or its connection has closed.
    pub(crate) fn release_pins(&mut self, now: Instant) {
        for list in self.datacenters.values_mut().flatten() {
            let Some(GivenUpWrite { server, at, connection }) = &list.given_up else { continue };
            if connection.as_ref().is_some_and(|connection| connection.strong_count() == 0) {
                list.leave(*server, now);
            } else if *at + PIN_TIME <= now {
                list.given_up = None;
            }
        }
    }
}

impl ListedServer {
    /// Returns how long to wait, after this server has lost its Raft leader, until no cancelled or timed-out write that was sent through it
    /// can still reach the leader.
    fn delivery_time(&self, now: Instant) -> Duration {
        let seconds = self.server.features.get(DELIVERY_FEATURE).and_then(|&it| u32::try_from(it).ok());
        let covers_writes = self.unlimited_write_at.is_none_or(|at| at + PIN_TIME <= now);
        let limit = seconds.filter(|_| covers_writes).map(|it| Duration::from_secs(it.into()) + DELIVERY_MARGIN);
        limit.unwrap_or(PIN_TIME).clamp(LEADERLESS_HOLD, PIN_TIME)
    }
}

impl ServerList {
    /// Returns true if writes must keep going to the first server of this list, because a write that was cancelled or timed out may still
    /// reach that server.
    pub(super) fn is_pinned(&self) -> bool {
        self.given_up.as_ref().zip(self.servers.first()).is_some_and(|(write, first)| write.server == first.id)
    }

    /// Makes later writes go to another server than `id`: moves it to the end of the list if it is first, even if a cancelled write that
    /// may still reach it would normally keep it there.
    pub(crate) fn leave(&mut self, id: ServerId, now: Instant) {
        self.given_up.take_if(|write| write.server == id);
        if let Some(listed) = self.by_id(id) {
            listed.left_at = Some(now);
        }
        self.cycle(id);
    }

    /// Writes go to the first server of the list. Makes another server first if that server has been cut off from its Raft leader for long
    /// enough.
    ///
    /// It is long enough once the server must have failed the writes that were waiting there for a leader. If the client has recently
    /// cancelled a write there, the writes that the server had already forwarded must have expired too.
    pub(super) fn leave_cut_off_server(&mut self) {
        let Some(first) = self.servers.first().filter(|first| first.is_behind) else { return };
        match first.leader.leaderless_period() {
            Some((since, until)) if since + first.delivery_time(until) <= until => self.leave(first.id, until),
            Some((since, until)) if since + LEADERLESS_HOLD <= until => self.cycle(first.id),
            _ => {}
        }
    }

    /// If all writes go to this list's first server, rotates the list past servers whose circuit breaker is open or that are cut off from
    /// their leader.
    ///
    /// Call this whenever a different server has become first.
    pub(super) fn skip_failing_servers(&mut self) {
        if self.keeps_write_order {
            let working = self.servers.iter().position(|listed| !listed.health.is_left_out() && !listed.is_behind);
            self.servers.rotate_left(working.unwrap_or(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_members::ServerMeta;

    use super::*;
    use crate::{Area, Order};

    /// Returns for how many seconds a server lacks a leader before an agent moves away from it, if the agent gives up on a write there
    /// every second.
    ///
    /// `unlimited_until` is the second of the last write that the server's announced delivery time does not cover.
    fn seconds_at_a_cut_off_server(announced: Option<i64>, unlimited_until: Option<u64>) -> Option<u64> {
        let (mut directory, start) = (Directory::new("dc1", "agent", Order::Balanced, 1).sticky(), Instant::now());
        directory.keep_write_order();
        let [own, other] = [1, 2].map(|port| {
            let mut server = ServerMeta::at("dc1", &format!("s{port}"), ([127, 0, 0, 1], port).into());
            server.features.extend(announced.map(|seconds| (DELIVERY_FEATURE.to_owned(), seconds)));
            assert_eq!(directory.upsert(Area::Lan, server.clone(), start), None);
            directory.pick_at("dc1", server.address, start).unwrap()
        });
        const CUT_OFF_AT: u64 = 100;
        let left_at = (0..2 * CUT_OFF_AT).find(|&second| {
            let now = start + Duration::from_secs(second);
            directory.write_given_up(&own, None, now);
            if unlimited_until >= Some(second) {
                directory.write_is_unlimited(&own, now);
            }
            directory.leader_checked(&own, Some(second < CUT_OFF_AT), now);
            directory.leader_checked(&other, Some(true), now);
            directory.list_of(&own).unwrap().servers[0].id != own.id
        });
        left_at?.checked_sub(CUT_OFF_AT)
    }

    #[test]
    fn an_agent_waits_for_the_delivery_time_that_covers_all_its_given_up_writes() {
        for (announced, unlimited_until, seconds) in [
            (Some(10), None, 12),
            (Some(20), None, 22),
            (None, None, 40),
            (Some(-1), None, 40),
            (Some(i64::from(u32::MAX)), None, 40),
            (Some(0), None, 7),
            (Some(10), Some(50), 12),
            (Some(10), Some(90), 30),
            (Some(10), Some(200), 40),
        ] {
            let waited = seconds_at_a_cut_off_server(announced, unlimited_until);
            assert_eq!(waited, Some(seconds), "{announced:?} {unlimited_until:?}");
        }
    }
}
