//! Tracks the connection state of each server of a user's service, and decides which server is dialled next. The states are the same as for
//! a gRPC subchannel.
//!
//! ```text
//!          ┌──────────────── the connection closes, or is silent for long ────────────────┐
//!          ▼                                                                              │
//!      ┌──────┐  it is kept, or a call needs it      ┌────────────┐   first frame     ┌───┴───┐
//!      │ Idle │─────────────────────────────────────►│ Connecting │──────────────────►│ Ready │
//!      └──────┘                                      └─────┬──────┘                   └───────┘
//!          ▲             its pause is over     ┌────────┐  │
//!          └───────────────────────────────────│ Failed │◄─┘
//!                                              └────────┘
//! ```
//!
//! Source: gRPC's `connectivity-semantics-and-api.md`.
use std::{
    fmt,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{BreakerChange, Directory, ListedServer, Peer, SERVERS_MAX, ServerId, ServerList};
use crate::picker::Balance;

/// The protocol of a connection. A server has a separate connection state for each protocol, because it may speak only one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    NetRpc,
    Http2,
    /// HTTP/1, where each request in flight needs its own connection.
    ///
    /// A server counts as ready from a successful dial until a failed dial. A request that finds no idle connection to a ready server dials
    /// another connection.
    Http1,
}

impl Protocol {
    pub(crate) const ALL: [Self; 3] = [Self::NetRpc, Self::Http2, Self::Http1];
}

/// A server's connection state for one protocol. The variants are ordered by how soon the server can take a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Connectivity {
    Ready,
    Idle,
    Connecting,
    Failed,
}

/// A function that returns false once a connection accepts no new calls. It runs while the server lists are locked, and must not keep the
/// connection open.
pub(crate) type IsOpen = Box<dyn Fn() -> bool + Send + Sync>;

/// The sequence number of a connection attempt. A client numbers its attempts to all its servers in the order in which they begin.
pub(crate) type DialNumber = u64;

/// The state of the latest dial to a server for one protocol. It is `None` before the first dial, and after a failed dial.
#[derive(Default)]
pub(crate) enum Subchannel {
    #[default]
    None,
    Connecting(DialNumber),
    Connected(DialNumber, IsOpen),
}

/// The servers that may be dialled for a call that waits for a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DialScope {
    /// Dial only this server, because the waiting call can use no other, for example because its hash key maps to this server.
    Server(ServerId),
    /// The servers of the lists with these indexes. The second field limits how many servers of each list are included.
    Lists(Vec<usize>, usize),
}

/// Describes the dials that a call has to wait for, because none of the healthiest servers for the call is connected.
#[derive(Debug)]
pub(crate) struct Unready {
    /// The balancer's choice, which is dialled first.
    pub(crate) chosen: (ServerId, Arc<Peer>),
    pub(crate) scope: DialScope,
    /// The call picks a server again once this server's dial has failed or is overdue. It is `None` if the dials to all candidate servers
    /// have already failed.
    ///
    /// This is the last of the candidate servers, so that a call is not woken by each failed dial in a long list.
    pub(crate) awaited: Option<ServerId>,
    /// A server that could not be connected to. Its dial error is reported as the reason why the RPC is still waiting for a connection.
    pub(crate) failed: Option<ServerId>,
}

/// A snapshot of how far the dials to the servers of a [`DialScope`] have got.
#[derive(Debug, Default)]
pub(crate) struct DialProgress {
    /// Number of servers that are connecting or connected. Dials that began before the sequence number `first`, which was passed to
    /// `dial_progress`, are not counted.
    pub(crate) dialled: usize,
    /// The server to dial next: the first idle server without a failed dial, or else the idle server whose backoff ended first.
    pub(crate) next: Option<ServerId>,
    /// The earliest time at which a failed server's reconnect backoff ends.
    pub(crate) pause_ends: Option<Instant>,
}

