//! Retries failed requests to the Consul agent. Background tasks back off after each failure, and reads at startup wait for servers that
//! are not ready or are rate limiting.
use std::time::Duration;

use proconsul_types::internal::{backoff::pause_after, metric};
use tokio::time::{Instant, sleep};

use super::{Reply, Request, settings::CONNECTION_LIMIT};
use crate::{Agent, Error};

const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long a read at startup is retried while Consul's servers have no leader, or have not initialized the certificate authority.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a read at startup is retried while it is rate limited. At its default rate, the certificate authority signs 15,000 certificates
/// in this time.
const RATE_LIMIT_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a read at startup is retried while this host is at the agent's connection limit. During a deployment, the old processes soon
/// close their connections.
const CONNECTION_LIMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum backoff before a rate-limited request is retried.
const RATE_LIMIT_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The minimum time between two logged warnings about failed requests to the agent.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The retry state of a background task. It counts and logs the task's failed requests, and computes the backoff after each.
#[derive(Default)]
pub(crate) struct Retries {
    failures: u32,
    warned: Option<Instant>,
}

impl Retries {
    /// Records a failed request, and returns the backoff before the next attempt.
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
    /// Makes the initial read of a resource. It retries for a limited time after a rate limit, at the agent's connection limit, and while
    /// Consul's servers are still starting.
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
                    // The jitter spreads out the retries of the processes in a deployment, which have all started at the same time.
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

    /// Reads a resource in a way that also works while the cluster has no leader.
    ///
    /// It starts with a stale read, as a sidecar proxy does. If the request asks for a consistent read and a leader is known, it then makes
    /// that read, and falls back to the stale result if the agent reports an error other than a denial.
    async fn read_without_leader(&self, request: &Request) -> Result<Reply, Error> {
        match self.send(&request.stale()).await {
            Ok(stale) if request.is_consistent && stale.knows_leader => match self.send(request).await {
                Err(Error::Agent { .. }) => Ok(stale),
                consistent => consistent,
            },
            // The follower that served the stale read may not have replicated a new ACL token yet, so ask the leader.
            Err(denied @ Error::Permission { .. }) => self.send(request).await.map_err(|_| denied),
            result => result,
        }
    }
}

fn is_connection_limit(error: &Error) -> bool {
    matches!(error, Error::Agent { status: 429, cause, .. } if cause.contains(CONNECTION_LIMIT))
}

/// Returns true if the error reports a rate limit. The text is checked too, because Consul reports the certificate authority's rate limit
/// with status 500 when it comes through a client agent.
fn is_rate_limit(error: &Error) -> bool {
    matches!(error, Error::Agent { status, cause, .. } if *status == 429 || cause.to_ascii_lowercase().contains("rate limit"))
}

/// Returns true if the error shows that the servers have no leader or no certificate authority yet.
///
/// Consul uses the same HTTP status for permanent errors such as an invalid filter, so only the text tells them apart.
fn is_starting(error: &Error) -> bool {
    const STATES: [&str; 6] =
        ["leader", "No known Consul servers", "initializ", "no cluster ca", "no CA", "no active root"];
    matches!(error, Error::Agent { cause, .. } if STATES.iter().any(|state| cause.contains(state)))
}
