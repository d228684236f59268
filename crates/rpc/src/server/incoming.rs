//! A call of either RPC system, as the layers of a server see it.
use std::{fmt, future::ready};

use futures_util::FutureExt;
use serde::de::DeserializeOwned;

use super::netrpc::{NetRpcRequest, OwnFailure};
use crate::{
    Context, Next, Response,
    layers::{Calling, Passes, Stopped},
};

/// A call on its way through the [layers of a server](crate::ServerBuilder::layer). Its argument is not decoded yet.
pub struct Incoming {
    context: Context,
    request: Request,
    passes: Passes,
}

/// A request with the handler that it goes to.
pub(super) enum Request {
    NetRpc(NetRpcRequest, OwnFailure),
    #[cfg(feature = "grpc")]
    Grpc(std::sync::Arc<dyn proconsul_grpc_server::Handler>, Box<http::Request<tonic::body::Body>>),
}

impl Incoming {
    /// Returns the method, the caller and the deadline.
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the context, so that a layer can [insert](Context::insert) values for the handler.
    pub fn context_mut(&mut self) -> &mut Context {
        &mut self.context
    }

    /// Decodes the argument of a net/rpc call, or some of its fields. Go clients have their token there, because they cannot add to the
    /// header. Returns `None` for gRPC, and for an argument of another type.
    pub fn argument<T: DeserializeOwned>(&self) -> Option<T> {
        match &self.request {
            Request::NetRpc(request, _) => request.argument(),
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
    pub(super) async fn run(
        layers: Option<Next<Self>>,
        context: Context,
        request: Request,
    ) -> Result<Response, Stopped> {
        let passes = Passes::default();
        let call = Self { context, request, passes: passes.clone() };
        match layers {
            Some(layers) => layers.run(call, passes).await,
            None => call.dispatch().await.map_err(|error| Stopped { error, passes: 1 }),
        }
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

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").field("context", &self.context).finish_non_exhaustive()
    }
}
