//! Methods that append to the log.
use std::{marker::PhantomData, sync::Arc};

use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Answer, Call, Encode, Fault, Handler, HandlerFuture, Reply, probe};
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{Method, RpcInfo};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Appended, Caller, Context, authorize, gate::decode_request};

/// Handler of a method that appends to the log, after [`authorize`] has checked the entry.
pub(crate) struct Write<M, Prepare, Finish> {
    pub(crate) context: Arc<Context>,
    /// Checks and completes the request, and makes the log entry; `Err(Ok(reply))` answers without writing.
    pub(crate) prepare: Prepare,
    /// Converts the log's outcome to a reply.
    pub(crate) finish: Finish,
    pub(crate) method: PhantomData<fn(M)>,
}

/// Reason why nothing is appended: a reply without a write, or a fault.
pub(crate) type Refused<Reply> = Result<Reply, Fault>;

impl<M, Prepare, Finish> Handler for Write<M, Prepare, Finish>
where
    M: Method,
    M::Request: DeserializeOwned + RpcInfo,
    M::Reply: Serialize + Send + 'static,
    Prepare: Fn(Caller<'_>, M::Request) -> Result<Entry, Refused<M::Reply>> + Send + Sync,
    Finish: Fn(Outcome) -> Result<M::Reply, Fault> + Clone + Send + Sync + 'static,
{
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        self.context.log.guarded().inspect(|log| log.wait_for_turn());
        let prepared = decode_request::<M>(call.body)
            .and_then(|request| self.context.check_destination(&request).map(|()| request))
            .and_then(|request| self.context.authorizers.of(request.token()).map(|rights| (request, rights)))
            .map_err(Err)
            .and_then(|(request, rights)| {
                let caller = Caller { context: &self.context, rights: &rights };
                (self.prepare)(caller, request).map(|entry| authorize::append(caller, entry))
            });
        match prepared {
            Err(refused) => HandlerFuture::ready(refused.map(answer)),
            Ok(appended) => match appended {
                Appended::Done(outcome) => HandlerFuture::ready(outcome.and_then(&self.finish).map(answer)),
                Appended::Pending(future) => {
                    let finish = self.finish.clone();
                    HandlerFuture::pending(async move { future.await.and_then(finish).map(answer) })
                }
            },
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<M::Request>(partial)
    }
}

fn answer(reply: impl Encode + Send + 'static) -> Answer {
    Answer::Now(Reply::value(reply))
}
