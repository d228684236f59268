//! Keepalive pings of the server, and acknowledgements of the client's pings.
//!
//! grpc-go's client estimates the bandwidth-delay product (BDP): whenever it receives data and has no BDP ping outstanding, it sends
//! one. Acknowledged at once, that ping makes each small message cost a read and a second write. But the estimate changes the client's
//! window only if two thirds of that window, 43 KB or more, arrive before the acknowledgement, and the client has no timeout for the
//! ping. So its acknowledgement is held while the server sends little, and the client stays silent meanwhile.
//! Source: grpc-go, client transport and BDP estimator.
use std::time::{Duration, Instant};

use super::{
    frame::{self, Violation, flag, kind},
    pings::Pings,
};

/// Silence after which a client gets a keepalive ping: Consul's.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// Payload of grpc-go's BDP pings. Its keepalive pings have another payload, and are acknowledged at once like all others.
pub(super) const BDP_PING: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
/// Data bytes since the last acknowledgement of a BDP ping from which on the next acknowledgement is not held.
pub(super) const BDP_SAMPLE_BYTES: usize = 16 * 1024;

const KEEPALIVE_PING: [u8; 8] = [0; 8];

/// The client has sent nothing in response to a keepalive ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeepaliveTimeout;

/// State of a connection's pings, in both directions.
#[derive(Debug)]
pub(super) struct Liveness {
    interval: Duration,
    timeout: Duration,
    /// Time of the next keepalive ping or, after that ping, of the timeout.
    due: Instant,
    is_pinged: bool,
    strikes: Pings,
    /// Latest time for the acknowledgement that is held.
    held_until: Option<Instant>,
    /// Data bytes sent since the last acknowledgement of a BDP ping.
    sample_bytes: usize,
}

impl Liveness {
    pub(super) fn new(interval: Duration, timeout: Duration, now: Instant) -> Self {
        let due = now + interval;
        Self { interval, timeout, due, is_pinged: false, strikes: Pings::default(), held_until: None, sample_bytes: 0 }
    }

    /// Notes bytes of the client. Any bytes show that it is alive, as in grpc-go.
    pub(super) fn received(&mut self, now: Instant) {
        (self.due, self.is_pinged) = (now + self.interval, false);
    }

    /// Notes a frame of a call, with `data_bytes` of data, that has been appended to `output`.
    pub(super) fn sent(&mut self, data_bytes: usize, output: &mut Vec<u8>) {
        self.strikes.reset();
        self.sample_bytes = self.sample_bytes.saturating_add(data_bytes);
        if self.sample_bytes >= BDP_SAMPLE_BYTES {
            self.release(output);
        }
    }

    /// Returns true if a frame of a call was sent since the client's last ping.
    pub(super) fn has_sent_since_ping(&self) -> bool {
        self.strikes.is_reset()
    }

    /// Handles a ping of the client.
    pub(super) fn ping(
        &mut self,
        payload: [u8; 8],
        least_interval: Duration,
        now: Instant,
        output: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        // Acknowledgements keep the order of their pings.
        self.release(output);
        if payload == BDP_PING {
            self.held_until = Some(now + KEEPALIVE_INTERVAL);
            // A ping that follows no data is not the estimator's, whatever its payload.
            if !(1..BDP_SAMPLE_BYTES).contains(&self.sample_bytes) {
                self.release(output);
            }
        } else {
            frame::put(output, kind::PING, flag::ACK, 0, &payload);
        }
        if self.strikes.record(now, least_interval) { Err(Violation::TOO_MANY_PINGS) } else { Ok(()) }
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.held_until.map_or(self.due, |until| until.min(self.due))
    }

    pub(super) fn handle_timeout(&mut self, now: Instant, output: &mut Vec<u8>) -> Result<(), KeepaliveTimeout> {
        if self.held_until.is_some_and(|until| until <= now) {
            self.release(output);
        }
        if now < self.due {
            return Ok(());
        }
        if self.is_pinged {
            return Err(KeepaliveTimeout);
        }
        frame::put(output, kind::PING, 0, 0, &KEEPALIVE_PING);
        (self.due, self.is_pinged) = (now + self.timeout, true);
        Ok(())
    }

    /// Sends the acknowledgement that is held, if any.
    fn release(&mut self, output: &mut Vec<u8>) {
        if self.held_until.take().is_some() {
            frame::put(output, kind::PING, flag::ACK, 0, &BDP_PING);
            self.sample_bytes = 0;
        }
    }
}
