//! A call of either RPC system, as the layers of a server see it.
use std::{error::Error, fmt, future::ready};

use futures_util::FutureExt;
use serde::de::DeserializeOwned;

use super::netrpc::NetRpcRequest;
use crate::{
    CallError, Context, Denied, Next, RateLimited,
    error::is_not_leader,
    layers::{Calling, Passes, Passing, Stopped},
};

/// The request type of a [server's layers](crate::ServerBuilder::layer): one gRPC or net/rpc call, whose argument is not decoded yet.
/// A plain HTTP request appears as a gRPC call, with its headers as the metadata.
pub struct Incoming(pub(super) Request);

/// A net/rpc or gRPC call on its way to its handler. It is boxed, because each tower layer moves it by value.
pub(super) enum Request {
    NetRpc(Box<Invocation<NetRpcRequest>>),
    #[cfg(feature = "grpc")]
    Grpc(Box<Invocation<GrpcRequest>>),
}

/// A request with the handler that it goes to.
#[cfg(feature = "grpc")]
type GrpcRequest = (std::sync::Arc<dyn proconsul_grpc_server::Handler>, http::Request<tonic::body::Body>);

/// A request on its way through the layers.
pub(crate) struct Invocation<R> {
    pub(crate) context: Context,
    pub(crate) request: R,
    pub(crate) passes: Passes,
}

impl<R> Invocation<R> {
    #[inline]
    pub(super) fn new(context: Context, request: R) -> Box<Self> {
        Box::new(Self { context, request, passes: Passes::default() })
    }
}

impl Incoming {
    /// Returns the call's context, with its method, caller, deadline, token and metadata.
    pub fn context(&self) -> &Context {
        match &self.0 {
            Request::NetRpc(call) => &call.context,
            #[cfg(feature = "grpc")]
            Request::Grpc(call) => &call.context,
        }
    }

    /// Returns the context, so that a layer can [insert](Context::insert) values for the handler.
    pub fn context_mut(&mut self) -> &mut Context {
        match &mut self.0 {
            Request::NetRpc(call) => &mut call.context,
            #[cfg(feature = "grpc")]
            Request::Grpc(call) => &mut call.context,
        }
    }

    /// Decodes the argument of a net/rpc call. `T` may be a struct with only the fields that you need, such as the token of a Go client,
    /// which cannot send metadata. Returns `None` for gRPC, and if the argument does not decode as `T`.
    ///
    /// It also returns `None` if `T` could misread a time or a size, because it has that field under `tag`, `untagged`
    /// or `flatten` and the handler does not. A layer that authorizes calls should deny a call that it cannot read.
    ///
    /// A layer that has the argument could forward the call to another server. So if the layers read the argument, wait for something and
    /// then fail, the caller gets `MayHaveRun`. To report `NotRun` there, return [`Denied`] or [`RateLimited`].
    pub fn argument<T: DeserializeOwned>(&self) -> Option<T> {
        match &self.0 {
            Request::NetRpc(call) => call.request.argument().inspect(|_| call.passes.note_read()),
            #[cfg(feature = "grpc")]
            Request::Grpc(..) => None,
        }
    }

    /// Returns the metadata of a gRPC call, and `None` for net/rpc.
    #[cfg(feature = "grpc")]
    pub fn metadata(&self) -> Option<&http::HeaderMap> {
        match &self.0 {
            Request::NetRpc(..) => None,
            Request::Grpc(call) => Some(call.request.1.headers()),
        }
    }

    fn passes(&self) -> &Passes {
        match &self.0 {
            Request::NetRpc(call) => &call.passes,
            #[cfg(feature = "grpc")]
            Request::Grpc(call) => &call.passes,
        }
    }

    /// Sends the call through the user's tower layers, if there are any, to its handler. If the result is an error, pass it to
    /// [`may_have_run`] to learn whether a handler may have run.
    pub(super) fn run(self, layers: Option<&Next<Self>>) -> Passing {
        let passes = self.passes().clone();
        match layers {
            Some(layers) => layers.run(self, passes),
            None => Passing { calling: self.dispatch(), passes },
        }
    }

    /// Starts the handler.
    pub(super) fn dispatch(self) -> Calling {
        if let Err(error) = self.passes().count() {
            return ready(Err(error)).boxed();
        }
        match self.0 {
            Request::NetRpc(call) => call.request.handler().start(call),
            #[cfg(feature = "grpc")]
            Request::Grpc(call) => {
                let Invocation { context, request: (handler, request), .. } = *call;
                super::grpc::dispatch(&*handler, context, request)
            }
        }
    }
}

/// Returns true if a handler may have run for a call that has come out of the layers with an error, here or on another server.
pub(super) fn may_have_run(stopped: &Stopped, passes: &Passes) -> bool {
    stopped.passes > 0 || may_be_forwarded(&*stopped.error, passes.is_read() && passes.has_waited())
}

/// Returns true if a tower layer that has failed with `error` may have forwarded its call to another server.
///
/// That is so if `error` comes from an outgoing call that may have run. It is also assumed if a layer has decoded the argument and the
/// layers have returned `Pending` (`has_read_and_waited`), unless `error` is an explicit rejection such as `Denied` or `RateLimited`.
fn may_be_forwarded(error: &(dyn Error + 'static), has_read_and_waited: bool) -> bool {
    let is_refusal = error.is::<Denied>() || error.is::<RateLimited>() || is_not_leader(error);
    #[cfg(feature = "grpc")]
    let is_refusal = is_refusal || error.is::<tower::load_shed::error::Overloaded>();
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    has_read_and_waited && !is_refusal || causes.find_map(outcome_of_call).unwrap_or(false)
}

/// Returns whether a call may have run, if `error` is the error of a call.
fn outcome_of_call(error: &(dyn Error + 'static)) -> Option<bool> {
    #[cfg(feature = "grpc")]
    if let Some(status) = error.downcast_ref::<tonic::Status>() {
        // A status that this crate's `Channel` has created itself records whether the call may have run. A status from a remote handler
        // does not, but is recognized by the response header `content-type` in its metadata.
        let is_of_handler = status.metadata().contains_key("content-type");
        return proconsul_router::internal::may_have_run(status).or(is_of_handler.then_some(true));
    }
    error.downcast_ref().map(CallError::may_have_run)
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").field("context", self.context()).finish_non_exhaustive()
    }
}
