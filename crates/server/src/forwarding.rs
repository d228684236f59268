//! Forwards calls to the leader and to other datacenters, and returns their replies.
//!
//! Every call is first tried on this server. [`Failure::Forward`] says that another server must handle it and that the request was not
//! applied, so a call that is handled here pays nothing for forwarding.
//!
//! Source: Consul 1.21.4, `agent/consul/rpc.go`.
mod abandoned; // writes whose clients have gone
mod addressed; // removes a local token from a forwarded request
mod audited; // records writes in the audit log
mod costly; // moves costly calls to the pool
mod datacenters; // datacenters that this server reaches
mod grpc; // gRPC calls for other datacenters
mod leader; // calls for the leader
mod servers; // the dialler and the routers for calls to other servers
#[cfg(test)]
mod tests;

use std::{
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    TryFutureExt,
    future::{BoxFuture, Either},
};
use proconsul_backend::audit::Auditor;
use proconsul_client::{Options, internal::lifetime};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Reply};
use proconsul_raft::Raft;
use proconsul_router::{
    Destination,
    internal::{Retransmissions, RetryBudget, waits_for_news},
};
use proconsul_services::{
    Authorizers as _, Failure, ForwardTarget, Leadership,
    acl::{OpenUse, Resolver},
    call::{Attempt, Forwarding, Methods},
};
use proconsul_types::CallInfo;
use tower_service::Service;

use self::{
    abandoned::{AbandonedWrites, ForwardedWrite},
    addressed::without_token,
};
pub(crate) use self::{
    audited::audit_status,
    datacenters::KnownDatacenters,
    grpc::GrpcDatacenters,
    leader::GrpcToLeader,
    servers::{DELIVERY_TIME_MAX, OtherServers, router_of_writes, to_other_servers},
};
use crate::cluster::LeaderPresence;

/// Other servers.
pub(crate) trait Servers: Send + Sync {
    /// Sends a call, and returns the encoded reply.
    fn send<'a>(&'a self, to: Destination<'a>, call: &'a ForwardedCall) -> BoxFuture<'a, Result<Bytes, ForwardError>>;

    /// Makes a call without an effect on the connection for writes. Resolves when the server responds, or refuses or closes that
    /// connection. It never resolves if a dial goes unanswered.
    fn probe<'a>(&'a self, datacenter: &'a str, address: SocketAddr) -> BoxFuture<'a, ()>;

    /// Returns the limits on the retransmissions of all connections that carry writes.
    fn retransmissions(&self) -> Vec<&Retransmissions> {
        Vec::new()
    }
}

/// Reason why a forwarded call has no reply.
#[derive(Clone, Debug)]
pub(crate) enum ForwardError {
    /// No server of the datacenter is known.
    UnknownDatacenter,
    /// No connection or stream could be opened, so the other server has not seen the call.
    NotSent(Fault),
    /// The other server's error, or the error of a connection that broke during the call.
    Failed(Fault),
}

impl From<ForwardError> for Failure {
    fn from(error: ForwardError) -> Self {
        match error {
            ForwardError::UnknownDatacenter => Self::Forward(ForwardTarget::Datacenter),
            ForwardError::NotSent(fault) | ForwardError::Failed(fault) => Self::Refused(fault),
        }
    }
}

/// A call for another server.
#[derive(Clone, Debug)]
pub(crate) struct ForwardedCall {
    pub(crate) info: CallInfo,
    pub(crate) body: Bytes,
    /// True for a blocking query.
    pub(crate) waits: bool,
    /// Time limit of its reply; `None`: it has none.
    pub(crate) timeout: Option<Duration>,
}

impl ForwardedCall {
    /// True if the call may run twice, so that it is made again when a connection is lost, and hedged. A session's renewal counts too.
    pub(crate) fn is_read(&self) -> bool {
        proconsul_structs::is_repeatable(self.info.method.name, &self.body)
    }

    /// True if the call goes to the leader on the connection for writes. A session's renewal must not wait behind reads either.
    fn is_sent_as_write(&self) -> bool {
        !self.info.method.changes_nothing() || !self.is_read()
    }
}

/// Forwards calls for other servers.
pub(crate) struct Forwarder {
    pub(crate) servers: Arc<dyn Servers>,
    pub(crate) leadership: Arc<dyn Leadership>,
    /// `None`: the server keeps its data in memory.
    pub(crate) raft: Option<Raft>,
    /// `None`: the server has no Raft.
    pub(crate) leader_presence: Option<Arc<LeaderPresence>>,
    /// `None`: ACLs are off.
    pub(crate) acl: Option<Arc<Resolver>>,
    /// Datacenter of this server.
    pub(crate) datacenter: GoStr,
    /// Time limits of calls, and the time for which one waits for a leader. A reload changes them.
    pub(crate) options: parking_lot::RwLock<Options>,
    pub(crate) retry_budget: parking_lot::Mutex<RetryBudget>,
    pub(crate) abandoned_writes: AbandonedWrites,
}

/// The innermost net/rpc service: it tries a call on this server, and forwards it if it must be.
#[derive(Clone)]
pub(crate) struct Forward {
    methods: Arc<Methods>,
    /// `None`: no other server is known.
    forwarder: Option<Arc<Forwarder>>,
    /// `None`: writes are not audited.
    auditor: Option<Arc<Auditor>>,
}

