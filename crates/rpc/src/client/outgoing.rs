//! A net/rpc or gRPC call as a client's layers see it, and the code that sends it through those layers.
//!
//! A *pass* is one trip of a call through all layers to the router. A layer that retries causes several passes.
use std::{
    fmt,
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use proconsul_netrpc::internal::Payloads;
use proconsul_router::internal::{OpenedStream, RouterExt};
use tokio::time::timeout_at;

use super::{
    CallOptions, Servers,
    netrpc::{Head, QueryKind, Returned},
    time_limits::CallLimits,
};
use crate::{
    CallError, Next, Response,
    error::{DeadlinePassed, Failure},
    layers::{Calling, FOREIGN_RESPONSE, Passes, Reply, Stopped},
};

/// How long after a call's deadline the client gives up on the user's tower layers.
///
/// The margin lets the code that sends the call (the router) time out first, because only its error says whether the call was sent.
const DEADLINE_MARGIN: Duration = Duration::from_millis(5);

/// The argument of a net/rpc call. It is reference-counted, so that a layer can clone the call in order to retry it.
type Body = Arc<dyn Payloads>;

/// The request type of a [client's layers](crate::ClientBuilder::layer): one gRPC or net/rpc call.
///
/// The innermost service's error is a boxed [`CallError`] for net/rpc, and a boxed `Status` for gRPC. A gRPC handler's status arrives in
/// the [`Response`] instead.
pub struct Outgoing {
    pub(super) request: Request,
    pub(super) is_repeatable: bool,
    pub(super) options: CallOptions,
    pub(super) passes: Passes,
    pub(super) not_run: NotRunPasses,
}

/// Counts the sends of one call that have certainly not reached a handler (`NotRun`). A tower layer that retries can send a call several
/// times, and the call may have run unless every send is counted here.
///
/// The error that the layers finally return cannot be trusted for this, because it may come from another call that a layer has made.
#[derive(Clone, Default)]
pub(super) struct NotRunPasses(Arc<AtomicUsize>);

impl NotRunPasses {
    fn record(&self, may_have_run: bool) {
        self.0.fetch_add(usize::from(!may_have_run), SeqCst);
    }

    pub(super) fn may_have_run(&self, passes: usize) -> bool {
        self.0.load(SeqCst) < passes
    }
}

/// A result of a net/rpc call that the response type of the user's tower layers cannot carry: an open stream, an unsent long poll or a
/// typed error.
///
/// It is handed to the caller outside the layers. If a layer retries the call, only the last attempt's result is kept.
pub(super) enum DeferredResult {
    Stream(Box<OpenedStream>),
    /// The options of a long poll for a watched value, which has not been sent yet.
    ///
    /// It is sent after the user's tower layers have returned, so that the wait neither triggers a timeout layer nor occupies a slot of a
    /// concurrency limit.
    Query(CallOptions),
    /// The text and the encoded value of a handler's typed error.
    ///
    /// The layers see only a [`CallError::Failed`] with the text. The caller gets the value if the layers return that same error.
    TypedError(String, Bytes),
}

pub(super) enum Request {
    NetRpc(Head, Body, Arc<Mutex<Option<DeferredResult>>>),
    #[cfg(feature = "grpc")]
    Grpc(Box<http::Request<tonic::body::Body>>),
}

impl Outgoing {
    /// Returns the called method: `Service.Method` for net/rpc, and `/package.Service/Method` for gRPC.
    pub fn method(&self) -> &str {
        match &self.request {
            Request::NetRpc(head, ..) => head.method,
            #[cfg(feature = "grpc")]
            Request::Grpc(request) => request.uri().path(),
        }
    }

    /// Returns true if the call is declared repeatable.
    pub fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Clones a net/rpc call, for a layer that retries. Returns `None` for gRPC, whose request body can be read only once.
    pub fn try_clone(&self) -> Option<Self> {
        let request = match &self.request {
            Request::NetRpc(head, body, held_back) => Request::NetRpc(*head, body.clone(), Arc::clone(held_back)),
            #[cfg(feature = "grpc")]
            Request::Grpc(_) => return None,
        };
        Some(Self {
            request,
            is_repeatable: self.is_repeatable,
            options: self.options.clone(),
            passes: self.passes.clone(),
            not_run: self.not_run.clone(),
        })
    }

    /// Returns the metadata of a gRPC call, and `None` for net/rpc.
    ///
    /// The map includes the token and the metadata that the call's [options](CallOptions) have set so far, so a layer can change those too.
    #[cfg(feature = "grpc")]
    pub fn metadata_mut(&mut self) -> Option<&mut http::HeaderMap> {
        match &mut self.request {
            Request::NetRpc(..) => None,
            Request::Grpc(request) => {
                // Move the token and the metadata from the options into the headers. If they are invalid, leave them in the options, so
                // that the call fails when it is sent.
                if self.options.replace_headers(request.headers_mut()).is_ok() {
                    (self.options.token, self.options.metadata) = Default::default();
                }
                Some(request.headers_mut())
            }
        }
    }

    /// Sets [options](CallOptions) of a gRPC or net/rpc call. A layer can shorten the caller's deadline, but not extend it.
    ///
    /// ```
    /// use proconsul_rpc::{CallOptions, Client, Outgoing};
    ///
    /// let tag = |call: Outgoing| call.with_options(CallOptions::new().metadata("tenant", "bakery"));
    /// let builder = Client::builder().layer(tower::util::MapRequestLayer::new(tag));
    /// ```
    #[must_use]
    pub fn with_options(mut self, mut options: CallOptions) -> Self {
        options.limits.begin();
        self.options.add(options);
        self
    }

    /// Sends the call through the layers, in the context of the client's runtime. The call's deadline also applies while the call waits
    /// inside a layer, for example for a concurrency permit.
    pub(super) async fn pass(
        mut self,
        layers: &Next<Self>,
        servers: &Servers,
        limit: Option<Duration>,
    ) -> Result<Response, Stopped> {
        let passes = self.passes.clone();
        servers.router.in_runtime(|| self.options.limits.limit_response(limit));
        let deadline = self.options.limits.ends_at();
        let mut running = layers.run(self, passes.clone());
        let running = poll_fn(|cx| servers.router.in_runtime(|| running.poll_unpin(cx)));
        let Some(deadline) = deadline else { return running.await };
        let result = servers.router.in_runtime(|| timeout_at(deadline + DEADLINE_MARGIN, running)).await;
        result.unwrap_or_else(|_| Err(Stopped { error: DeadlinePassed.into(), passes: passes.close() }))
    }

    /// Makes a net/rpc call through the layers.
    pub(super) async fn call(
        layers: &Next<Self>,
        servers: &Servers,
        head: Head,
        body: Result<Body, CallError>,
        options: CallOptions,
    ) -> Result<Returned, Failure> {
        let body = body?;
        let not_run = NotRunPasses::default();
        let held_back = Arc::default();
        let limit = servers.timeout.of(&options.limits).filter(|_| head.query.is_none());
        let call = Self {
            request: Request::NetRpc(head, body.clone(), Arc::clone(&held_back)),
            is_repeatable: head.is_repeatable,
            options,
            passes: Passes::default(),
            not_run: not_run.clone(),
        };
        let result = call.pass(layers, servers, limit).await.map_err(|stopped| Self::judge(stopped, &not_run));
        let held_back = held_back.lock().take();
        match (result, held_back) {
            (Ok(_), Some(DeferredResult::Stream(opened))) => Ok(Returned::Stream(opened)),
            (Ok(_), Some(DeferredResult::Query(options))) => {
                Box::pin(servers.call(&head, &*body, &options, &mut CallLimits::default())).await
            }
            (Ok(Response(Reply::NetRpc(reply))), _) => Ok(Returned::Reply(reply)),
            (Ok(_), _) => Err(Failure::unknown(FOREIGN_RESPONSE)),
            (Err(CallError::Failed(text)), Some(DeferredResult::TypedError(own, value))) if text == own => {
                Err(Failure { error: CallError::Failed(text), value: Some(value) })
            }
            (Err(error), _) => Err(error.into()),
        }
    }

    /// Converts the error that the user's tower layers have returned to a `CallError`.
    ///
    /// A layer can return any error, even one from another call. So whether this call may have run is decided by counting: it may have run
    /// if it was sent (`passes`) more often than a send is known not to have run (`not_run`).
    fn judge(Stopped { error, passes }: Stopped, not_run: &NotRunPasses) -> CallError {
        match error.downcast::<CallError>() {
            Ok(error) if not_run.may_have_run(passes) => error.after_another_attempt(),
            Ok(error) if error.may_have_run() => CallError::NotRun(error),
            Ok(error) => *error,
            Err(error) if not_run.may_have_run(passes) => CallError::MayHaveRun(error),
            Err(error) => CallError::NotRun(error),
        }
    }

    /// Sends a call that has passed the layers.
    pub(super) fn dispatch(self, servers: Arc<Servers>) -> Calling {
        Box::pin(async move {
            self.passes.count()?;
            Ok(Response(match self.request {
                Request::NetRpc(head, body, held_back) => {
                    let result = send_netrpc(&servers, head, body, self.options, &held_back).await;
                    Reply::NetRpc(result.inspect_err(|error| self.not_run.record(error.may_have_run()))?)
                }
                #[cfg(feature = "grpc")]
                Request::Grpc(request) => {
                    let record = |status: &_| {
                        self.not_run.record(proconsul_router::internal::may_have_run(status).unwrap_or(true))
                    };
                    Reply::Grpc(Box::new(
                        servers
                            .send_grpc(*request, self.is_repeatable, &self.options, &self.options.limits)
                            .await
                            .inspect_err(record)?,
                    ))
                }
            }))
        })
    }
}

/// Sends a net/rpc call that has passed through the layers, and returns the result that the layers see. Anything that the layers cannot
/// carry, such as an opened stream, is stored in `held_back`.
async fn send_netrpc(
    servers: &Servers,
    head: Head,
    body: Body,
    options: CallOptions,
    held_back: &Mutex<Option<DeferredResult>>,
) -> Result<Bytes, CallError> {
    let (result, left) = if head.query == Some(QueryKind::Waiting) {
        (Ok(Bytes::new()), Some(DeferredResult::Query(options)))
    } else {
        match servers.call(&head, &*body, &options, &mut { options.limits }).await {
            Ok(Returned::Reply(reply)) => (Ok(reply), None),
            Ok(Returned::Stream(opened)) => (Ok(Bytes::new()), Some(DeferredResult::Stream(opened))),
            Err(Failure { error: CallError::Failed(text), value: Some(value) }) => {
                (Err(CallError::Failed(text.clone())), Some(DeferredResult::TypedError(text, value)))
            }
            Err(Failure { error, .. }) => (Err(error), None),
        }
    };
    *held_back.lock() = left;
    result
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").field("method", &self.method()).finish_non_exhaustive()
    }
}
