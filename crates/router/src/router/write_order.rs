//! Keeps a write of an agent, or of a forwarding server, from overtaking an earlier one.
//!
//! Each attempt of such a write (a [`CallKind::OrderedWrite`]) reports here when it is sent, is abandoned by its caller, or fails. The
//! caller keeps its servers in an ordered list, and sends all writes to the first one, on that server's oldest connection. A write never
//! moves because the server seems unresponsive. `directory/write_order.rs` decides when another server becomes the first.
use std::time::Instant;

use proconsul_msgpack::{GoStr, Wire, from_slice};
use proconsul_types::internal::metric;

use super::Attempt;
use crate::{
    AttemptOutcome, Cause, Peer,
    cause::Fact,
    policy::{CallKind, Classification},
};

/// Reports the events of one attempt (sent, abandoned, failed) to the router, which uses them to choose the server for later writes, so
/// that those cannot overtake an earlier write.
pub(super) struct WriteOrder<'a>(&'a Attempt<'a>);

impl<'a> WriteOrder<'a> {
    /// Returns the write-ordering hooks for `attempt`, or `None` if its call is configured without a guarantee on the order of writes.
    pub(super) fn of(attempt: &'a Attempt<'a>) -> Option<Self> {
        attempt.plan().keeps_write_order().then_some(Self(attempt))
    }

    fn is_write(&self) -> bool {
        self.0.plan().kind == CallKind::OrderedWrite
    }

    /// Called just before the request is written to its connection.
    pub(super) fn sent(&self) {
        if let Some(retransmissions) = self.0.pool().retransmissions().filter(|_| self.is_write()) {
            retransmissions.writes_go_to(&self.0.server().datacenter, self.0.server().address);
        }
    }

    /// Called when the caller stops waiting for a request that was sent. A write may still be applied afterwards, so later writes are
    /// pinned to the same server, where they cannot overtake it.
    pub(super) fn given_up(&self, now: Instant) {
        let Attempt { call, pick, .. } = self.0;
        if !self.is_write() || self.0.plan().is_direct() {
            return;
        }
        let connection = self.0.liveness().map(|liveness| liveness.lifetime());
        if !goes_to_local_leader(call.method(), call.request.content.encoded(), &pick.server) {
            call.router.directory.lock().write_is_unlimited(pick, now);
        }
        call.router.directory.lock().write_given_up(pick, connection, now);
        if let Some(retransmissions) = self.0.pool().retransmissions() {
            retransmissions.write_given_up(&pick.server.datacenter, pick.server.address);
        }
        metrics::counter!(metric::ROUTER_GIVEN_UP_WRITES.name).increment(1);
        let (server, method) = (&pick.server, call.method());
        tracing::debug!(%server, method, "a sent write was given up, so the next writes stay with its server");
    }

    /// Called when the attempt has failed. Returns true if the failure makes the caller switch to the next server.
    pub(super) fn failed(&self, cause: &Cause, class: &Classification, outcome: AttemptOutcome, now: Instant) -> bool {
        let Attempt { call, pick, .. } = self.0;
        let leaves = match cause {
            _ if self.0.is_hedge => false,
            // If the connection that carries the writes has stopped responding, a read dials a second connection to that server. Consul's
            // client would still be waiting on the first connection, so the failure of this extra dial must not switch servers.
            Cause::Dial(_) => self.is_write() || !self.0.pool().has_silent_write_session(&pick.server),
            _ => {
                class.server.is_servers_error()
                    || matches!(outcome, AttemptOutcome::Busy | AttemptOutcome::Failed | AttemptOutcome::Frozen)
            }
        };
        if !leaves {
            if self.0.is_sent() && class.fact == Fact::Lost {
                self.given_up(now);
            }
        } else if let Some(list) = call.router.directory.lock().list_of(pick) {
            // A server returns a denial or a rate limit without queueing the write. Such an error therefore says nothing about earlier
            // writes that may still be pending at that server, so it is treated like a failed read: `cycle` moves the server to the end of
            // the server list only if no abandoned write pins it, whereas `leave` also removes that pin.
            if self.is_write() && !cause.is_acl_denial() && !cause.is_rate_limit() {
                list.leave(pick.id, now);
            } else {
                list.cycle(pick.id);
            }
        }
        leaves
    }
}

/// The writes that no server forwards to the primary datacenter. Writes of ACLs and config entries may go there.
const LOCAL_WRITES: [&str; 7] = [
    "Catalog.Deregister",
    "Catalog.Register",
    "Coordinate.Update",
    "KVS.Apply",
    "PreparedQuery.Apply",
    "Session.Apply",
    "Txn.Apply",
];

/// The datacenter in a request's body; all other fields are skipped.
#[derive(Wire, Default)]
struct Addressee {
    datacenter: GoStr,
}

/// Returns true if a server is sure to forward this write only to the leader of its own datacenter.
fn goes_to_local_leader(method: &str, body: &[u8], server: &Peer) -> bool {
    let is_local = |to: Addressee| to.datacenter.is_empty() || to.datacenter.to_str_lossy() == *server.datacenter;
    LOCAL_WRITES.contains(&method) && from_slice(body).is_ok_and(is_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_method_for_the_servers_own_datacenter_goes_to_its_leader() {
        let address = ([127, 0, 0, 1], 1).into();
        let server = Peer { datacenter: "dc1".into(), name: "s1".into(), address, use_tls: false };
        for (method, body, expected) in [
            ("KVS.Apply", &b"\x82\xa2Op\xa3set\xaaDatacenter\xa3dc1"[..], true),
            ("KVS.Apply", b"\x80", true),
            ("KVS.Apply", b"\x81\xaaDatacenter\xa3dc2", false),
            ("KVS.Apply", b"\x81", false),
            ("ConfigEntry.Apply", b"\x81\xaaDatacenter\xa3dc1", false),
        ] {
            assert_eq!(goes_to_local_leader(method, body, &server), expected, "{method} {body:?}");
        }
    }
}
