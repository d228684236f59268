//! A bounded history of each peer's recently closed connections, with the reasons why they closed.
use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use crate::Reason;

/// Maximum number of records in one peer's history of closed connections. Connections with the same protocol and the same close reason
/// share one record.
pub const CLOSES_PER_PEER_MAX: usize = 16;

/// Maximum number of peers in the history of closed connections. When it is full, the peer whose latest close is the oldest is evicted.
pub const PEERS_REMEMBERED_MAX: usize = 512;

/// A summary of the connections from one IP address that closed on the same route for the same reason.
#[derive(Clone, Debug)]
pub struct Closed {
    /// The peer address of the most recent connection. It is `None` if this record counts failures of `accept`.
    pub peer: Option<SocketAddr>,
    /// The route's label, or [`DETECTING`](super::DETECTING) if the connections closed before they selected a route.
    pub route: &'static str,
    /// Reason for closing.
    pub reason: Reason,
    /// Details of why the most recent connection closed.
    pub detail: Option<Box<str>>,
    /// The time at which the most recent connection closed.
    pub at: Instant,
    /// Number of connections.
    pub count: u64,
}

/// Recently closed connections, grouped by the peer's IP address.
#[derive(Debug, Default)]
pub(super) struct History {
    peers: HashMap<Option<IpAddr>, PeerHistory>,
    /// The peers, ordered by when each last closed a connection. The first peer is the next to be evicted.
    by_last_close: BTreeMap<u64, Option<IpAddr>>,
    sequence: u64,
}

#[derive(Debug, Default)]
struct PeerHistory {
    last_close: u64,
    /// Ordered by time, the newest last.
    closes: Vec<Closed>,
}

impl History {
    pub(super) fn add(&mut self, mut closed: Closed) {
        let key = closed.peer.map(|peer| peer.ip().to_canonical());
        if self.peers.len() >= PEERS_REMEMBERED_MAX
            && !self.peers.contains_key(&key)
            && let Some((_, quietest)) = self.by_last_close.pop_first()
        {
            self.peers.remove(&quietest);
        }
        self.sequence += 1;
        let peer = self.peers.entry(key).or_default();
        self.by_last_close.remove(&peer.last_close);
        self.by_last_close.insert(self.sequence, key);
        peer.last_close = self.sequence;
        let same = |one: &Closed| one.reason == closed.reason && one.route == closed.route;
        if let Some(at) = peer.closes.iter().position(same) {
            closed.count += peer.closes.remove(at).count;
        } else if peer.closes.len() >= CLOSES_PER_PEER_MAX {
            peer.closes.remove(0);
        }
        peer.closes.push(closed);
    }

    /// Returns all records in the history, the newest first.
    pub(super) fn closes(&self) -> Vec<Closed> {
        let mut closes: Vec<Closed> = self.peers.values().flat_map(|peer| &peer.closes).cloned().collect();
        closes.sort_by_key(|closed| std::cmp::Reverse(closed.at));
        closes
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn closed(last: u16, port: u16, reason: Reason, at: Instant) -> Closed {
        let [high, low] = last.to_be_bytes();
        let peer = Some(SocketAddr::from(([127, 0, high, low], port)));
        Closed { peer, route: "rpc", reason, detail: None, at, count: 1 }
    }

    #[test]
    fn the_same_end_of_the_same_peer_is_counted_and_comes_first() {
        let (mut history, start) = (History::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        history.add(closed(1, 1000, Reason::UnknownByte, at(0)));
        history.add(closed(1, 1001, Reason::PeerClosed, at(1)));
        history.add(closed(2, 1002, Reason::UnknownByte, at(2)));
        history.add(closed(1, 1003, Reason::UnknownByte, at(3)));
        let seen: Vec<_> = history.closes().iter().map(|one| (one.peer.map(|peer| peer.port()), one.count)).collect();
        assert_eq!(seen, [(Some(1003), 2), (Some(1002), 1), (Some(1001), 1)]);
    }

    #[test]
    fn history_is_bounded_and_the_quietest_peer_is_dropped_first() {
        let (mut history, start) = (History::default(), Instant::now());
        for last in 0..3 * PEERS_REMEMBERED_MAX as u16 {
            // The first peer closes a connection again and again.
            history.add(closed(0, 1, Reason::Reset, start));
            history.add(closed(last, 1, Reason::PeerClosed, start));
        }
        assert_eq!(history.peers.len(), PEERS_REMEMBERED_MAX);
        assert_eq!(history.by_last_close.len(), PEERS_REMEMBERED_MAX);
        assert!(history.closes().iter().any(|one| one.peer == Some(SocketAddr::from(([127, 0, 0, 0], 1)))));
        for reason in Reason::all() {
            history.add(closed(7, 1, reason, start));
        }
        let of_seven =
            history.closes().into_iter().filter(|one| one.peer == Some(SocketAddr::from(([127, 0, 0, 7], 1))));
        assert_eq!(of_seven.count(), CLOSES_PER_PEER_MAX);
    }
}
