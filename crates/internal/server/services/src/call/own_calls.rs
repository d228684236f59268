//! Calls that a server makes itself, from leader tasks and from the ACL resolver.
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use proconsul_backend::{Callable, EncodedCall, Origin};
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Reply};
use proconsul_types::{CallInfo, WireText};

use super::{Attempt, DatacenterCache, Failure, ForwardTarget, Forwarding, Methods, backend};

/// Handlers of a server's methods with forwarding in front, by which tests connect services that belong to no server.
pub type Entrance = dyn Fn(Call<'_>) -> HandlerFuture + Send + Sync;

/// Link from the services back to the typed entry. It is weak, because the handlers own the services. Clones share the link.
#[derive(Clone, Default)]
pub struct OwnCalls(Arc<Links>);

#[derive(Default)]
struct Links {
    methods: OnceLock<Weak<Methods>>,
    forwarding: OnceLock<Weak<dyn Forwarding>>,
    entrance: OnceLock<Weak<Entrance>>,
    cache: OnceLock<Weak<dyn DatacenterCache>>,
}

impl OwnCalls {
    /// Sends the calls of services that belong to no server to `entrance`, while it lives. Only the first entrance counts.
    pub fn connect(&self, entrance: &Arc<Entrance>) {
        self.0.entrance.get_or_init(|| Arc::downgrade(entrance));
    }

    /// Calls the typed entry. A failure is final: the call has been forwarded if it had to be.
    pub(crate) async fn send<M: Callable>(&self, request: &M::Request) -> Result<M::Reply, Fault> {
        Ok(self.try_send::<M>(request).await?)
    }

    /// Like [`send`](Self::send), for a caller that tells an unreachable server from a refusal.
    pub(crate) async fn try_send<M: Callable>(&self, request: &M::Request) -> Result<M::Reply, Failure> {
        Box::pin(backend::call::<M>(self, self.methods().as_ref(), Origin::local(), request.clone())).await
    }

    pub(super) fn attach(&self, methods: &Arc<Methods>, forwarding: Option<&Arc<dyn Forwarding>>) {
        self.0.methods.get_or_init(|| Arc::downgrade(methods));
        if let Some(forwarding) = forwarding {
            self.0.forwarding.get_or_init(|| Arc::downgrade(forwarding));
        }
    }

    pub(crate) fn methods(&self) -> Option<Arc<Methods>> {
        self.0.methods.get()?.upgrade()
    }

    pub(super) fn attach_cache(&self, cache: &Arc<dyn DatacenterCache>) {
        self.0.cache.get_or_init(|| Arc::downgrade(cache));
    }

    /// As [`forward`](Self::forward), but a read of another datacenter goes through the cache if its options ask for that.
    pub(super) fn forward_through_cache(
        &self,
        target: ForwardTarget,
        methods: &Arc<Methods>,
        info: CallInfo,
        call: &EncodedCall,
    ) -> Attempt<Answer> {
        let cache = self.0.cache.get().filter(|_| target == ForwardTarget::Datacenter).and_then(Weak::upgrade);
        let Some(reply) = cache.and_then(|cache| cache.serve(call)) else {
            return self.forward(target, methods, info, &call.body);
        };
        Attempt::pending(async move {
            let reply = reply.await.map_err(|error| Failure::from_text(Fault::answer(error.to_string())))?;
            Ok(Answer::Now(Reply::Encoded(reply)))
        })
    }

    /// Forwards a call that `methods` could not handle.
    pub(crate) fn forward(
        &self,
        target: ForwardTarget,
        methods: &Arc<Methods>,
        info: CallInfo,
        body: &[u8],
    ) -> Attempt<Answer> {
        match self.0.forwarding.get().and_then(Weak::upgrade) {
            Some(forwarding) => {
                Attempt::Pending(forwarding.forward(target, Arc::clone(methods), Call::new(info, body)))
            }
            None if self.0.entrance.get().is_some() => self.through_entrance(info, body),
            None => Attempt::failed(Failure::Forward(target)),
        }
    }

    /// Forwards a request that a routing hook has addressed to another datacenter. A failure is final, so that the original request is
    /// not forwarded too.
    pub(super) fn forward_rewritten(&self, info: CallInfo, body: Bytes) -> Attempt<Answer> {
        let calls = self.clone();
        Attempt::pending(async move {
            let forwarded = match calls.methods() {
                Some(methods) => calls.forward(ForwardTarget::Datacenter, &methods, info, &body),
                None => calls.through_entrance(info, &body),
            };
            Ok(forwarded.outcome().await.map_err(Fault::from)?)
        })
    }

    pub(crate) fn through_entrance(&self, info: CallInfo, body: &[u8]) -> Attempt<Answer> {
        let Some(entrance) = self.0.entrance.get().and_then(Weak::upgrade) else {
            return Attempt::failed(WireText::NO_SERVERS);
        };
        let answer = entrance(Call::new(info, body));
        Attempt::pending(async { answer.await.map_err(Failure::from_text) })
    }
}
