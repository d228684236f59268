//! A call of either RPC system, as the layers of a server see it.
use std::{error::Error, fmt, future::ready};

use futures_util::{FutureExt, TryFutureExt};
use serde::de::DeserializeOwned;

use super::netrpc::{NetRpcRequest, OwnFailure};
use crate::{
    CallError, Context, Denied, Next, RateLimited, Response,
    layers::{Calling, Passes, Stopped},
};

/// The request type of a [server's layers](crate::ServerBuilder::layer): one gRPC or net/rpc call, whose argument is not decoded yet.
pub struct Incoming {
    context: Context,
    request: Request,
    passes: Passes,
}

/// A request with the handler that it goes to.
pub(super) enum Request {
    NetRpc(Box<NetRpcRequest>, OwnFailure),
    #[cfg(feature = "grpc")]
    Grpc(std::sync::Arc<dyn proconsul_grpc_server::Handler>, Box<http::Request<tonic::body::Body>>),
}

impl Incoming {
    /// Returns the call's context, with its method, caller, deadline, token and metadata.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the context, so that a layer can [insert](Context::insert) values for the handler.
    pub fn context_mut(&mut self) -> &mut Context {
        &mut self.context
    }

    /// Decodes the argument of a net/rpc call. `T` may be a struct with only the fields that you need, such as the token of a Go client,
    /// which cannot send metadata. Returns `None` for gRPC, and if the argument does not decode as `T`.
    ///
    /// It also returns `None` if `T` would misread a time or a size, because it has that field under `tag`, `untagged`
    /// or `flatten` and the handler does not. A layer that authorizes calls should deny a call that it cannot read.
    ///
    /// A layer that has the argument could forward the call to another server. So if the layers read the argument, wait for something and
    /// then fail, the caller gets `MayHaveRun`. To report `NotRun` there, return [`Denied`] or [`RateLimited`].
    pub fn argument<T: DeserializeOwned>(&self) -> Option<T> {
        match &self.request {
            Request::NetRpc(request, _) => request.argument().inspect(|_| self.passes.note_read()),
            #[cfg(feature = "grpc")]
            Request::Grpc(..) => None,
        }
    }

    /// Returns the metadata of a gRPC call, and `None` for net/rpc.
    #[cfg(feature = "grpc")]
    pub fn metadata(&self) -> Option<&http::HeaderMap> {
        match &self.request {
            Request::NetRpc(..) => None,
            Request::Grpc(_, request) => Some(request.headers()),
        }
    }

    /// Sends a call through the layers, if there are any, to its handler.
    ///
    /// Each `async fn` on this path would keep one more copy of the call in its task, which tokio moves a dozen times.
    pub(super) fn run(
        layers: Option<Next<Self>>,
        context: Context,
        request: Request,
    ) -> impl Future<Output = Result<Response, Stopped>> {
        let passes = Passes::default();
        let call = Self { context, request, passes: passes.clone() };
        let Some(layers) = layers else {
            return call.dispatch().map_err(|error| Stopped { error, passes: 1 }).left_future();
        };
        let running = layers.run(call, passes.clone()).map_err(move |stopped| {
            // Forwarding counts as a pass, because a handler may have run on another server.
            let is_forwarded = may_be_forwarded(&*stopped.error, passes.is_read() && passes.has_waited());
            Stopped { passes: stopped.passes.max(is_forwarded.into()), ..stopped }
        });
        running.right_future()
    }

    /// Starts the handler.
    pub(super) fn dispatch(self) -> Calling {
        if let Err(error) = self.passes.count() {
            return ready(Err(error)).boxed();
        }
        match self.request {
            Request::NetRpc(request, own) => request.dispatch(self.context, own).boxed(),
            #[cfg(feature = "grpc")]
            Request::Grpc(handler, request) => super::grpc::dispatch(&*handler, self.context, *request),
        }
    }
}

/// Returns true if the layer that has failed with `error` may have sent its call to another server: the error comes from a call that may
/// have run, or the layer has read the argument and has waited, and its error is no plain refusal.
fn may_be_forwarded(error: &(dyn Error + 'static), has_read_and_waited: bool) -> bool {
    let is_refusal = error.is::<Denied>() || error.is::<RateLimited>();
    #[cfg(feature = "grpc")]
    let is_refusal = is_refusal || error.is::<tower::load_shed::error::Overloaded>();
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    has_read_and_waited && !is_refusal || causes.find_map(outcome_of_call).unwrap_or(false)
}

/// Returns whether a call may have run, if `error` is the error of a call.
fn outcome_of_call(error: &(dyn Error + 'static)) -> Option<bool> {
    #[cfg(feature = "grpc")]
    if let Some(status) = error.downcast_ref::<tonic::Status>() {
        // A status that a layer has made itself has neither a cause nor the head of a response.
        let is_received = status.source().is_some() || status.metadata().contains_key("content-type");
        return is_received.then(|| CallError::from(status.clone()).may_have_run());
    }
    error.downcast_ref().map(CallError::may_have_run)
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").field("context", &self.context).finish_non_exhaustive()
    }
}
