//! Watches the result of a read by repeating a blocking query (a long poll), and delivers the changes as a stream.
use std::{
    fmt,
    future::poll_fn,
    hash::{BuildHasher, RandomState},
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_core::Stream;
use futures_util::{StreamExt, stream::BoxStream, stream::unfold};
use proconsul_msgpack::EncodeError;
use proconsul_structs::{HasQueryMeta, HasQueryOptions, Method};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep};

use crate::{
    Backoff, CallError, CallOptions, Cause, Client,
    watching::{AnswerKind, Watching},
};

/// A [`Stream`] of the replies to a blocking query, which yields an item whenever the result changes.
///
/// The stream never ends. Dropping it cancels the query that is in flight.
///
/// The first reply comes at once. Replies are not buffered: the watch sends its next query only when you ask for the
/// next item.
///
/// If a query fails after its own retries, the error is yielded as an item. The watch continues when you ask for the
/// next item, with a backoff that grows from one error to the next. The first reply after an error is yielded even if
/// it is unchanged, so that the latest item always reflects the current state.
pub struct Watch<Reply>(BoxStream<'static, Result<Reply, CallError>>);

/// Settings of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    /// The backoff after errors. It also applies if a server keeps replying at once without a change.
    pub backoff: Backoff,
    /// The minimum time between one reply and the next query. Use it if the result changes more often than you need to
    /// know.
    pub pace: Duration,
    /// If true, a reply with unchanged content is yielded too, if its index has changed.
    pub every_index: bool,
}

impl Default for WatchOptions {
    fn default() -> Self {
        let backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(60) };
        Self { backoff, pace: Duration::ZERO, every_index: false }
    }
}

/// State of a watch between its items.
struct State<Request> {
    client: Client,
    request: Request,
    watching: Watching,
    hasher: RandomState,
    pause: Duration,
    pace: Duration,
    /// The last item was an error.
    has_failed: bool,
}

impl<Reply: Send + 'static> Watch<Reply> {
    pub(crate) fn new<M>(client: Client, mut request: M::Request, options: WatchOptions) -> Self
    where
        M: Method<Reply = Reply>,
        M::Request: Serialize + HasQueryOptions + Send + Sync + 'static,
        Reply: DeserializeOwned + Serialize + HasQueryMeta,
    {
        // Let the server omit a result whose index equals the index in the request, since the watch already has that
        // result.
        request.options_mut().allow_not_modified_response = true;
        let wait = request.options_mut().max_query_time.positive().unwrap_or(client.options().default_query_time);
        let watching =
            Watching::new(options.backoff, options.every_index).with_wait(wait.min(client.options().max_query_time));
        let hasher = RandomState::new();
        let state =
            State { client, request, watching, hasher, pause: Duration::ZERO, pace: options.pace, has_failed: false };
        Self(unfold(state, |mut state| async move { Some((state.next::<M>().await, state)) }).boxed())
    }

    /// Waits for the next item. This method is cancel-safe.
    ///
    /// # Errors
    /// The query has failed. The watch continues when this is called again.
    pub async fn next(&mut self) -> Result<Reply, CallError> {
        loop {
            // The stream never yields `None`, so this loop runs only once.
            if let Some(item) = poll_fn(|cx| Pin::new(&mut self.0).poll_next(cx)).await {
                return item;
            }
        }
    }
}

impl<Request: HasQueryOptions> State<Request> {
    async fn next<M>(&mut self) -> Result<M::Reply, CallError>
    where
        M: Method<Request = Request>,
        Request: Serialize,
        M::Reply: DeserializeOwned + Serialize + HasQueryMeta,
    {
        loop {
            sleep(mem::take(&mut self.pause)).await;
            self.request.options_mut().min_query_index = self.watching.index();
            let asked = Instant::now();
            let answer = self.client.call_with::<M>(&self.request, CallOptions::default()).await;
            let took = asked.elapsed();
            let heard = answer.and_then(|mut reply| {
                let content = content(&mut reply, &self.hasher)
                    .map_err(|error| self.client.failed(M::ROW, Cause::Encode(Arc::new(error))))?;
                Ok((self.watching.answered(reply.meta(), content, took), reply))
            });
            if heard.is_err() {
                self.watching.failed();
            }
            self.pause = self.watching.pause((self.client.options().random)()).max(self.pace);
            let follows_error = mem::replace(&mut self.has_failed, heard.is_err());
            match heard {
                Ok((AnswerKind::Nothing, _)) if !follows_error => {}
                Ok((_, reply)) => return Ok(reply),
                Err(error) => return Err(error),
            }
        }
    }
}

/// Hashes a reply without its `QueryMeta`, which differs from one reply to the next.
fn content<Reply: Serialize + HasQueryMeta>(reply: &mut Reply, hasher: &RandomState) -> Result<u64, EncodeError> {
    let meta = mem::take(reply.meta_mut());
    let encoded = proconsul_msgpack::to_vec(reply);
    *reply.meta_mut() = meta;
    Ok(hasher.hash_one(encoded?))
}

impl<Reply> Stream for Watch<Reply> {
    type Item = Result<Reply, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.0).poll_next(cx)
    }
}

impl<Reply> fmt::Debug for Watch<Reply> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