impl Forwarding for Forwarder {
    fn forward(
        self: Arc<Self>,
        target: ForwardTarget,
        methods: Arc<Methods>,
        call: Call<'_>,
    ) -> BoxFuture<'static, Result<Answer, Failure>> {
        Box::pin(self.send(target, methods, call))
    }
}

impl Forwarder {
    /// Copies a call out of its connection's buffer, and returns the future that forwards it.
    fn send(
        self: Arc<Self>,
        target: ForwardTarget,
        methods: Arc<Methods>,
        call: Call<'_>,
    ) -> impl Future<Output = Result<Answer, Failure>> + use<> {
        let mut call = self.forwarded(call);
        let write = (!call.is_read()).then(|| (call.info.method, call.body.clone(), self.abandoned_writes.clone()));
        let sending = async move {
            let result = if matches!(target, ForwardTarget::Leader) {
                self.send_to_leader(&methods, &call).await
            } else {
                let (name, _open) = Box::pin(self.prepare_for_datacenter(&methods, &mut call)).await?;
                // A name that is not UTF-8 is the name of no datacenter.
                let name = name.to_str_lossy();
                self.servers.send(Destination::Datacenter(&name), &call).await.map(reply).map_err(Failure::from)
            };
            if let (Err(failure), Some(acl)) = (&result, &self.acl) {
                acl.note_forwarding_failure(call.info.method, failure);
            }
            result
        };
        match write {
            None => Either::Left(sending),
            Some((method, body, abandoned)) => {
                Either::Right(ForwardedWrite { running: Some(Box::pin(sending)), method, body, abandoned })
            }
        }
    }

    /// Removes a local token from a call. Returns the datacenter that the call names, and the use of its token.
    async fn prepare_for_datacenter(
        &self,
        methods: &Methods,
        call: &mut ForwardedCall,
    ) -> Result<(GoStr, Option<OpenUse>), Fault> {
        let (datacenter, mut token) = methods.datacenter_and_token(Call::shared(call.info, &call.body))?;
        let Some(acl) = &self.acl else { return Ok((datacenter, None)) };
        acl.refuse_read_of_local_token(Call::shared(call.info, &call.body)).await?;
        let had_token = !token.is_anonymous();
        let open = acl.prepare_for_other_datacenter(&mut token).await?;
        if had_token && token.is_anonymous() {
            call.body = without_token(&call.body)?.into();
        }
        Ok((datacenter, open))
    }

    fn forwarded(&self, call: Call<'_>) -> ForwardedCall {
        let Call { info, body, .. } = call;
        let left = info.deadline.map(|deadline| deadline.saturating_duration_since(std::time::Instant::now()));
        let own = lifetime(info.method, body, &self.options.read());
        let waits = waits_for_news(info.method, body);
        ForwardedCall { info, waits, body: call.body_to_keep(), timeout: left.into_iter().chain(own).min() }
    }
}

fn reply(body: Bytes) -> Answer {
    Answer::Now(Reply::Encoded(body))
}

impl Forward {
    pub(crate) fn new(methods: Arc<Methods>, forwarder: Option<Arc<Forwarder>>) -> Self {
        Self { auditor: methods.services().rpc_auditor().map(Arc::new), methods, forwarder }
    }

    /// Handles a call here, or forwards it.
    #[inline]
    fn here_or_elsewhere(&self, call: Call<'_>) -> HandlerFuture {
        match self.methods.attempt(call) {
            Attempt::Ready(Ok(answer)) => HandlerFuture::ready(Ok(answer)),
            unanswered => self.forward_if_needed(unanswered, call),
        }
    }

    /// Continues a call that has no answer yet. Its futures are large, so they are kept out of the path of an immediate answer.
    #[inline(never)]
    fn forward_if_needed(&self, attempt: Attempt<Answer>, call: Call<'_>) -> HandlerFuture {
        match (attempt, &self.forwarder) {
            (Attempt::Ready(Err(Failure::Forward(target))), Some(forwarder)) => {
                HandlerFuture::pending(Arc::clone(forwarder).send(target, Arc::clone(&self.methods), call).err_into())
            }
            // This server may lose leadership before the request is applied, so the request is kept for the next leader.
            (Attempt::Pending(attempt), Some(forwarder)) => {
                let (forwarder, methods) = (Arc::clone(forwarder), Arc::clone(&self.methods));
                let (info, body) = (call.info, call.body_to_keep());
                HandlerFuture::pending(async move {
                    Ok(match attempt.await {
                        Err(Failure::Forward(target)) => {
                            forwarder.forward(target, methods, Call::shared(info, &body)).await?
                        }
                        handled => handled?,
                    })
                })
            }
            (attempt, _) => attempt.into(),
        }
    }
}

impl<'b> Service<Call<'b>> for Forward {
    type Response = Answer;
    type Error = Fault;
    type Future = HandlerFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call<'b>) -> HandlerFuture {
        match &self.auditor {
            Some(auditor) if proconsul_backend::audit::may_change(call.info.method, call.info.method_index) => {
                self.call_audited(auditor, call)
            }
            _ => self.call_within_budget(call),
        }
    }
}
