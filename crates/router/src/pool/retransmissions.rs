//! Stops TCP from delivering a write request that its caller has given up on, once later writes go to another server.
//!
//! Gossip or an election can move the writes to another server while such a write is still in the kernel's send buffer. When the link
//! recovers, TCP would retransmit the old write, which would then overwrite the later writes. Closing the connection would prevent that,
//! but would also fail its other calls if the server has only paused. A short `TCP_USER_TIMEOUT` drops the connection only if its packets
//! are being lost.
//!
//! Linux also applies that timeout while the peer's receive window is closed, which happens when large requests go to a paused server. So
//! the timeout is set only until the bytes up to the end of the given-up write are acknowledged. After that, dropping the connection could
//! not stop the write anyway.
use std::{
    net::SocketAddr,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_mux::{driver::dial::Dialled, internal::UserTimeout};

use crate::{Peer, liveness::now};

/// The short `TCP_USER_TIMEOUT` that stops the kernel from retransmitting a cancelled or timed-out write request late. It allows for one
/// lost packet.
///
/// It is set on a connection that has been closed, or that may still be sending such a request while later writes go to another server.
const OVERTAKEN_TIMEOUT: Duration = Duration::from_millis(500);

/// Time after which a write that its caller gave up on has either arrived, or been discarded because the keepalive closed its connection.
const IN_TRANSIT_MAX: Duration = Duration::from_secs(60);

/// With at most this many undelivered bytes, the kernel's send buffer certainly has room, so no request can still be queued in user space.
const ROOMY_BYTES_MAX: u64 = 4096;

/// Stops TCP from delivering a cancelled or timed-out write request after later writes have gone to another server, by setting
/// `TCP_USER_TIMEOUT` on its connection.
///
/// See [`with_ordered_writes`](super::TcpConnectExt::with_ordered_writes).
#[derive(Debug, Default)]
pub struct Retransmissions(Mutex<Vec<TrackedConnection>>);

#[derive(Debug)]
struct TrackedConnection {
    datacenter: Arc<str>,
    server: SocketAddr,
    timeout: UserTimeout,
    usual_limit: Option<Duration>,
    writes: Writes,
}

/// Tracks whether one connection may still be sending a write request that was cancelled or timed out, while later writes go to another
/// server and could be applied before it.
#[derive(Debug, Default)]
struct Writes {
    /// When a caller last gave up on a write, and the offset in the connection's byte stream by which that write ends. The offset is
    /// `u64::MAX` if it is unknown.
    given_up: Option<(Instant, u64)>,
    go_elsewhere: bool,
    is_overtaken: bool,
}

impl Writes {
    /// Records that the caller has given up on a write. `undelivered` is the range of the connection's bytes that are [unsent or
    /// unacknowledged](UserTimeout::undelivered) at that moment.
    fn give_up(&mut self, now: Instant, undelivered: Option<Range<u64>>) {
        // If the send buffer may be full, part of the request may not have reached the kernel yet. The offset in the TCP stream at which
        // the request ends is then unknown, which is stored as `u64::MAX`.
        let all_written = undelivered.filter(|bytes| bytes.end - bytes.start <= ROOMY_BYTES_MAX);
        self.given_up = Some((now, all_written.map_or(u64::MAX, |bytes| bytes.end)));
    }

    /// Recomputes `is_overtaken`: whether a cancelled write request may still be in transit on this connection while later writes go to
    /// another server. Returns true if that has changed.
    fn update(&mut self, now: Instant, undelivered: impl FnOnce() -> Option<Range<u64>>) -> bool {
        let has_arrived = |end| undelivered().is_some_and(|bytes| bytes.is_empty() || end <= bytes.start);
        let go_elsewhere = self.go_elsewhere;
        self.given_up.take_if(|(at, end)| *at + IN_TRANSIT_MAX <= now || go_elsewhere && has_arrived(*end));
        let was_overtaken = std::mem::replace(&mut self.is_overtaken, self.given_up.is_some() && go_elsewhere);
        was_overtaken != self.is_overtaken
    }
}

impl Retransmissions {
    /// Records that the caller has stopped waiting for a write that was sent to this server.
    pub fn write_given_up(&self, datacenter: &str, server: SocketAddr) {
        self.change(datacenter, |connection| {
            if connection.server == server {
                connection.writes.give_up(now(), connection.timeout.undelivered());
            }
        });
    }

    /// Records that the writes for a datacenter go to this server from now on.
    pub fn writes_go_to(&self, datacenter: &str, server: SocketAddr) {
        self.change(datacenter, |connection| connection.writes.go_elsewhere = connection.server != server);
    }

    /// Registers a new connection, so that its `TCP_USER_TIMEOUT` can later be shortened to stop a cancelled write request. The pool's
    /// connection limits bound the number of registered connections.
    pub(super) fn follow(&self, dialled: &mut Dialled, to: &Peer, usual_limit: Option<Duration>) {
        let timeout = match UserTimeout::of(dialled, OVERTAKEN_TIMEOUT) {
            Ok(timeout) => timeout,
            Err(error) => {
                tracing::warn!(server = %to, %error, "the retransmissions of a connection cannot be limited");
                return;
            }
        };
        let datacenter = Arc::clone(&to.datacenter);
        let connection =
            TrackedConnection { datacenter, server: to.address, timeout, usual_limit, writes: Writes::default() };
        connection.set_limit();
        let mut connections = self.0.lock();
        connections.retain(|connection| !connection.timeout.is_closed());
        connections.push(connection);
    }

    fn change(&self, datacenter: &str, change: impl Fn(&mut TrackedConnection)) {
        let now = now();
        for connection in self.0.lock().iter_mut().filter(|connection| &*connection.datacenter == datacenter) {
            change(connection);
            if connection.writes.update(now, || connection.timeout.undelivered()) {
                let (server, is_overtaken) = (connection.server, connection.writes.is_overtaken);
                tracing::debug!(%server, is_overtaken, "the user timeout changes for a write that was given up");
                connection.set_limit();
            }
        }
    }
}

impl TrackedConnection {
    fn set_limit(&self) {
        let limit = if self.writes.is_overtaken { Some(OVERTAKEN_TIMEOUT) } else { self.usual_limit };
        if let Err(error) = self.timeout.set(limit) {
            tracing::debug!(server = %self.server, %error, "TCP_USER_TIMEOUT could not be set");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_write_that_was_given_up_is_overtaken() {
        let start = now();
        let mut writes = Writes::default();
        // Each row has: whether a write was given up, whether writes go elsewhere, the age, and the expected result.
        for (is_given_up, go_elsewhere, age, [has_changed, is_overtaken]) in [
            (false, true, Duration::ZERO, [false, false]),
            (true, false, Duration::ZERO, [false, false]),
            (true, true, Duration::ZERO, [true, true]),
            (true, true, IN_TRANSIT_MAX / 2, [false, true]),
            (true, false, IN_TRANSIT_MAX / 2, [true, false]),
            (true, true, IN_TRANSIT_MAX, [false, false]),
        ] {
            writes = Writes { given_up: is_given_up.then_some((start, 0)), go_elsewhere, ..writes };
            assert_eq!(
                [writes.update(start + age, || None), writes.is_overtaken],
                [has_changed, is_overtaken],
                "{writes:?}"
            );
        }
    }

    #[test]
    fn a_write_is_overtaken_only_while_its_bytes_may_be_undelivered() {
        // Each row has the undelivered bytes at two moments: when the caller gives up on the write, and when later writes go to another
        // server.
        for (case, earlier, later, is_overtaken) in [
            ("later writes have closed the window", Some(500..500), Some(70_000..300_000), false),
            ("the same, and a ping was on its way", Some(500..512), Some(70_000..300_000), false),
            ("its packets are lost", Some(400..500), Some(400..512), true),
            ("its end is lost", Some(400..500), Some(499..512), true),
            ("it may have waited for room", Some(400..90_000), Some(95_000..99_000), true),
            ("the same, and all has arrived", Some(400..90_000), Some(99_000..99_000), false),
            ("its end is not known", None, Some(600..700), true),
            ("its arrival is not known", Some(400..500), None, true),
        ] {
            let mut writes = Writes { go_elsewhere: true, ..Writes::default() };
            writes.give_up(now(), earlier);
            writes.update(now(), || later);
            assert_eq!(writes.is_overtaken, is_overtaken, "{case}");
        }
    }
}
