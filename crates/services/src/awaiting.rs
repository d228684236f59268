//! Methods that wait for the log, for other servers or for outside services.
use std::{future::Future, marker::PhantomData, sync::Arc};

use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Reply, probe};
use proconsul_structs::{Method, RpcInfo};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Services, gate::decode_request};

/// Handler of a method that runs as a future on the server that the request is for, after the confirmation of a consistent read.
/// The future is dropped when its client goes. It resolves the token itself, by [`Context::rights`](crate::Context::rights).
pub(crate) fn awaiting<M, Fut>(
    services: &Arc<Services>,
    answer: impl Fn(Arc<Services>, M::Request) -> Fut + Send + Sync + 'static,
) -> Awaiting<M, Fut>
where
    M: Method,
    Fut: Future<Output = Result<M::Reply, Fault>>,
{
    Awaiting { services: Arc::clone(services), answer: Box::new(answer), method: PhantomData }
}

type Begin<Request, Fut> = Box<dyn Fn(Arc<Services>, Request) -> Fut + Send + Sync>;

/// See [`awaiting`].
pub(crate) struct Awaiting<M: Method, Fut> {
    services: Arc<Services>,
    answer: Begin<M::Request, Fut>,
    method: PhantomData<fn(M)>,
}

impl<M, Fut> Handler for Awaiting<M, Fut>
where
    M: Method<Request: DeserializeOwned + RpcInfo, Reply: Serialize + Send + 'static>,
    Fut: Future<Output = Result<M::Reply, Fault>> + Send + 'static,
{
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let context = &self.services.context;
        let request = decode_request::<M>(call.body);
        let request = match request.and_then(|request| context.check_destination(&request).map(|()| request)) {
            Ok(request) => request,
            Err(fault) => return HandlerFuture::ready(Err(fault)),
        };
        let confirmation = context.confirmation(&request);
        let answer = Box::pin((self.answer)(Arc::clone(&self.services), request));
        HandlerFuture::pending(async move {
            if let Some(confirmation) = confirmation {
                confirmation.await?;
            }
            Ok(Answer::Now(Reply::value(answer.await?)))
        })
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<M::Request>(partial)
    }
}
