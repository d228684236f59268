//! Keeps the writes of a client agent, or of a server that forwards to another datacenter, on one path.
//!
//! A write that its caller has given up may still be on its way. If the caller's next write went to another server, the
//! first write could arrive later and undo it. So all writes go to the first server of the list, whether it is
//! suspected or not, and only these events give the list another first server:
//!
//! | event | usually | while the server is pinned |
//! |---|---|---|
//! | a write fails there, other than by a denial | moves | moves |
//! | gossip loses the server, or it has been cut off from its leader for [`PIN_TIME`] | moves | moves |
//! | the connection of the given-up write closes | | moves |
//! | a read fails there, a call is denied, or the list is rebalanced | moves | stays |
//! | the server has been cut off for Consul's hold time | moves | stays |
//!
//! A server is pinned for [`PIN_TIME`] after a write that was sent to it has been given up. Consul's agent cancels no
//! write, and the second and third rows are the moments by which its write has failed.
use std::{
    sync::Weak,
    time::{Duration, Instant},
};

use super::{Directory, Listed, Pick, ServerId, ServerList};

/// Time within which a connection either delivers a write or is closed by its keepalive.
const PIN_TIME: Duration = Duration::from_secs(40);

/// Time for which a Consul server without a leader holds a write, by default. It may forward the write until then.
const LEADERLESS_HOLD: Duration = Duration::from_secs(7);

/// The latest write that was given up after it had been sent.
#[derive(Debug)]
pub(crate) struct GivenUpWrite {
    server: ServerId,
    at: Instant,
    /// Lives as long as the write's connection. A session of a foreign type has none.
    connection: Option<Weak<()>>,
}

impl Directory {
    /// Applies the rules of this module to all lists.
    pub(crate) fn keep_write_order(&mut self) {
        self.keeps_write_order = true;
        self.datacenters.values_mut().flatten().for_each(|list| list.keeps_write_order = true);
    }

    /// Pins the server of a write that was given up. A read's error or a rebalance may have moved the caller while the
    /// write was in flight, and the caller then returns.
    pub(crate) fn write_given_up(&mut self, pick: &Pick, connection: Option<Weak<()>>, now: Instant) {
        let Some(list) = self.list_of(pick) else { return };
        let is_still_used = |it: &Listed| it.id == pick.id && it.left_at.is_none_or(|left_at| left_at <= pick.began);
        if let Some(position) = list.servers.iter().position(is_still_used)
            && (position == 0 || !list.is_pinned())
        {
            list.servers.rotate_left(position);
            list.given_up = Some(GivenUpWrite { server: pick.id, at: now, connection });
        }
    }

    /// Releases the servers whose given-up writes are old, or have lost their connection.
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

impl ServerList {
    /// Returns true if a write that was given up may still reach the first server.
    pub(super) fn is_pinned(&self) -> bool {
        self.given_up.as_ref().zip(self.servers.first()).is_some_and(|(write, first)| write.server == first.id)
    }

    /// Takes the first place from a server, even if it is pinned.
    pub(crate) fn leave(&mut self, id: ServerId, now: Instant) {
        self.given_up.take_if(|write| write.server == id);
        if let Some(listed) = self.by_id(id) {
            listed.left_at = Some(now);
        }
        self.cycle(id);
    }

    /// Leaves the first server once it has been cut off for so long that it has failed the writes which it held. A write
    /// that it had already forwarded waits in its connection to the leader, until the keepalive closes that.
    pub(super) fn leave_cut_off_server(&mut self) {
        let Some(first) = self.servers.first().filter(|first| first.is_behind) else { return };
        match first.leader.leaderless_period() {
            Some((since, until)) if since + PIN_TIME <= until => self.leave(first.id, until),
            Some((since, until)) if since + LEADERLESS_HOLD <= until => self.cycle(first.id),
            _ => {}
        }
    }

    /// Gives the first place to the next server that works, after the caller has left its server.
    pub(super) fn skip_failing_servers(&mut self) {
        if self.keeps_write_order {
            let working = self.servers.iter().position(|listed| !listed.health.is_left_out() && !listed.is_behind);
            self.servers.rotate_left(working.unwrap_or(0));
        }
    }
}
