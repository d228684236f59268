//! A net/rpc request that is kept beyond its connection's turn: for the layers, for a blocking thread, or for a wait.
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_netrpc::{Arity, Fault};
use proconsul_router::ErrorChain;
use serde::de::DeserializeOwned;

use super::Requests;
use crate::{
    Context, Incoming, Method, Next, Response, Result, error_texts,
    layers::{FOREIGN_RESPONSE, Reply, Stopped},
    method::{Failure, Invocation, Produced, Returns, arguments},
    server::incoming::Request,
};

#[derive(Clone)]
pub(crate) struct NetRpcRequest {
    pub(super) method: Arc<Method>,
    pub(super) body: Bytes,
    pub(super) requests: Requests,
    pub(super) message_bytes_max: usize,
}

/// The error with which a request has returned into the layers. Only this error passes them unchanged.
pub(crate) type OwnFailure = Arc<Mutex<Option<Failure>>>;

impl NetRpcRequest {
    /// Gives the body the number of arguments that the method has here.
    pub(super) async fn adapt(&mut self, sent: Option<Arity>) -> Result<(), Fault> {
        let Some(fits) = self.method.fits.filter(|_| !self.method.takes_as_it_is(&self.body, sent)) else {
            return Ok(());
        };
        let signature = self.method.coding.signature;
        let body = self.body.clone();
        let max = self.message_bytes_max;
        let adapt = move || {
            let parts = match signature.returns {
                Returns::Watched => arguments::split_query(&body),
                Returns::Reply | Returns::Replies => Some([&[], &body[..], &[]]),
            };
            let Some([before, argument, after]) = parts else { return Ok(None) };
            let adapted = arguments::adapt(argument, sent, signature.arity(), &|body| fits(signature.codec, body, max));
            adapted.map(|adapted| adapted.map(|argument| [before, &argument, after].concat()))
        };
        let adapted = Box::pin(self.method.coding.decoding.run(self.body.len(), adapt)).await;
        if let Some(body) = adapted.map_err(|why| error_texts::undecodable(&self.method.coding.signature, why))? {
            self.body = body.into();
        }
        Ok(())
    }

    pub(crate) fn argument<T: DeserializeOwned>(&self) -> Option<T> {
        self.method.coding.signature.codec.decode_request(&self.body, self.message_bytes_max).ok()
    }

    /// Sends the request through the layers to its handler.
    ///
    /// Whether an error is a refusal follows from where the request has been, and never from a layer's text or type.
    pub(super) async fn run(self, layers: Option<Next<Incoming>>, context: Context) -> Result<Reply, Failure> {
        let own = OwnFailure::default();
        let Stopped { error, passes } =
            match Incoming::run(layers, context, Request::NetRpc(self, Arc::clone(&own))).await {
                Ok(response) => return Ok(response.0),
                Err(stopped) => stopped,
            };
        let own = own.lock().take();
        Err(match own {
            Some(own) if error.downcast_ref() == Some(&own.fault) => own,
            _ if passes == 0 => error_texts::refused(ErrorChain(&*error)).into(),
            _ => error_texts::aborted(ErrorChain(&*error)).into(),
        })
    }

    /// Runs the handler, behind the layers. They see its error as a [`Fault`].
    pub(crate) async fn dispatch(self, context: Context, own: OwnFailure) -> Result<Response> {
        self.handle(context).await.map(Response).map_err(|failure| own.lock().insert(failure).fault.clone().into())
    }

    async fn handle(self, context: Context) -> Result<Reply, Failure> {
        let Self { method, body, requests, message_bytes_max } = self;
        let invocation = Invocation { context, requests, message_bytes_max, is_direct: false };
        let pace = Arc::clone(&method.coding.decoding);
        let handling = pace.run(body.len(), move || (method.start)(invocation, &body)).await?;
        match handling.await? {
            Produced::Reply(reply) => Ok(reply),
            Produced::Direct(_) => Err(error_texts::aborted(FOREIGN_RESPONSE).into()),
        }
    }
}
