//! Blocking queries, and pauses after failures.
use std::time::Duration;

use proconsul_types::{backoff::pause_after, metric};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Reply, Request, Session};
use crate::{Agent, Error};

/// Wait of a blocking query. It also bounds the time until a silent connection is noticed, and a host name is looked up again.
const WAIT: Duration = Duration::from_secs(60);

/// Least time between the starts of two queries of a watch.
const QUERY_INTERVAL_MIN: Duration = Duration::from_millis(50);

const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Time for which the first query is repeated while the servers have no leader or no CA yet.
const START_TIMEOUT: Duration = Duration::from_secs(10);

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
    /// Lets every waiting watch read its value again on a new connection. By itself, a blocking query notices neither a silent connection
    /// nor, in Consul, a deleted token before its wait is over.
    pub(crate) fn restart_watches(&self) {
        self.0.restarts.notify_waiters();
    }
}

/// Blocking queries for one resource.
pub(crate) struct Watch {
    session: Session,
    request: Request,
    /// Zero: the next query does not wait.
    index: u64,
    not_before: Instant,
    retries: Retries,
}

impl Watch {
    pub(crate) fn new(agent: &Agent, request: Request) -> Self {
        Self {
            session: Session::new(agent),
            request,
            index: 0,
            not_before: Instant::now(),
            retries: Retries::default(),
        }
    }

    /// Reads the current value, and gives servers that have just started time to become ready.
    pub(crate) async fn first(&mut self) -> Result<Reply, Error> {
        let started = Instant::now();
        loop {
            match self.query().await {
                Err(error) if is_starting(&error) && started.elapsed() < START_TIMEOUT => {
                    sleep(RETRY_PAUSE_FIRST).await
                }
                result => return result,
            }
        }
    }

    /// Waits for the next response that `read` accepts.
    pub(crate) async fn next<T>(&mut self, read: impl Fn(&Reply) -> Result<T, Error>) -> T {
        loop {
            match self.query().await.and_then(|reply| read(&reply)) {
                Ok(value) => return value,
                Err(error) => self.retry(&error),
            }
        }
    }

    /// Makes one query. After an error, or a response that cannot be used, call [`retry`](Self::retry).
    pub(crate) async fn query(&mut self) -> Result<Reply, Error> {
        let mut request = self.request.clone();
        if self.index > 0 {
            self.retries.succeeded();
            request = request.blocking(self.index, WAIT);
        }
        sleep_until(self.not_before).await;
        self.not_before = Instant::now() + QUERY_INTERVAL_MIN;
        let agent = self.session.agent.clone();
        let reply = tokio::select! {
            reply = self.session.send(&request) => reply?,
            () = agent.0.restarts.notified(), if self.index > 0 => self.session.send(&self.request).await?,
        };
        self.index = reply.index.max(1);
        Ok(reply)
    }

    /// Lets the next query pause and start afresh, because the index may be lower after a restart.
    pub(crate) fn retry(&mut self, error: &Error) {
        self.index = 0;
        self.not_before = Instant::now() + self.retries.failed(error);
    }
}

/// Consul reports these states with the same status as an invalid filter, so only their texts tell them apart.
fn is_starting(error: &Error) -> bool {
    const STATES: [&str; 6] =
        ["leader", "No known Consul servers", "initializ", "no cluster ca", "no CA", "no active root"];
    matches!(error, Error::Agent { status, cause, .. } if *status == 429 || STATES.iter().any(|state| cause.contains(state)))
}
