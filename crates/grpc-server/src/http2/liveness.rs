//! Keepalive pings of the server, and acknowledgements of the client's pings.
//!
//! grpc-go's client estimates the bandwidth-delay product (BDP) with pings: whenever it receives data and has no BDP
//! ping outstanding, it sends one. If the server acknowledged each ping at once, every small message would cost it an
//! extra read and an extra write.
//!
//! So the server delays the acknowledgement while it sends little data, and the client sends no further BDP ping in the
//! meantime. This is safe for two reasons. The client has no timeout for the ping. And the estimate changes the
//! client's window only if two thirds of that window, which is at least 43 KB, arrive before the acknowledgement.
//!
//! Source: the client transport and the BDP estimator of grpc-go.
use std::time::{Duration, Instant};

use super::{
    frame::{self, Violation, flag, kind},
    pings::Pings,
};

/// The server pings a client that has been silent for this long. This is Consul's value.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// Payload of grpc-go's BDP pings. Its keepalive pings have another payload, and are acknowledged at once like all others.
pub(super) const BDP_PING: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
/// Once this many data bytes have been sent since the last acknowledgement of a client's bandwidth-delay product (BDP)
/// ping, the next such acknowledgement is not delayed.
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
    /// The time by which the delayed acknowledgement of the client's bandwidth-delay product (BDP) ping must be sent,
    /// if there is one.
    held_until: Option<Instant>,
    /// Data bytes sent since the last acknowledgement of a BDP ping.
    sample_bytes: usize,
}

impl Liveness {
    pub(super) fn new(interval: Duration, timeout: Duration, now: Instant) -> Self {
        let due = now + interval;
        Self { interval, timeout, due, is_pinged: false, strikes: Pings::default(), held_until: None, sample_bytes: 0 }
    }

    /// Records that bytes have arrived from the client. As in grpc-go, any bytes show that the client is alive.
    pub(super) fn received(&mut self, now: Instant) {
        (self.due, self.is_pinged) = (now + self.interval, false);
    }

    /// Records that a response frame with `data_bytes` of data has been appended to `output`.
    pub(super) fn sent(&mut self, data_bytes: usize, output: &mut Vec<u8>) {
        self.strikes.reset();
        self.sample_bytes = self.sample_bytes.saturating_add(data_bytes);
        if self.sample_bytes >= BDP_SAMPLE_BYTES {
            self.release(output);
        }
    }

    /// Returns true if a response frame has been sent since the client's last ping.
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
        // Send a delayed acknowledgement first, so that acknowledgements keep the order of their pings.
        self.release(output);
        if payload == BDP_PING {
            self.held_until = Some(now + KEEPALIVE_INTERVAL);
            // Acknowledge this bandwidth-probing (BDP) ping at once if much data was sent, or none. grpc-go sends such a ping only after it
            // has received data, so a ping that follows no data has another purpose, whatever its payload.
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

    /// Sends the delayed acknowledgement of the client's bandwidth-delay product (BDP) ping, if there is one.
    fn release(&mut self, output: &mut Vec<u8>) {
        if self.held_until.take().is_some() {
            frame::put(output, kind::PING, flag::ACK, 0, &BDP_PING);
            self.sample_bytes = 0;
        }
    }
}
