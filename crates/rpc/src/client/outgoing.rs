//! A call of either RPC system, as the layers of a client see it.
use std::{fmt, sync::Arc};

use bytes::Bytes;

use super::Servers;
use crate::{
    CallError, Next, Response,
    layers::{Calling, FOREIGN_RESPONSE, Passes, Reply, Stopped},
};

/// A call on its way through the [layers of a client](crate::ClientBuilder::layer). Behind them, a net/rpc call fails with a [`CallError`],
/// and a gRPC call with a `Status`.
pub struct Outgoing {
    pub(super) request: Request,
    pub(super) is_repeatable: bool,
    pub(super) passes: Passes,
}

pub(super) enum Request {
    NetRpc(&'static str, Bytes),
    #[cfg(feature = "grpc")]
    Grpc(Box<http::Request<tonic::body::Body>>),
}

impl Outgoing {
    /// Returns the called method: `Service.Method` for net/rpc, and `/package.Service/Method` for gRPC.
    pub fn method(&self) -> &str {
        match &self.request {
            Request::NetRpc(method, _) => method,
            #[cfg(feature = "grpc")]
            Request::Grpc(request) => request.uri().path(),
        }
    }

    /// Returns true if the call may run twice.
    pub fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Copies a net/rpc call, for a layer that retries. A gRPC request is a stream, and has no copy.
    pub fn try_clone(&self) -> Option<Self> {
        let request = match &self.request {
            Request::NetRpc(method, body) => Request::NetRpc(method, body.clone()),
            #[cfg(feature = "grpc")]
            Request::Grpc(_) => return None,
        };
        Some(Self { request, is_repeatable: self.is_repeatable, passes: self.passes.clone() })
    }

    /// Returns the metadata of a gRPC call, and `None` for net/rpc.
    #[cfg(feature = "grpc")]
    pub fn metadata_mut(&mut self) -> Option<&mut http::HeaderMap> {
        match &mut self.request {
            Request::NetRpc(..) => None,
            Request::Grpc(request) => Some(request.headers_mut()),
        }
    }

    /// Makes a net/rpc call through the layers.
    pub(super) async fn call(
        layers: Next<Self>,
        method: &'static str,
        body: Bytes,
        is_repeatable: bool,
    ) -> Result<Bytes, CallError> {
        let passes = Passes::default();
        let call = Self { request: Request::NetRpc(method, body), is_repeatable, passes: passes.clone() };
        let Stopped { error, passes } = match layers.run(call, passes).await {
            Ok(Response(Reply::NetRpc(reply))) => return Ok(reply),
            Ok(_) => return Err(CallError::MayHaveRun(FOREIGN_RESPONSE.into())),
            Err(stopped) => stopped,
        };
        Err(match error.downcast::<CallError>() {
            Ok(error) if passes > 1 => error.after_another_attempt(),
            Ok(error) => *error,
            Err(error) if passes == 0 => CallError::NotRun(error),
            Err(error) => CallError::MayHaveRun(error),
        })
    }

    /// Sends a call that has passed the layers.
    pub(super) fn dispatch(self, servers: Arc<Servers>) -> Calling {
        Box::pin(async move {
            self.passes.count()?;
            Ok(Response(match self.request {
                Request::NetRpc(method, body) => Reply::NetRpc(servers.call(method, &body, self.is_repeatable).await?),
                #[cfg(feature = "grpc")]
                Request::Grpc(request) => Reply::Grpc(Box::new(servers.grpc.send(*request, self.is_repeatable).await?)),
            }))
        })
    }
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").field("method", &self.method()).finish_non_exhaustive()
    }
}
