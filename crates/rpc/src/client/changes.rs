//! Blocking queries, one after the other, as a stream of values.
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream::BoxStream};
use proconsul_router::{CALL_BACKOFF, Outgoing, SendOptions, TimeLimits};
use tokio::time::sleep;

use super::{Client, decode_reply, encode_argument};
use crate::{
    CallError, Message,
    watched::{Current, JITTER_PART, Query, Version},
};

/// Pause after an unchanged reply, so that a server that never waits is not called in a tight loop.
const UNCHANGED_REPLY_PAUSE: Duration = Duration::from_millis(250);

/// The current value of a [`Watched`](crate::Watched), and then each change.
///
/// When its server is lost, the stream goes on with another one. It never ends: after an error it pauses, and tries again when it is
/// polled. Dropping it frees the query on the server. Its queries do not pass the client's layers, because they wait for minutes.
#[must_use = "nothing is asked until the stream is polled"]
pub struct Changes<V>(BoxStream<'static, Result<V, CallError>>);

impl<V: Message> Changes<V> {
    pub(super) fn new<A: Message>(client: Client, method: &'static str, argument: A) -> Self {
        let query = Query { argument, index: 0, digest: 0, max_query_time: 0 };
        let follower = Follower { client, method, query, failures: 0 };
        let changes = futures_util::stream::unfold(follower, |mut follower| async move {
            let change = follower.next_change().await;
            follower.failures = if change.is_ok() { 0 } else { follower.failures.saturating_add(1) };
            Some((change, follower))
        });
        Self(changes.boxed())
    }

    /// Waits for the next value. If the future is dropped, the query goes on, and a later call gets its result.
    ///
    /// # Errors
    /// No server was reached, the handler or a layer has returned an error, or the server is behind the value that was seen last.
    pub async fn changed(&mut self) -> Result<V, CallError> {
        self.0.next().await.unwrap_or_else(|| Err(CallError::NotRun("the stream has ended".into())))
    }
}

struct Follower<A> {
    client: Client,
    method: &'static str,
    query: Query<A>,
    /// Number of errors since the last value.
    failures: u32,
}

impl<A: Message> Follower<A> {
    async fn next_change<V: Message>(&mut self) -> Result<V, CallError> {
        if self.failures > 0 {
            // The reader's last item is an error, so even the value from before that error is a change. The index stays as the floor.
            self.query.digest = 0;
            sleep(CALL_BACKOFF.pause(self.failures, fastrand::u64(..))).await;
        }
        loop {
            let Current { index, digest, value } = self.ask().await?;
            let seen = self.query.seen();
            if index < seen.index {
                return Err(CallError::Failed(format!(
                    "the server has only index {index} of {}, after {}",
                    self.method, seen.index
                )));
            }
            if (Version { index, digest }).is_news_after(seen) {
                self.query.index = index;
                self.query.digest = digest;
                return Ok(value);
            }
            sleep(UNCHANGED_REPLY_PAUSE).await;
        }
    }

    async fn ask<V: Message>(&mut self) -> Result<Current<V>, CallError> {
        let TimeLimits { default_query_time: wait, hold, .. } = TimeLimits::default();
        let body = encode_argument(&self.query)?;
        let timeout = Some(wait + wait / JITTER_PART + hold);
        let call = Outgoing { method: self.method, body: &body, repeatable: true, waits: true, timeout, caller: None };
        decode_reply(self.method, &self.client.0.servers.route(call, SendOptions::default()).await?)
    }
}

impl<V> Stream for Changes<V> {
    type Item = Result<V, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

impl<V> fmt::Debug for Changes<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}
