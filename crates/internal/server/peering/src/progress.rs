//! State of a peering's stream, which only the leader knows.
use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use proconsul_proto::pbpeering::{Peering, PeeringState, StreamStatus};
use proconsul_state::PeeringFacts;
use prost_types::Timestamp;
use serde::{Deserialize, Serialize};

use crate::resource::shortened;

/// Lag from which a connected peering counts as failing.
const LAG_MAX: Duration = Duration::from_secs(120);

/// Go's zero time, which Consul reports before the first message.
const NEVER: Timestamp = Timestamp { seconds: -62_135_596_800, nanos: 0 };

/// Present time by both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// For timeouts.
    pub instant: Instant,
    /// For reports.
    pub wall: SystemTime,
}

/// Facts about the present or the last stream of a peering.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    pub(crate) is_connected: bool,
    pub(crate) has_failed: bool,
    /// The peer's last resource was refused.
    pub(crate) has_refused: bool,
    pub(crate) imported: Arc<[String]>,
    pub(crate) exported: Arc<[String]>,
    pub(crate) last_heartbeat: Option<SystemTime>,
    pub(crate) last_receive: Option<SystemTime>,
    pub(crate) last_send: Option<SystemTime>,
    /// Time since which the oldest resource waits for its answer.
    pub(crate) waiting_since: Option<Instant>,
    pub(crate) report: Report,
}

/// Facts beyond Consul's `StreamStatus`. They travel as JSON in the metadata of `PeeringRead`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// Time at which the peer last acknowledged a resource.
    pub last_ack: Option<SystemTime>,
    /// Resources that wait for the peer's answer.
    pub unacknowledged: usize,
    /// Age of the oldest unacknowledged resource.
    pub lag: Duration,
    /// Resources that the peer has refused, or that cannot be sent.
    pub rejected: usize,
    /// Last failure since the stream was opened, in either direction.
    pub last_error: String,
}

impl Report {
    /// Metadata key by which a `PeeringRead` asks for the report.
    pub const REQUEST_KEY: &str = "x-proconsul-progress";
    /// Metadata key by which a `PeeringRead` asks for a resync. The reply has a report then.
    pub const RESYNC_KEY: &str = "x-proconsul-resync";
    /// Metadata key of the report in the reply.
    pub const REPLY_KEY: &str = "x-proconsul-progress-bin";
}

impl Progress {
    /// True while a stream is open.
    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// True while a stream is open, the peer takes all that it is sent in time, and its last resource was imported.
    pub fn is_healthy(&self, now: Instant) -> bool {
        self.is_connected && self.lag(now) < LAG_MAX && self.report.rejected == 0 && !self.has_refused
    }

    /// Number of services on the last list that was sent.
    pub fn exported_count(&self) -> usize {
        self.exported.len()
    }

    /// Notes the end of a stream.
    pub fn disconnect(&mut self) {
        self.is_connected = false;
    }

    /// Notes that a stream broke or was refused.
    pub fn fail(&mut self, error: &str) {
        self.has_failed = true;
        self.note_error(error);
    }

    /// Notes an error that leaves the state as it is.
    pub fn note_error(&mut self, error: &str) {
        self.report.last_error = shortened(error);
    }

    /// Facts beyond the peering's message.
    pub fn report(&self, now: Instant) -> Report {
        Report { lag: self.lag(now), ..self.report.clone() }
    }

    /// Adds state and status of the stream to a stored peering.
    pub fn shown(&self, peering: &Peering, now: Instant) -> Peering {
        let state = match self.is_connected {
            _ if !peering.is_active() => peering.state(),
            true if self.lag(now) < LAG_MAX => PeeringState::Active,
            false if !self.has_failed => peering.state(),
            _ => PeeringState::Failing,
        };
        let status = StreamStatus {
            imported_services: self.imported.to_vec(),
            exported_services: self.exported.to_vec(),
            last_heartbeat: self.last_heartbeat.map(Into::into),
            last_receive: Some(self.last_receive.map_or(NEVER, Into::into)),
            last_send: Some(self.last_send.map_or(NEVER, Into::into)),
        };
        Peering { state: state.into(), stream_status: Some(status), ..peering.clone() }
    }

    fn lag(&self, now: Instant) -> Duration {
        self.waiting_since.map(|since| now.saturating_duration_since(since)).unwrap_or_default()
    }
}
