//! A call of either RPC system, as the layers of a client see it.
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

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
    pub(super) not_run: NotRunPasses,
}

/// Counts the passes through the layers that are known not to have run. The error that comes out of the layers proves nothing, because it
/// may belong to another call that a layer has made.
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
        Some(Self {
            request,
            is_repeatable: self.is_repeatable,
            passes: self.passes.clone(),
            not_run: self.not_run.clone(),
        })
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
        let not_run = NotRunPasses::default();
        let call = Self {
            request: Request::NetRpc(method, body),
            is_repeatable,
            passes: passes.clone(),
            not_run: not_run.clone(),
        };
        let Stopped { error, passes } = match layers.run(call, passes).await {
            Ok(Response(Reply::NetRpc(reply))) => return Ok(reply),
            Ok(_) => return Err(CallError::MayHaveRun(FOREIGN_RESPONSE.into())),
            Err(stopped) => stopped,
        };
        Err(match error.downcast::<CallError>() {
            Ok(error) if not_run.may_have_run(passes) => error.after_another_attempt(),
            Ok(error) if error.may_have_run() => CallError::NotRun(error),
            Ok(error) => *error,
            Err(error) if not_run.may_have_run(passes) => CallError::MayHaveRun(error),
            Err(error) => CallError::NotRun(error),
        })
    }

    /// Sends a call that has passed the layers.
    pub(super) fn dispatch(self, servers: Arc<Servers>) -> Calling {
        Box::pin(async move {
            self.passes.count()?;
            Ok(Response(match self.request {
                Request::NetRpc(method, body) => {
                    let result = servers.call(method, &body, self.is_repeatable).await;
                    Reply::NetRpc(result.inspect_err(|error| self.not_run.record(error.may_have_run()))?)
                }
                #[cfg(feature = "grpc")]
                Request::Grpc(request) => {
                    let record =
                        |status: &_| self.not_run.record(proconsul_router::grpc::may_have_run(status).unwrap_or(true));
                    Reply::Grpc(Box::new(servers.grpc.send(*request, self.is_repeatable).await.inspect_err(record)?))
                }
            }))
        })
    }
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").field("method", &self.method()).finish_non_exhaustive()
    }
}
