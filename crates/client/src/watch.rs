//! Repeated blocking queries.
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

/// Answers to a query as they change: a [`Stream`] that never ends by itself. Dropping it ends the watch and cancels the question
/// that is in progress.
///
/// The first answer comes at once, later ones when they differ from the previous answer. Answers are not buffered: the next question
/// is asked when the last item was taken. An error is an item, too, once the call's own retries have failed. The watch goes on
/// when the next item is read, after a pause that grows from error to error. The first answer after an error is an item even
/// if it is unchanged, so that the last item is always the current state.
pub struct Watch<Reply>(BoxStream<'static, Result<Reply, CallError>>);

/// Settings of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    /// Pauses after errors, and between questions to a server that answers them at once without a change.
    pub backoff: Backoff,
    /// Shortest time from one answer to the next question, for content that changes more often than the caller needs.
    pub pace: Duration,
    /// Returns answers with unchanged content, too, if their index is another.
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
        // Servers leave the content out only where its index equals the index in the request.
        request.options_mut().allow_not_modified_response = true;
        let wait = request.options_mut().max_query_time.positive().unwrap_or(client.options().default_query_time);
        let watching =
            Watching::new(options.backoff, options.every_index).with_wait(wait.min(client.options().max_query_time));
        let hasher = RandomState::new();
        let state =
            State { client, request, watching, hasher, pause: Duration::ZERO, pace: options.pace, has_failed: false };
        Self(unfold(state, |mut state| async move { Some((state.next::<M>().await, state)) }).boxed())
    }

    /// The next item. Dropping the future loses nothing.
    ///
    /// # Errors
    /// [`CallError`]; the watch goes on with the next call.
    pub async fn next(&mut self) -> Result<Reply, CallError> {
        loop {
            // `unfold` ends only when it is told to, and it is not.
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

/// Hash of a reply without the facts of the query, which differ from answer to answer.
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
