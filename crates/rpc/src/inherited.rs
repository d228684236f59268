//! Propagates the deadline and the cancellation of the call that is being served to the calls that its handler makes.
use std::{
    cell::RefCell,
    future::{Future, poll_fn},
    pin::pin,
};

use futures_util::FutureExt;
use tokio::{sync::watch, time::Instant};

thread_local! {
    /// The call whose handler this thread is polling, if any. A task-local would not work, because the inline handlers of a connection
    /// share one task.
    static CURRENT: RefCell<Option<Inherited>> = const { RefCell::new(None) };
}

struct Inherited {
    deadline: Option<Instant>,
    /// Dropping this sender when the call ends cancels the futures of [`within_call`]. It is created when that function first needs it.
    ended: Option<watch::Sender<()>>,
}

/// Holds the deadline and the cancellation signal of a call that is being served, which the calls made by its handler inherit. It lives as
/// long as the handler and the call's reply stream.
pub(crate) struct Scope(Option<Inherited>);

impl Scope {
    pub(crate) fn new(deadline: Option<Instant>) -> Self {
        Self(Some(Inherited { deadline, ended: None }))
    }

    /// Runs `work` with this call as the thread's current call, so that calls made by `work` inherit its deadline.
    pub(crate) fn enter<T>(&mut self, work: impl FnOnce() -> T) -> T {
        /// A drop guard that restores the thread's previous current call, also after a panic.
        struct RestoreOnDrop<'a>(&'a mut Scope);
        impl Drop for RestoreOnDrop<'_> {
            fn drop(&mut self) {
                self.0.swap();
            }
        }
        self.swap();
        let _leave = RestoreOnDrop(self);
        work()
    }

    /// Wraps `future` so that this call is the thread's current call during each poll.
    pub(crate) fn around<F: Future + Unpin>(&mut self, mut future: F) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| self.enter(|| future.poll_unpin(cx)))
    }

    #[inline]
    fn swap(&mut self) {
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, &mut self.0));
    }
}

/// Returns the deadline of the call whose handler is running.
#[inline]
pub(crate) fn deadline() -> Option<Instant> {
    CURRENT.with_borrow(|current| current.as_ref()?.deadline)
}

/// Propagates the current call's deadline, cancellation and trace to a future that the handler spawns.
///
/// The calls that a handler awaits inherit these automatically, but a spawned task does not. Call this function in the handler, and spawn
/// its result. The task returns `Some(output)`, or drops `future` and returns `None` if the handler's call ends first.
///
/// Outside a handler, `future` simply runs to completion.
///
/// ```
/// use proconsul_rpc::{Client, Result, within_call};
///
/// async fn handler(stock: Client) -> Result<u32> {
///     let counting = tokio::spawn(within_call(async move { stock.call("Stock.Count", &"bread").await }));
///     Ok(counting.await?.ok_or("cancelled")??)
/// }
/// ```
pub fn within_call<F: Future>(future: F) -> impl Future<Output = Option<F::Output>> {
    let mut scope = Scope::new(deadline());
    let ended = CURRENT.with_borrow_mut(|current| Some(current.as_mut()?.ended.get_or_insert_default().subscribe()));
    proconsul_trace::Span::current().instrument(async move {
        let Some(mut ended) = ended else { return Some(future.await) };
        let future = pin!(future);
        tokio::select! {
            biased;
            _ = ended.changed() => None,
            output = scope.around(future) => Some(output),
        }
    })
}

/// The request header that says how many milliseconds a gRPC client waits for the response headers. Unlike `grpc-timeout`, it does not
/// limit how long a response stream lasts.
#[cfg(feature = "grpc")]
pub(crate) const RESPONSE_TIMEOUT_KEY: &str = "proconsul-response-timeout";

/// Removes the header `proconsul-response-timeout` from a request, and returns the deadline that it specifies.
#[cfg(feature = "grpc")]
pub(crate) fn take_response_deadline(headers: &mut http::HeaderMap) -> Option<Instant> {
    // Few requests have this header, and a linear search is cheaper than hashing its name for a lookup.
    headers.keys().find(|key| key.as_str() == RESPONSE_TIMEOUT_KEY)?;
    let millis = headers.remove(const { http::HeaderName::from_static(RESPONSE_TIMEOUT_KEY) })?;
    Instant::now().checked_add(std::time::Duration::from_millis(millis.to_str().ok()?.parse::<u32>().ok()?.into()))
}

/// Runs a gRPC handler so that the calls that it makes inherit `handler_deadline`. Calls that are made while the response body is polled
/// inherit `body_deadline`.
#[cfg(feature = "grpc")]
pub(crate) async fn around_grpc<E>(
    handler_deadline: Option<Instant>,
    body_deadline: Option<Instant>,
    handling: impl Future<Output = Result<http::Response<tonic::body::Body>, E>> + Unpin,
) -> Result<http::Response<tonic::body::Body>, E> {
    let mut scope = Scope::new(handler_deadline);
    let response = scope.around(handling).await?;
    if let Some(inherited) = &mut scope.0 {
        inherited.deadline = body_deadline;
    }
    Ok(response.map(|body| tonic::body::Body::new(ScopedBody { body, scope })))
}

#[cfg(feature = "grpc")]
struct ScopedBody {
    body: tonic::body::Body,
    scope: Scope,
}

#[cfg(feature = "grpc")]
impl http_body::Body for ScopedBody {
    type Data = bytes::Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<http_body::Frame<Self::Data>, Self::Error>>> {
        let Self { body, scope } = self.get_mut();
        scope.enter(|| std::pin::Pin::new(body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}
