//! A call of either RPC system, as the layers of a server see it.
use std::{fmt, future::ready};

use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt};
use proconsul_netrpc::{Answer, Fault, HandlerFuture};
use serde::de::DeserializeOwned;

use crate::{
    BoxError, Context, Next, Response,
    layers::{Calling, Passes, Reply, Stopped},
    method::{Handler, decode},
};

/// A call on its way through the [layers of a server](crate::ServerBuilder::layer). Its argument is not decoded yet.
pub struct Incoming {
    context: Context,
    request: Request,
    passes: Passes,
}

/// A request with the handler that it goes to.
pub(super) enum Request {
    NetRpc(Handler, Bytes),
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
            Request::NetRpc(_, body) => decode(self.context.method(), body).ok(),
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

    /// Starts the handler. An error of a net/rpc handler is a [`Fault`].
    pub(super) fn dispatch(self) -> Calling {
        if let Err(error) = self.passes.count() {
            return ready(Err(error)).boxed();
        }
        match self.request {
            Request::NetRpc(Handler::Call(start), body) => encoded_reply(start(self.context, &body)).boxed(),
            Request::NetRpc(Handler::Watch(start), body) => match start(self.context, &body) {
                Ok(handling) => {
                    handling.map_ok(|subscription| Response(Reply::Watched(subscription))).err_into().boxed()
                }
                Err(fault) => ready(Err(fault.into())).boxed(),
            },
            #[cfg(feature = "grpc")]
            Request::Grpc(handler, request) => super::grpc::dispatch(&*handler, self.context, *request),
        }
    }
}

async fn encoded_reply(handling: HandlerFuture) -> Result<Response, BoxError> {
    match handling.await? {
        Answer::Now(proconsul_netrpc::Reply::Value(reply)) => {
            let reply = crate::method::encode(&*reply).map_err(|error| Fault::unencodable(&error))?;
            Ok(Response(Reply::NetRpc(reply.into())))
        }
        _ => Err(Fault::answer("rpc: the handler has not returned a value").into()),
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").field("context", &self.context).finish_non_exhaustive()
    }
}
