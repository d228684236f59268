//! Chooses the "kept" servers: the servers to which a load-balancing client stays connected.
//!
//! A call goes to a server that is already connected. If each server were dialled only when round robin reached it, a burst of calls would
//! be assigned before those dials completed, and would land on the few servers that earlier calls had used. gRPC's round robin therefore
//! connects to all its servers. Here the number of kept servers is limited, so that the many clients of a large service do not each connect
//! to every server.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    Choice, Directory, ListedServer, Peer, Protocol, SERVERS_MAX, ServerId, ServerList, connectivity::Connectivity,
};
use crate::picker::{balancer::mix, priority};

/// Maximum number of servers that a client keeps connected for each protocol. Any other server is dialled when round robin reaches it.
const KEPT_SERVERS_MAX: usize = 32;

/// A client's recent activity, which decides for which protocols it keeps connections open.
#[derive(Debug)]
pub(crate) struct Demand {
    /// For each protocol, whether the client should connect to several servers in advance. It becomes true when a call is load balanced or
    /// the program waits for a connection, and false after a period without any call.
    is_balancing: [bool; Protocol::ALL.len()],
    /// The latest time at which a call of any kind was in flight.
    used_at: Option<Instant>,
    /// The seed that selects which servers stay connected if there are more than [`KEPT_SERVERS_MAX`].
    seed: u64,
}

/// A server to which the client keeps a connection of this protocol open.
#[derive(Debug)]
pub(crate) struct KeptServer {
    pub(crate) peer: Arc<Peer>,
    pub(crate) id: ServerId,
    pub(crate) protocol: Protocol,
    pub(crate) needs_dial: bool,
}

impl Demand {
    pub(super) fn new(seed: u64) -> Self {
        Self { is_balancing: Default::default(), used_at: None, seed: mix(seed) }
    }

    /// Records that the client has a call in flight, and so is not idle. `balanced` is the call's protocol if the call is load balanced,
    /// and otherwise `None`.
    pub(super) fn note_call(&mut self, balanced: Option<Protocol>, now: Instant) {
        self.used_at = Some(now);
        if let Some(protocol) = balanced {
            self.is_balancing[protocol as usize] = true;
        }
    }
}

impl Directory {
    /// Notes that the program waits for a connection, and so expects to make calls with this protocol.
    pub(crate) fn expect_calls(&mut self, protocol: Protocol, now: Instant) {
        self.demand.note_call((!self.has_fixed_order()).then_some(protocol), now);
    }

    /// Notes that calls or streams are still in flight, so that the client is not idle.
    pub(crate) fn note_calls_in_flight(&mut self, now: Instant) {
        self.demand.note_call(None, now);
    }

    /// Returns the servers to which the client should stay connected. There are none once the whole client has been idle for `idle_max`.
    ///
    /// The servers are chosen by rendezvous hashing, so the selection is stable when the list changes, and an added server has the same
    /// chance as any other.
    pub(crate) fn kept_servers(&mut self, idle_max: Duration, now: Instant) -> Vec<KeptServer> {
        if self.demand.used_at.is_some_and(|used_at| now.saturating_duration_since(used_at) >= idle_max) {
            self.demand.is_balancing = Default::default();
        }
        let lists = self.datacenters.get(&self.datacenter).map_or(&[][..], Vec::as_slice);
        let mut kept = Vec::new();
        // With one server, there is nothing to balance.
        if lists.iter().map(|list| list.servers.len()).sum::<usize>() < 2 {
            return kept;
        }
        for protocol in Protocol::ALL.into_iter().filter(|protocol| self.demand.is_balancing[*protocol as usize]) {
            let rank = |listed: &ListedServer| mix(self.demand.seed ^ listed.identity);
            let lists = self.lists_with_calls(lists, protocol, now);
            let servers = lists.iter().flat_map(|list| list.servers.iter().take(SERVERS_MAX));
            let mut servers: Vec<_> = servers.filter(|listed| listed.turn.weight > 0).collect();
            servers.sort_by_key(|listed| rank(listed));
            // The same server appears once for each failover priority (tier of servers) that includes it. Those entries share a connection,
            // so they count as one server.
            let records = servers.chunk_by(|one, next| rank(one) == rank(next)).take(KEPT_SERVERS_MAX).flatten();
            kept.extend(records.map(|listed| KeptServer {
                peer: Arc::clone(&listed.peer),
                id: listed.id,
                protocol,
                // A server whose circuit breaker is open is dialled by the breaker's probes instead.
                needs_dial: !listed.health.is_left_out() && listed.connectivity(protocol, now) == Connectivity::Idle,
            }));
        }
        kept
    }

    /// Returns the server lists that currently get a share of the load-balanced calls. There is one list for each failover priority of each
    /// traffic split, and standby priorities get no calls while the preferred ones are healthy.
    fn lists_with_calls<'l>(&self, lists: &'l [ServerList], protocol: Protocol, now: Instant) -> Vec<&'l ServerList> {
        if self.splits.all.is_empty() {
            return lists.iter().collect();
        }
        // Use a method name without a service, so that a server is excluded only if it reports `NOT_SERVING` for the whole server.
        let method = if protocol == Protocol::NetRpc { "" } else { "/" };
        let choice = Choice { any_server: true, method, protocol: Some(protocol), ..Choice::default() };
        let choice = self.with_settings(&self.datacenter, choice);
        let mut with_calls = Vec::new();
        for priorities in lists.chunk_by(|one, next| one.split == next.split) {
            if self.splits.all.get(priorities[0].split).is_some_and(|split| split.gets_calls()) {
                let have_shares = priority::have_shares(priorities.iter().map(|list| list.capacity(choice, now)));
                with_calls.extend(priorities.iter().zip(have_shares).filter(|(_, has)| *has).map(|(list, _)| list));
            }
        }
        with_calls
    }
}
