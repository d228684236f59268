//! Keeps a write of an agent, or of a forwarding server, from overtaking an earlier one.
//!
//! An attempt tells this module that its write was sent, was given up, or has failed. Such a write is a [`CallKind::OrderedWrite`], which
//! takes the first server and that server's oldest connection, and is never steered away. The list's own part, with the events that give
//! it another first server, is `directory/write_order.rs`.
use std::time::Instant;

use proconsul_msgpack::{GoStr, Wire, from_slice};
use proconsul_types::internal::metric;

use super::Attempt;
use crate::{
    Cause, Outcome, Peer,
    cause::Fact,
    policy::{CallKind, Classification},
};

/// The order of writes, as one attempt affects it.
pub(super) struct WriteOrder<'a>(&'a Attempt<'a>);

impl<'a> WriteOrder<'a> {
    /// Returns nothing if the attempt's caller keeps no order.
    pub(super) fn of(attempt: &'a Attempt<'a>) -> Option<Self> {
        attempt.plan().keeps_write_order().then_some(Self(attempt))
    }

    fn is_write(&self) -> bool {
        self.0.plan().kind == CallKind::OrderedWrite
    }

    /// Learns that the request is about to be written.
    pub(super) fn sent(&self) {
        if let Some(retransmissions) = self.0.pool().retransmissions().filter(|_| self.is_write()) {
            retransmissions.writes_go_to(&self.0.server().datacenter, self.0.server().address);
        }
    }

    /// Learns that nobody waits for the sent request any longer. If it is a write, later writes must follow it.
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

    /// Learns that the attempt has failed. Returns true if the caller leaves the server for that.
    pub(super) fn failed(&self, cause: &Cause, class: &Classification, outcome: Outcome, now: Instant) -> bool {
        let Attempt { call, pick, .. } = self.0;
        let leaves = match cause {
            _ if self.0.is_hedge => false,
            // A read dials beside a silent session, on which Consul's caller would still be waiting.
            Cause::Dial(_) => self.is_write() || !self.0.pool().has_silent_write_session(&pick.server),
            _ => {
                class.server.is_servers_error() || matches!(outcome, Outcome::Busy | Outcome::Failed | Outcome::Frozen)
            }
        };
        if !leaves {
            if self.0.is_sent() && class.fact == Fact::Lost {
                self.given_up(now);
            }
        } else if let Some(list) = call.router.directory.lock().list_of(pick) {
            // A denial or a rate limit comes at once, and so says nothing about the writes that the server still holds.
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
