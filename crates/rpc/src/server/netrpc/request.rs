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
    method::{HandlerFailure, Returns, Start, arguments},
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
    /// Returns a copy of the request, for a long poll that runs its handler both before and after it waits for a change. The copy shares
    /// the body, so it does not count against the memory limit again.
    pub(super) fn again(&self) -> Self {
        Self {
            method: Arc::clone(&self.method),
            body: self.body.clone(),
            requests: self.requests.clone(),
            charge: None,
            ..*self
        }
    }

    /// Rewrites the encoded argument, if necessary, before the layers and the handler decode it. `sent` is the number of arguments that the
    /// caller says it has sent.
    pub(super) fn prepare(&mut self, sent: Option<Arity>, has_layers: bool) -> Result<(), Fault> {
        self.adapt(sent)?;
        if has_layers { self.settle() } else { Ok(()) }
    }

    /// Rewrites the body to have the number of arguments that this server's method takes. The caller may use another version of the method,
    /// with more or fewer parameters.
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

    /// Normalizes the body, so that a layer that decodes the argument sees the same values as the handler.
    ///
    /// Some types, such as IP addresses, have both a human-readable and a binary serde representation, so the same body could otherwise be
    /// decoded in two ways.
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

    /// Starts sending the request through the layers to its handler. Pass the result to [`outcome`] to wait for the reply.
    pub(super) fn run(self, layers: Option<&Next<Incoming>>, context: Context) -> Passing {
        Incoming(Request::NetRpc(Invocation::new(context, self))).run(layers)
    }

    pub(crate) fn handler(&self) -> Arc<dyn Start> {
        Arc::clone(&self.method.handler)
    }
}

/// Waits for the user's tower layers to return the result of a request, and converts an error to the failure that the caller gets.
///
/// A layer's error is reported as `NotRun`, which tells the caller that a retry is safe, only if the request has not reached the handler,
/// and cannot have been forwarded to another server. A layer cannot obtain `NotRun` merely by the text or the type of its error.
pub(super) fn outcome(mut passing: Passing) -> impl Future<Output = Result<Reply, HandlerFailure>> {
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
