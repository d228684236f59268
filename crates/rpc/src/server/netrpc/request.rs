//! A net/rpc request on its way through the layers to its handler.
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, ready},
};

use bytes::Bytes;
use futures_util::FutureExt;
use proconsul_netrpc::{Fault, internal::Arity};
use serde::de::DeserializeOwned;

use super::{Requests, memory::CallCharge};
use crate::{
    Context, Method, Next, Result,
    codec::Limit,
    error::text_for_peer,
    error_texts,
    layers::{Passing, Reply},
    method::{Failure, Returns, Start, arguments},
    server::incoming::{Incoming, Invocation, Request, may_have_run},
};

pub(crate) struct NetRpcRequest {
    pub(crate) method: Arc<Method>,
    pub(crate) body: Bytes,
    pub(crate) requests: Requests,
    pub(crate) message_bytes_max: usize,
    pub(crate) charge: Option<CallCharge>,
}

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

    /// Brings the body into the form that the layers and the handler read.
    pub(super) fn prepare(&mut self, sent: Option<Arity>, has_layers: bool) -> Result<(), Fault> {
        self.adapt(sent)?;
        if has_layers { self.settle() } else { Ok(()) }
    }

    /// Gives the body the number of arguments that the method has here.
    fn adapt(&mut self, sent: Option<Arity>) -> Result<(), Fault> {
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
    fn settle(&mut self) -> Result<(), Fault> {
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

    /// Sends the request through the layers to its handler. [`outcome`] waits for the end.
    pub(super) fn run(self, layers: Option<&Next<Incoming>>, context: Context) -> Passing {
        Incoming(Request::NetRpc(Invocation::new(context, self))).run(layers)
    }

    pub(crate) fn handler(&self) -> Arc<dyn Start> {
        Arc::clone(&self.method.handler)
    }
}

/// Waits for a request to come out of the layers.
///
/// Whether an error is a refusal follows from where the request has been, and never from a layer's text or type.
pub(super) fn outcome(mut passing: Passing) -> impl Future<Output = Result<Reply, Failure>> {
    poll_fn(move |cx| {
        let stopped = match ready!(passing.poll_unpin(cx)) {
            Ok(response) => return Poll::Ready(Ok(response.0)),
            Err(stopped) => stopped,
        };
        Poll::Ready(Err(passing.passes.failure_behind(&stopped.error).unwrap_or_else(|| {
            let text = text_for_peer(None, &*stopped.error);
            if may_have_run(&stopped, &passing.passes) {
                error_texts::aborted(text)
            } else {
                error_texts::refused(text)
            }
            .into()
        })))
    })
}
