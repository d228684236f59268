//! The times that follow from Consul's own.
use std::time::Duration;

/// Time for which Consul waits on a silent connection. A follower keeps a write from a silent leader as long.
pub const SILENCE_WAIT: Duration = Duration::from_secs(40);

/// Least pause after a refused dial while a server is silent. It is shorter than the hold time, so a held call finds a server that returns.
pub(crate) const SILENCE_DIAL_PAUSE: Duration = Duration::from_secs(5);