/// A failed dial. `pause` is the backoff period before the server may be dialled again.
#[derive(Clone, Debug)]
pub(crate) struct FailedDial {
    pub(crate) pause: Range<Instant>,
    /// False if the dial failed for a local reason, such as the client's connection limit.
    pub(crate) is_servers_fault: bool,
    pub(crate) is_refused: bool,
}

impl Subchannel {
    fn number(&self) -> Option<DialNumber> {
        match self {
            Self::None => None,
            Self::Connecting(number) | Self::Connected(number, _) => Some(*number),
        }
    }
}

impl ListedServer {
    pub(crate) fn is_ready(&self, protocol: Protocol) -> bool {
        matches!(&self.subchannels[protocol as usize], Subchannel::Connected(_, is_open) if is_open())
    }

    pub(crate) fn connectivity(&self, protocol: Protocol, now: Instant) -> Connectivity {
        match &self.subchannels[protocol as usize] {
            Subchannel::Connected(_, is_open) if is_open() => Connectivity::Ready,
            Subchannel::Connecting(_) => Connectivity::Connecting,
            _ if self.pause_ends().is_some_and(|end| now < end) => Connectivity::Failed,
            _ => Connectivity::Idle,
        }
    }

    fn pause_ends(&self) -> Option<Instant> {
        self.health.dial_pause.as_ref().map(|pause| pause.end)
    }

    /// Notes that an attempt has found no connection to a server that seemed ready.
    pub(crate) fn disconnected(&mut self, protocol: Protocol) {
        if let subchannel @ Subchannel::Connected(..) = &mut self.subchannels[protocol as usize] {
            *subchannel = Subchannel::None;
        }
    }
}

impl Directory {
    /// Returns the set of servers that may be dialled when any server of the datacenter will do. It covers all its server lists, each cut
    /// to [`SERVERS_MAX`] servers unless their order is fixed.
    pub(crate) fn scope_of_all(&self, datacenter: &str) -> DialScope {
        let lists = self.datacenters.get(datacenter).map_or(0, Vec::len);
        DialScope::Lists((0..lists).collect(), if self.has_fixed_order() { usize::MAX } else { SERVERS_MAX })
    }

    pub(crate) fn in_scope<'a>(&'a self, datacenter: &str, scope: &'a DialScope) -> Vec<&'a [ListedServer]> {
        let lists = self.datacenters.get(datacenter).map_or(&[][..], Vec::as_slice);
        match scope {
            DialScope::Server(id) => {
                let listed = lists.iter().flat_map(|list| &list.servers).find(|listed| listed.id == *id);
                listed.map(std::slice::from_ref).into_iter().collect()
            }
            DialScope::Lists(positions, length) => {
                let lists = positions.iter().filter_map(|at| lists.get(*at));
                lists.map(|list| &list.servers[..list.servers.len().min(*length)]).collect()
            }
        }
    }

    pub(crate) fn next_dial_number(&self) -> DialNumber {
        self.dials
    }

    /// Returns how many servers of `scope` are connecting or connected, and which server to dial next. Each dial has a sequence number, and
    /// those below `first` are not counted, so that a caller can ignore dials that began before it started waiting.
    pub(crate) fn dial_progress(
        &self,
        datacenter: &str,
        scope: &DialScope,
        protocol: Protocol,
        first: DialNumber,
        now: Instant,
    ) -> DialProgress {
        let (mut progress, mut next) = (DialProgress::default(), None::<&ListedServer>);
        for listed in self.in_scope(datacenter, scope).into_iter().flatten() {
            match listed.connectivity(protocol, now) {
                Connectivity::Ready | Connectivity::Connecting => {
                    progress.dialled += usize::from(listed.subchannels[protocol as usize].number() >= Some(first));
                }
                Connectivity::Idle if next.is_some_and(|next| next.pause_ends() <= listed.pause_ends()) => {}
                Connectivity::Idle => next = Some(listed),
                Connectivity::Failed if progress.pause_ends.is_some_and(|end| Some(end) <= listed.pause_ends()) => {}
                Connectivity::Failed => progress.pause_ends = listed.pause_ends(),
            }
        }
        DialProgress { next: next.map(|listed| listed.id), ..progress }
    }

