//! A net/rpc request on its way through the layers to its handler.
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use proconsul_netrpc::{Arity, Fault};
use proconsul_router::ErrorChain;
use serde::de::DeserializeOwned;

use super::{Requests, memory::CallCharge};
use crate::{
    Context, Incoming, Method, Next, Response, Result,
    codec::Limit,
    error_texts,
    layers::{Reply, Stopped},
    method::{Failure, Invocation, Returns, arguments},
    server::incoming::Request,
};

pub(crate) struct NetRpcRequest {
    pub(super) method: Arc<Method>,
    pub(super) body: Bytes,
    pub(super) requests: Requests,
    pub(super) message_bytes_max: usize,
    pub(super) charge: Option<CallCharge>,
}

/// The error with which a request has returned into the layers. Only this error passes them unchanged.
pub(crate) type OwnFailure = Arc<Mutex<Option<Failure>>>;

impl NetRpcRequest {
    /// Returns the request for one run of a watch's handler. It shares the body, so it has no charge of its own.
    pub(super) fn again(&self) -> Self {
        Self {
            method: Arc::clone(&self.method),
            body: self.body.clone(),
            requests: self.requests.clone(),
            charge: None,
            ..*self
        }
    }

    /// Gives the body the number of arguments that the method has here.
    pub(super) fn adapt(&mut self, sent: Option<Arity>) -> Result<(), Fault> {
        let Some(fits) = self.method.fits.filter(|_| !self.method.takes_as_it_is(&self.body, sent)) else {
            return Ok(());
        };
        let Method { signature, arity, .. } = &*self.method;
        let fits = |body: &[u8]| fits(signature.codec, body, self.message_bytes_max);
        let adapted = arguments::adapt(&self.body, signature.returns == Returns::Watched, sent, *arity, &fits);
        if let Some(body) = adapted.map_err(|why| error_texts::undecodable(signature, why))? {
            self.body = body.into();
        }
        Ok(())
    }

    /// Makes sure that a layer which reads the argument gets the representations that the handler gets.
    pub(super) fn settle(&mut self) -> Result<(), Fault> {
        let settled = (self.method.settle)(&self.body, self.message_bytes_max);
        if let Some(body) = settled.map_err(|why| error_texts::undecodable(&self.method.signature, why))? {
            self.body = body.into();
        }
        Ok(())
    }

    pub(crate) fn argument<T: DeserializeOwned>(&self) -> Option<T> {
        let limit = Limit::Request(self.message_bytes_max);
        self.method.signature.codec.decode_like(&self.body, limit, self.method.offers).ok()
    }

    /// Sends the request through the layers to its handler.
    ///
    /// Whether an error is a refusal follows from where the request has been, and never from a layer's text or type.
    pub(super) fn run(
        self: Box<Self>,
        layers: Option<Next<Incoming>>,
        context: Context,
    ) -> impl Future<Output = Result<Reply, Failure>> {
        let own = OwnFailure::default();
        Incoming::run(layers, context, Request::NetRpc(self, Arc::clone(&own))).map(move |result| {
            result.map(|response| response.0).map_err(|Stopped { error, passes }| match own.lock().take() {
                Some(own) if error.downcast_ref() == Some(&own.fault) => own,
                _ if passes == 0 => error_texts::refused(ErrorChain(&*error)).into(),
                _ => error_texts::aborted(ErrorChain(&*error)).into(),
            })
        })
    }

    /// Runs the handler, behind the layers. They see its error as a [`Fault`].
    pub(crate) async fn dispatch(self: Box<Self>, context: Context, own: OwnFailure) -> Result<Response> {
        let Self { method, body, requests, message_bytes_max, charge } = *{ self };
        let failed = |failure| own.lock().insert(failure).fault.clone();
        let started = (method.start)(Invocation { context, requests, message_bytes_max }, &body);
        let handling = started.map_err(|fault| failed(fault.into()))?;
        drop((body, charge));
        Ok(Response(handling.await.map_err(failed)?))
    }
}
