//! Calls that another server answers: passed on, and the answer passed back.
//!
//! A handler refuses such a call before it does anything, see [`Context::check_destination`]. The refusal costs calls that are answered
//! here nothing.
//!
//! Source: Consul 1.21.4, `agent/consul/rpc.go`.
//!
//! [`Context::check_destination`]: proconsul_services::Context::check_destination
mod addressed; // datacenter and token of any request
mod costly; // moves costly calls to the pool
mod datacenters; // datacenters that this server reaches
mod grpc; // gRPC calls for other datacenters
mod servers; // other servers, by the router
#[cfg(test)]
mod tests;

use std::{
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_client::{Cause, Next, Options, Retries, changes_nothing, lifetime};
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Answer, Call, Dispatch, Fault, HandlerFuture, Registry, Reply};
use proconsul_raft::Raft;
use proconsul_router::{Destination, waits_for_news};
use proconsul_services::{Authorizers, Elsewhere, Entrance, Leadership, acl::Resolver, is_unresolved};
use proconsul_types::{Advice, CallInfo, Operation, WireText};
use tokio::time::{Instant, sleep, timeout};
use tower_service::Service;

use self::addressed::{Addressed, without_token};
pub(crate) use self::{datacenters::KnownDatacenters, grpc::GrpcDatacenters, servers::OtherServers};

/// Time between two looks of a held call for a new leader.
const LEADER_POLL: Duration = Duration::from_millis(20);

/// Ends of the errors of Consul's servers that have appended nothing, because they no longer lead.
const NOT_LEADING: [&str; 2] = ["node is not the leader", "leadership transfer in progress"];

/// Other servers.
pub(crate) trait Servers: Send + Sync {
    /// Passes a call on.
    fn pass_on<'a>(&'a self, to: Destination<'a>, call: &'a PassedOn) -> BoxFuture<'a, Result<Bytes, Fault>>;
}

/// A call for another server.
#[derive(Clone, Debug)]
pub(crate) struct PassedOn {
    pub(crate) info: CallInfo,
    pub(crate) body: Bytes,
    /// A query that waits for news.
    pub(crate) waits: bool,
    /// Time limit of its answer; `None`: it has none.
    pub(crate) timeout: Option<Duration>,
}

impl PassedOn {
    /// True if the call changes nothing, so that it may be made again when a connection is lost.
    pub(crate) fn is_read(&self) -> bool {
        changes_nothing(self.info.method)
    }
}

/// Passes on calls for other servers.
pub(crate) struct Forwarder {
    pub(crate) servers: Arc<dyn Servers>,
    pub(crate) leadership: Arc<dyn Leadership>,
    /// `None`: the server keeps its data in memory.
    pub(crate) raft: Option<Raft>,
    /// `None`: ACLs are off.
    pub(crate) acl: Option<Arc<Resolver>>,
    /// Datacenter of this server.
    pub(crate) datacenter: GoStr,
    /// Time limits of calls, and the time for which one waits for a leader.
    pub(crate) options: Options,
}

/// Handlers of this server's methods, in front of which calls for other servers are passed on.
#[derive(Clone)]
pub struct Forward {
    dispatch: Dispatch,
    /// `None`: no other server is known.
    forwarder: Option<Arc<Forwarder>>,
}

impl Forwarder {
    fn to_datacenter(self: &Arc<Self>, call: Call<'_>) -> HandlerFuture {
        let Addressed { datacenter, token, .. } = Addressed::of(call);
        // The secret of a local token does not leave its datacenter.
        let is_local = !token.is_anonymous() && self.acl.as_ref().is_some_and(|acl| acl.is_local(&token));
        let anonymous = match is_local.then(|| without_token(call.body)).transpose() {
            Ok(anonymous) => anonymous,
            Err(fault) => return HandlerFuture::ready(Err(fault)),
        };
        let call = Call { body: anonymous.as_deref().unwrap_or(call.body), ..call };
        let (forwarder, call) = (Arc::clone(self), self.passed_on(call));
        HandlerFuture::pending(async move {
            // A name that is no text is the name of no datacenter.
            let to = datacenter.to_str_lossy();
            forwarder.servers.pass_on(Destination::Datacenter(&to), &call).await.map(reply)
        })
    }

    fn to_leader(self: &Arc<Self>, dispatch: Dispatch, call: Call<'_>) -> HandlerFuture {
        let (forwarder, call) = (Arc::clone(self), self.passed_on(call));
        HandlerFuture::pending(async move { forwarder.ask_leader(dispatch, call).await })
    }