    /// Returns the idle servers that have lost their connection, and should be redialled.
    ///
    /// As in gRPC's round robin, they are redialled before a call needs them. Otherwise a client that calls rarely would always skip a
    /// restarted server on its first call.
    ///
    /// A server that has had no call for `closed_after` is not returned, because the client itself has closed that idle connection.
    pub(crate) fn lost_connections(
        &self,
        closed_after: Option<Duration>,
        now: Instant,
    ) -> Vec<(Arc<Peer>, ServerId, Protocol)> {
        let lists =
            self.datacenters.values().flatten().filter(|list| list.servers.len() > 1 && !self.has_fixed_order());
        let mut lost = Vec::new();
        for listed in lists.flat_map(|list| list.servers.iter().take(SERVERS_MAX)) {
            let unused_for = listed.load.waiting_since.map(|since| now.saturating_duration_since(since));
            let is_in_use = closed_after.is_none_or(|limit| unused_for.is_some_and(|time| time < limit));
            // A server whose circuit breaker is open is dialled by the breaker's probes instead.
            if is_in_use && !listed.health.is_left_out() {
                let protocols = Protocol::ALL.into_iter().filter(|it| listed.has_connected[*it as usize]);
                let idle = protocols.filter(|it| listed.connectivity(*it, now) == Connectivity::Idle);
                lost.extend(idle.map(|protocol| (Arc::clone(&listed.peer), listed.id, protocol)));
            }
        }
        lost
    }

    /// Marks an idle server as connecting, or returns `None` if it is not idle.
    ///
    /// Returns the server and, if its previous connection has closed, the sequence number of the dial that had opened that connection.
    pub(crate) fn begin_dial(
        &mut self,
        datacenter: &str,
        id: ServerId,
        protocol: Protocol,
        now: Instant,
    ) -> Option<(Arc<Peer>, Option<DialNumber>)> {
        let number = self.dials;
        let listed = self.list_with(datacenter, id)?.by_id(id)?;
        if listed.connectivity(protocol, now) != Connectivity::Idle {
            return None;
        }
        let earlier = std::mem::replace(&mut listed.subchannels[protocol as usize], Subchannel::Connecting(number));
        let begun = (Arc::clone(&listed.peer), earlier.number());
        self.dials += 1;
        Some(begun)
    }
}

impl ServerList {
    /// Records the result of a dial. Returns the change if this opens or closes the server's circuit breaker.
    pub(crate) fn dial_ended(
        &mut self,
        id: ServerId,
        protocol: Protocol,
        result: Result<IsOpen, FailedDial>,
        now: Instant,
    ) -> Option<BreakerChange> {
        let ListedServer { health, subchannels, has_connected, .. } = self.by_id(id)?;
        let (was_left_out, subchannel) = (health.is_left_out(), &mut subchannels[protocol as usize]);
        let number = std::mem::take(subchannel).number()?;
        let mut has_returned = false;
        match result {
            Ok(is_open) => {
                has_returned = std::mem::replace(&mut has_connected[protocol as usize], true);
                *subchannel = Subchannel::Connected(number, is_open);
                health.answers(now);
            }
            Err(FailedDial { pause, is_servers_fault, is_refused }) => {
                health.dial_pause = Some(pause);
                if is_servers_fault {
                    health.dial_failed(is_refused, now);
                }
            }
        }
        let change = BreakerChange::between(was_left_out, health.is_left_out());
        // While the server was disconnected, all clients skipped it, which synchronizes their round robins. So give the next round a random
        // order, much as each new gRPC picker starts at a random server.
        if has_returned && matches!(self.balance, Some(Balance::LeastRequest | Balance::StickyWrites)) {
            self.active().iter_mut().for_each(|listed| listed.turn.leave());
        }
        change
    }
}

impl fmt::Debug for Subchannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::Connecting(number) => write!(f, "Connecting({number})"),
            Self::Connected(number, _) => write!(f, "Connected({number})"),
        }
    }
}
