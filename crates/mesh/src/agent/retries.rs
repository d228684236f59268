//! Backoff after failed requests to the agent, and retries at startup while the servers are not ready or limit the rate.
use std::time::Duration;

use proconsul_types::internal::{backoff::pause_after, metric};
use tokio::time::{Instant, sleep};

use super::{Reply, Request, settings::CONNECTION_LIMIT};
use crate::{Agent, Error};

const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Time for which a first read is repeated while the servers have no leader or no CA yet.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for which a first read is repeated while it meets a rate limit. By default, the CA signs 15,000 certificates in this time.
const RATE_LIMIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Time for which a first read is repeated while the host has used up its connections. A deployment's old processes soon close theirs.
const CONNECTION_LIMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Longest pause after a rate limit.
const RATE_LIMIT_PAUSE_MAX: Duration = Duration::from_secs(4);

/// Least time between two warnings about one outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Counts and logs the failures of a background task, and pauses after each.
#[derive(Default)]
pub(crate) struct Retries {
    failures: u32,
    warned: Option<Instant>,
}

impl Retries {
    /// Returns the pause before the next attempt.
    pub(crate) fn failed(&mut self, error: &Error) -> Duration {
        metrics::counter!(metric::MESH_NATIVE_AGENT_ERRORS.name).increment(1);
        if self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(%error, "a request to the agent has failed, and is retried");
        }
        self.failures = self.failures.saturating_add(1);
        pause_after(self.failures, RETRY_PAUSE_FIRST, RETRY_PAUSE_MAX)
    }

    pub(crate) fn succeeded(&mut self) {
        self.failures = 0;
    }
}

impl Agent {
    /// Reads a value at a start. It waits out rate limits, and gives servers that have just started time to become ready.
    pub(crate) async fn first_read(&self, request: &Request) -> Result<Reply, Error> {
        let started = Instant::now();
        let mut failures = 0;
        loop {
            failures += 1;
            match self.read_without_leader(request).await {
                Err(error) if is_connection_limit(&error) => {
                    if started.elapsed() >= CONNECTION_LIMIT_TIMEOUT {
                        return Err(error);
                    }
                    sleep(pause_after(failures, RETRY_PAUSE_FIRST, RETRY_PAUSE_MAX)).await;
                }
                Err(error) if is_rate_limit(&error) && started.elapsed() < RATE_LIMIT_TIMEOUT => {
                    // The jitter spreads the programs of a deployment, which have all started together.
                    let pause = pause_after(failures, RETRY_PAUSE_FIRST, RATE_LIMIT_PAUSE_MAX);
                    sleep(pause.mul_f64(0.5 + fastrand::f64() / 2.0)).await;
                }
                Err(error) if is_starting(&error) && started.elapsed() < START_TIMEOUT => {
                    sleep(RETRY_PAUSE_FIRST).await;
                }
                result => return result,
            }
        }
    }

    /// Begins with a stale read, as a sidecar does. A request for a consistent read gets one if there is a leader to serve it.
    async fn read_without_leader(&self, request: &Request) -> Result<Reply, Error> {
        match self.send(&request.stale()).await {
            Ok(stale) if request.is_consistent && stale.knows_leader => match self.send(request).await {
                Err(Error::Agent { .. }) => Ok(stale),
                consistent => consistent,
            },
            // A follower may not have a new token yet.
            Err(denied @ Error::Permission { .. }) => self.send(request).await.map_err(|_| denied),
            result => result,
        }
    }
}

fn is_connection_limit(error: &Error) -> bool {
    matches!(error, Error::Agent { status: 429, cause, .. } if cause.contains(CONNECTION_LIMIT))
}

/// Consul reports the CA's limit with status 500 if it has passed through a client agent.
fn is_rate_limit(error: &Error) -> bool {
    matches!(error, Error::Agent { status, cause, .. } if *status == 429 || cause.to_ascii_lowercase().contains("rate limit"))
}

/// Consul reports these states with the same status as an invalid filter, so only their texts tell them apart.
fn is_starting(error: &Error) -> bool {
    const STATES: [&str; 6] =
        ["leader", "No known Consul servers", "initializ", "no cluster ca", "no CA", "no active root"];
    matches!(error, Error::Agent { cause, .. } if STATES.iter().any(|state| cause.contains(state)))
}