    /// Calls the leader, and waits for one if there is none. This server may become the leader meanwhile, and answers then.
    async fn ask_leader(&self, mut dispatch: Dispatch, call: PassedOn) -> Result<Answer, Fault> {
        let (mut retries, began) = (Retries::new(&self.options, 1), Instant::now());
        let datacenter = self.datacenter.to_str_lossy();
        loop {
            let leader = self.leader();
            let answer = match &leader {
                _ if self.leadership.leads() => {
                    let call = Call { info: call.info, body: &call.body };
                    self.with_token(dispatch.call(call), &mut dispatch, call).await
                }
                Ok(address) => {
                    let to = Destination::Server { datacenter: &datacenter, address: *address };
                    self.servers.pass_on(to, &call).await.map(reply)
                }
                Err(unknown) => Err(unknown.clone()),
            };
            let fault = match answer {
                Ok(answer) => return Ok(answer),
                Err(fault) => fault,
            };
            let advice = advice(&fault, call.is_read());
            let Next::Again { after, .. } = retries.failed(advice, began.elapsed(), (self.options.random)()) else {
                return Err(fault);
            };
            tracing::debug!(method = call.info.method.name, %fault, ?after, "a call waits for the leader");
            let changed = async {
                while self.leader() == leader {
                    sleep(LEADER_POLL).await;
                }
            };
            let _unchanged = timeout(after, changed).await;
        }
    }

    /// Waits for this server's answer, and asks the next leader if this one lost leadership before it did anything.
    fn here_or_to_leader(
        self: &Arc<Self>,
        answer: HandlerFuture,
        mut dispatch: Dispatch,
        call: Call<'_>,
    ) -> HandlerFuture {
        let (forwarder, info, body) = (Arc::clone(self), call.info, call.body.to_vec());
        HandlerFuture::pending(async move {
            match forwarder.with_token(answer, &mut dispatch, Call { info, body: &body }).await {
                Err(fault) if Elsewhere::of(&fault) == Some(Elsewhere::Leader) => {}
                answered => return answered,
            }
            forwarder.to_leader(dispatch, Call { info, body: &body }).await
        })
    }

    /// Waits for this server's answer. If that lacks the caller's token, fetches it and begins the call again.
    async fn with_token(
        &self,
        answer: HandlerFuture,
        dispatch: &mut Dispatch,
        call: Call<'_>,
    ) -> Result<Answer, Fault> {
        let acl = match (answer.await, &self.acl) {
            (Err(fault), Some(acl)) if is_unresolved(&fault) => acl,
            (answered, _) => return answered,
        };
        acl.fetch(Some(&Addressed::of(call).token)).await?;
        dispatch.call(call).await
    }

    fn leader(&self) -> Result<SocketAddr, Fault> {
        let leader = self.leadership.facts().leader;
        if leader.is_empty() {
            return self.relay().ok_or_else(|| WireText::NO_LEADER.into());
        }
        leader.to_str_lossy().parse().map_err(|_| WireText::LEADER_NOT_TRACKED.into())
    }

    /// A voter that finds the leader for this server, if this one was removed: it hears of no leader while its clients drain.
    fn relay(&self) -> Option<SocketAddr> {
        let raft = self.raft.as_ref()?;
        let configuration = Some(raft.view().configuration).filter(|servers| servers.server(raft.id()).is_none())?;
        configuration.voters().last()?.address.parse().ok()
    }

    fn passed_on(&self, Call { info, body }: Call<'_>) -> PassedOn {
        let left = info.deadline.map(|deadline| deadline.saturating_duration_since(std::time::Instant::now()));
        let own = lifetime(info.method, body, &self.options);
        let waits = waits_for_news(info.method, body);
        PassedOn { info, waits, body: Bytes::copy_from_slice(body), timeout: left.into_iter().chain(own).min() }
    }
}

/// Advice after a call to the leader has failed. A write is made again only if it surely changed nothing.
fn advice(fault: &Fault, is_read: bool) -> Advice {
    let text = fault.text.to_string();
    if text.starts_with(WireText::error_getting_client("").as_str())
        || NOT_LEADING.iter().any(|end| text.ends_with(end))
    {
        return Advice::TryLater;
    }
    Cause::Answered(WireText::other(text)).advice(if is_read { Operation::Read } else { Operation::Write })
}

fn reply(body: Bytes) -> Answer {
    Answer::Now(Reply::Encoded(body))
}

impl Forward {
    pub(crate) fn new(dispatch: Dispatch, forwarder: Option<Arc<Forwarder>>) -> Self {
        Self { dispatch, forwarder }
    }

    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.dispatch.registry()
    }

    /// Way of the server's own calls into these handlers.
    pub(crate) fn entrance(&self) -> Arc<Entrance> {
        let methods = self.clone();
        Arc::new(move |call| methods.clone().call(call))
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
        self.call_within_budget(call)
    }
}

impl Forward {
    /// Answers a call here, or forwards it.
    fn here_or_elsewhere(&mut self, call: Call<'_>) -> HandlerFuture {
        let answer = self.dispatch.call(call);
        let (fault, forwarder) = match (&answer, &self.forwarder) {
            (HandlerFuture::Ready(Some(Err(fault))), Some(forwarder)) => (fault, forwarder),
            (HandlerFuture::Pending(_), Some(forwarder)) => {
                return forwarder.here_or_to_leader(answer, self.dispatch.clone(), call);
            }
            _ => return answer,
        };
        match Elsewhere::of(fault) {
            Some(Elsewhere::Datacenter) => forwarder.to_datacenter(call),
            Some(Elsewhere::Leader) => forwarder.to_leader(self.dispatch.clone(), call),
            None if is_unresolved(fault) => forwarder.here_or_to_leader(answer, self.dispatch.clone(), call),
            None => answer,
        }
    }
}
