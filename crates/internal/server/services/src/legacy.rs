//! Superseded items, which stay for the programs that use them.
#![allow(deprecated, reason = "they use each other")]
mod reads; // catalog reads from one snapshot

use std::sync::Arc;

use bytes::Bytes;
use proconsul_backend::Origin;
use proconsul_netrpc::{Answer, Call, Fault, encoded};
use proconsul_stream::CancelHandle;
use proconsul_structs::{
    Method,
    methods::prepared_query::Execute,
    prepared_query::{PreparedQueryExecuteRequest, PreparedQueryExecuteResponse},
};
use proconsul_types::{CallInfo, WireText};
use serde::{Serialize, de::DeserializeOwned};

pub use self::reads::{Reader, Reads};
use crate::{
    Failure, ForwardTarget, OwnCalls, Services, Task,
    blocking::ParkedQueries,
    call::{Attempt, backend},
    events::Subscription,
    methods::{forms::FormCache, prepared_query::execute},
};

/// Former name of [`ParkedQueries`].
#[deprecated(note = "renamed to `ParkedQueries`")]
pub type Lot = ParkedQueries;

/// True if a fault says that the token must be fetched first, see [`crate::Authorizers::fetch`]. The call has changed nothing then.
#[deprecated(note = "use `Authorizers::resolve_locally`")]
pub fn is_unresolved(fault: &Fault) -> bool {
    fault.text == WireText::ACL_UNRESOLVED.as_str()
}

/// Server that a refused call is for.
#[deprecated(note = "use `ForwardTarget`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elsewhere {
    /// A server of the datacenter that the request names.
    Datacenter,
    /// The leader of this datacenter.
    Leader,
}

impl Elsewhere {
    /// Reads the error text of [`crate::Context::check_destination`]. `None`: it is another error.
    #[deprecated(note = "use `Context::forward_target`, or match on `Failure::Forward`")]
    pub fn of(fault: &Fault) -> Option<Self> {
        match Failure::from_text(fault.clone()) {
            Failure::Forward(ForwardTarget::Datacenter) => Some(Self::Datacenter),
            Failure::Forward(ForwardTarget::Leader) => Some(Self::Leader),
            Failure::Refused(_) => None,
        }
    }
}

impl OwnCalls {
    /// Calls a method as a client would, with the request's datacenter and token. A blocking query waits.
    ///
    /// # Errors
    /// The method has failed, or no server that may handle it is reachable.
    #[deprecated(note = "use `Backend::call` of `ServerBackend::of(services)`")]
    pub async fn call<M>(&self, request: &M::Request) -> Result<M::Reply, Fault>
    where
        M: Method<Request: Serialize, Reply: DeserializeOwned>,
    {
        let answer = self.call_encoded(backend::call_info(M::ROW, M::INDEX, Origin::local()), encoded(request)?);
        let reply = backend::reply_bytes(answer.outcome().await?).await?;
        proconsul_msgpack::from_bytes(&reply).map_err(|error| Fault::answer(error.to_string()))
    }

    fn call_encoded(&self, info: CallInfo, body: Bytes) -> Attempt<Answer> {
        let Some(methods) = self.methods() else { return self.through_entrance(info, &body) };
        let calls = self.clone();
        Attempt::pending(async move {
            match methods.attempt(Call { info, body: &body }).outcome().await {
                Err(Failure::Forward(target)) => calls.forward(target, &methods, info, &body).outcome().await,
                handled => handled,
            }
        })
    }
}

impl Services {
    /// Former name of [`Services::leader_tasks`].
    #[deprecated(note = "renamed to `leader_tasks`")]
    pub fn duties(self: &Arc<Self>) -> Vec<Task> {
        self.leader_tasks()
    }

    /// Answers as `PreparedQuery.Execute` does: here if this server may, else through a server that may.
    ///
    /// # Errors
    /// The method's errors.
    #[deprecated(note = "use `Backend::call` of `ServerBackend::of(services)`")]
    pub async fn execute_query(
        self: &Arc<Self>,
        request: PreparedQueryExecuteRequest,
    ) -> Result<PreparedQueryExecuteResponse, Fault> {
        if request.query_options.require_consistent || self.context.check_destination(&request).is_err() {
            return self.calls.send::<Execute>(&request).await;
        }
        Ok(execute::stored(Arc::clone(self), Arc::new(FormCache::new()), request).await?)
    }
}

impl Subscription {
    /// Former name of [`cancel_handle`](Self::cancel_handle).
    #[deprecated(note = "renamed to `cancel_handle`")]
    pub fn ender(&self) -> CancelHandle {
        self.cancel_handle()
    }
}
