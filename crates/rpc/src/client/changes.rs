//! The client's side of a watch, which turns a series of long polls (blocking queries) into a stream of values.
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream::BoxStream};
use proconsul_netrpc::internal::Form;
use proconsul_router::internal::{CALL_BACKOFF, RouterExt as _};
use proconsul_trace::Span;
use tokio::{task::yield_now, time::sleep};

use super::{
    CallOptions, Client,
    body::{EncodedForms, form_of},
    netrpc::{Head, QueryKind},
};
use crate::{
    CallError, Message,
    error::FromFailure,
    method::Signature,
    task::OwnedTask,
    watched::{Current, Query, Version},
};

/// How long to wait before polling again after a reply with an unchanged value. It prevents a busy loop if a server responds at once
/// instead of blocking.
const UNCHANGED_REPLY_PAUSE: Duration = Duration::from_millis(250);

/// The client's side of a watch: a stream that yields the current value of a [`Watched`](crate::Watched), and then its changes. A slow
/// reader skips intermediate values.
///
/// The watch continues on another server if its server is lost, fails its queries, or reports `NOT_SERVING`. An error does not end the
/// stream: the next poll retries after a backoff, and yields the current value even if the value has not changed. Dropping the stream
/// cancels the watch.
///
/// A client of [`build_on`](crate::ClientBuilder::build_on) cannot reconnect. When its connection closes, the stream
/// yields one error and ends.
///
/// A watch is a series of long polls. Each of them passes through the client's layers, but waits for a change outside them.
#[must_use = "nothing is asked until the stream is polled"]
pub struct Changes<V, E = CallError>(BoxStream<'static, Result<V, E>>);

/// Starts a watch. A generated client calls this for a `#[rpc(watch)]` method.
pub fn watch<A: Message, V: Message, E: FromFailure>(
    client: &Client,
    signature: &Signature,
    argument: A,
) -> Changes<V, E> {
    Changes::new(client.clone(), Head::of(signature), form_of(signature, &[]), argument)
}

impl<V: Message, E: From<CallError>> Changes<V, E> {
    pub(super) fn new<A: Message>(client: Client, head: Head, form: Form, argument: A) -> Self
    where
        E: FromFailure,
    {
        let query = Query { argument, index: 0, digest: 0, max_query_time: 0 };
        let client = client.with_options(CallOptions { faulty_servers: Some(Arc::default()), ..CallOptions::new() });
        let watch = WatchLoop { client, head, form, query, failures: 0 };
        // Fetch each change in a spawned task. Otherwise a reader that stops polling, for example in `select!`, would leave its query
        // suspended inside the client's layers, where it would keep holding their permits.
        let changes = futures_util::stream::unfold(Some(watch), |watch| async move {
            let mut watch = watch?;
            let router = watch.client.0.servers.router.clone();
            let fetching = Span::current().instrument(async move {
                let change = watch.next_change().await;
                watch.failures = if change.is_ok() { 0 } else { watch.failures.saturating_add(1) };
                let is_last = change.is_err() && watch.client.0.servers.check_given().is_err();
                (change, (!is_last).then_some(watch))
            });
            OwnedTask(router.in_runtime(|| tokio::spawn(fetching))).await
        });
        Self(changes.fuse().boxed())
    }

    /// Waits for the next value. The first call returns the current value.
    ///
    /// This method is cancel safe: if you drop the future, as `select!` does, no value is lost, and the next call returns it.
    ///
    /// # Errors
    /// Fails if no server is reachable, if the handler or a layer returns an error, or if the server's [index](crate::Watched::set_at)
    /// stays lower than the index of the last value. You can call the method again after an error. Once the stream has
    /// ended, every call fails.
    pub async fn changed(&mut self) -> Result<V, E> {
        if let Some(change) = self.0.next().await {
            return change;
        }
        // This error is returned without waiting. Yield, so that a caller that retries in a loop cannot starve other tasks.
        yield_now().await;
        Err(CallError::NotRun("the watch has ended with the client's only connection, or with its runtime".into())
            .into())
    }
}

struct WatchLoop<A> {
    client: Client,
    head: Head,
    form: Form,
    query: Query<A>,
    /// Number of errors since the last value.
    failures: u32,
}

impl<A: Message> WatchLoop<A> {
    async fn next_change<V: Message, E: FromFailure>(&mut self) -> Result<V, E> {
        if self.failures > 0 {
            // After an error, the reader must get the current value even if it has not changed, so forget the hash (`digest`) of the last
            // value. Keep its version number (`index`), so that an older version is still not accepted.
            self.query.digest = 0;
            sleep(CALL_BACKOFF.pause(self.failures, fastrand::u64(..))).await;
        }
        loop {
            let Current { index, digest, value } = self.ask::<V, E>().await?;
            let seen = self.query.seen();
            if index < seen.index {
                return Err(CallError::Failed(format!(
                    "the server has only index {index} of {}, after {}",
                    self.head.method, seen.index
                ))
                .into());
            }
            if (Version { index, digest }).is_news_after(seen) {
                self.query.index = index;
                self.query.digest = digest;
                return Ok(value);
            }
            sleep(UNCHANGED_REPLY_PAUSE).await;
        }
    }

    async fn ask<V: Message, E: FromFailure>(&mut self) -> Result<Current<V>, E> {
        let kind = if self.query.seen() == Version::default() { QueryKind::First } else { QueryKind::Waiting };
        let body =
            EncodedForms::of_query(self.head.codec, self.form, &self.query, self.client.0.servers.message_bytes_max);
        let head = Head { query: Some(kind), seen_index: self.query.index, ..self.head };
        self.client.call_with(head, body, |head, reply, max| head.decode(reply, max)).await
    }
}

impl<V, E> Stream for Changes<V, E> {
    type Item = Result<V, E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

impl<V, E> fmt::Debug for Changes<V, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}
