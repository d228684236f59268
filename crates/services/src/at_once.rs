//! Methods that answer at once: they neither wait nor write.
use std::{marker::PhantomData, sync::Arc};

use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Reply, decode, probe};
use proconsul_structs::{Method, RpcInfo};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Caller, Context, gate::decode_request};

/// Handler of a method that answers at once. Refuses requests for other datacenters.
pub(crate) fn at_once<M, F>(context: &Arc<Context>, answer: F) -> impl Handler + use<M, F>
where
    M: Method<Request: DeserializeOwned + RpcInfo, Reply: Serialize + Send + 'static>,
    F: Fn(Caller<'_>, M::Request) -> Result<M::Reply, Fault> + Send + Sync + 'static,
{
    AtOnce { context: Arc::clone(context), answer: Arc::new(answer), is_local: true, method: PhantomData::<fn(M)> }
}

/// Like [`at_once`], for requests that may name any datacenter.
pub(crate) fn in_any_datacenter<M, F>(context: &Arc<Context>, answer: F) -> impl Handler + use<M, F>
where
    M: Method<Request: DeserializeOwned + RpcInfo, Reply: Serialize + Send + 'static>,
    F: Fn(Caller<'_>, M::Request) -> Result<M::Reply, Fault> + Send + Sync + 'static,
{
    AtOnce { context: Arc::clone(context), answer: Arc::new(answer), is_local: false, method: PhantomData::<fn(M)> }
}

struct AtOnce<M, F> {
    context: Arc<Context>,
    answer: Arc<F>,
    /// A request for another server is refused, before its token is resolved.
    is_local: bool,
    method: PhantomData<fn(M)>,
}

impl<M, F> Handler for AtOnce<M, F>
where
    M: Method<Request: DeserializeOwned + RpcInfo, Reply: Serialize + Send + 'static>,
    F: Fn(Caller<'_>, M::Request) -> Result<M::Reply, Fault> + Send + Sync + 'static,
{
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let is_local = self.is_local;
        let run = move |context: &Context, answer: &F, request: M::Request| {
            if is_local {
                context.check_destination(&request)?;
            }
            let rights = context.authorizers.of(request.token())?;
            answer(Caller { context, rights: &rights }, request).map(|reply| Answer::Now(Reply::value(reply)))
        };
        let request = match decode_request::<M>(call.body) {
            Ok(request) => request,
            Err(fault) => return HandlerFuture::ready(Err(fault)),
        };
        match self.context.confirmation(&request).filter(|_| self.context.check_datacenter(&request).is_ok()) {
            None => HandlerFuture::ready(run(&self.context, &self.answer, request)),
            Some(confirmation) => {
                let (context, answer, body) = (Arc::clone(&self.context), Arc::clone(&self.answer), call.body.to_vec());
                HandlerFuture::pending(async move {
                    confirmation.await?;
                    run(&context, &answer, decode(&body)?)
                })
            }
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<M::Request>(partial)
    }
}
