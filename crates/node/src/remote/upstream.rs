//! The source from which the cache fetches replies: the servers on a client agent, and the other datacenters on a server.
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_router::internal::TimeLimits;
use tokio::{sync::watch, time::Instant};

use crate::remote::{
    encoded::QueryKey,
    servers::{CallFailure, Request},
};

/// Longest time between two reads of an entry of another datacenter. A policy may apply in that datacenter only, and this agent then
/// cannot see that the permissions of the entry's token have changed.
pub(crate) const OTHER_DATACENTER_REFRESH_WAIT: Duration = Duration::from_secs(30);

/// A client agent's servers, or the other datacenters of a server.
pub(crate) trait Upstream: Send + Sync {
    fn send<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Bytes, CallFailure>>;

    fn time_limits(&self) -> TimeLimits;

    /// Returns the wait of the blocking queries that keep a cache entry current.
    fn refresh_wait(&self, key: &QueryKey) -> Duration;

    /// Returns since when no server has responded, while trying takes long and reaches nobody. Callers that have a last reply do not try
    /// then.
    fn outage_since(&self) -> Option<Instant>;

    /// Returns a value that is true while subscriptions wait at a server that does not respond. `None`: that is not known.
    fn stalls(&self) -> Option<watch::Receiver<bool>> {
        None
    }

    /// Returns a random pause for a cache entry whose refresh has failed so many times in a row.
    fn retry_pause(&self, failures: u32) -> Duration;

    /// Returns a random number from 0 up to 1.
    fn random_fraction(&self) -> f64;

    /// Returns a wait with the jitter that a server adds to it: up to a sixteenth.
    fn with_jitter(&self, wait: Duration) -> Duration {
        wait + (wait / 16).mul_f64(self.random_fraction())
    }
}
