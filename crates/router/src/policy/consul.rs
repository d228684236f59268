//! Durations that are derived from Consul's own timeouts.
use std::time::Duration;

/// Time for which Consul waits on a connection whose peer sends nothing. A follower also withholds a write from an unresponsive leader for
/// up to this long.
pub const SILENCE_WAIT: Duration = Duration::from_secs(40);

/// Minimum reconnect backoff for a server that has refused a dial, while another server is unresponsive.
///
/// It is shorter than the time for which a call is retried, so a waiting call still finds a server that comes back.
pub(crate) const SILENCE_DIAL_PAUSE: Duration = Duration::from_secs(5);
