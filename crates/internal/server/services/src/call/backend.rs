//! The `Backend` of a server, through which code in the same process calls methods with typed requests.
use std::{any::Any, sync::Arc, time::Instant};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use proconsul_backend::{Backend, CallError, Callable, EncodedBackend, EncodedCall, EncodedReply, Origin};
use proconsul_budget::Work;
use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{
    Answer, Call, Fault, Reply, encoded,
    internal::{SendAnswer, reply_to},
};
use proconsul_structs::{Method, RpcInfo};
use proconsul_trace::Span;
use proconsul_types::{CallInfo, MethodRow, WireText};
use tokio::sync::oneshot;

use super::{Attempt, Failure, ForwardTarget, Methods, Response, outcome::keep_record};
use crate::{OwnCalls, Services};

/// Sends calls to other servers.
pub trait Forwarding: Send + Sync {
    /// Forwards a call and returns the reply. If this server becomes the leader while the call waits for one, `methods` handles it.
    fn forward(
        self: Arc<Self>,
        target: ForwardTarget,
        methods: Arc<Methods>,
        call: Call<'_>,
    ) -> BoxFuture<'static, Result<Answer, Failure>>;
}

/// A server's cache of the replies of other datacenters. Its own datacenter needs none, because it has the state store.
pub trait DatacenterCache: Send + Sync {
    /// Serves a call for another datacenter. `None`: the call does not ask for the cache, and is forwarded as it is.
    fn serve(self: Arc<Self>, call: &EncodedCall) -> Option<EncodedReply<'static>>;
}

/// The [`Backend`] of a server. A call that this server handles is not encoded, unless it is a blocking query: those are parked by
/// their bytes. Clones are cheap.
#[derive(Clone)]
pub struct ServerBackend(Arc<Methods>);

impl ServerBackend {
    /// Makes `methods` the handlers of their services' own calls, and of every backend that [`of`](Self::of) returns from now on. Only
    /// the first call counts. `forwarding` is used for as long as its owner keeps it; `None`: the server knows no other.
    pub fn connect(methods: &Arc<Methods>, forwarding: Option<&Arc<dyn Forwarding>>) -> Self {
        methods.services().calls.attach(methods, forwarding);
        Self(Arc::clone(methods))
    }

    /// Puts a cache in front of the other datacenters, for all backends of this server and for as long as its owner keeps it. Only the
    /// first call counts.
    pub fn attach_cache(&self, cache: &Arc<dyn DatacenterCache>) {
        self.0.services().calls.attach_cache(cache);
    }

    /// Returns the backend of the server that `services` belong to. Outside a server it has the methods that need neither gossip nor Raft.
    pub fn of(services: &Arc<Services>) -> Self {
        Self(services.calls.methods().unwrap_or_else(|| Arc::new(Methods::standard(services, None))))
    }
}

impl Backend for ServerBackend {
    async fn call<M: Callable>(&self, origin: Origin, request: M::Request) -> Result<M::Reply, CallError> {
        Ok(call::<M>(&self.0.services().calls, Some(&self.0), origin, request).await?)
    }
}

impl EncodedBackend for ServerBackend {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        let info = call_info(call.method, call.method_index, call.origin);
        Box::pin(async move {
            // Boxed, so that a parked query does not keep the state of the steps before it.
            let answer = Box::pin(answer_encoded(&self.0, info, call)).await?;
            Ok(reply_bytes(answer).await.map_err(Failure::from)?)
        })
    }
}

/// Tries an encoded call on this server within its budget, and forwards it if it must be.
async fn answer_encoded(methods: &Arc<Methods>, info: CallInfo, call: EncodedCall) -> Result<Answer, Failure> {
    let body = &call.body;
    let mut work = work_of(info.method, info.method_index, body.len());
    let handled = match work.begin(|| attempt_and_encode(methods, info, body)) {
        Some(Attempt::Ready(result)) => result,
        begun => {
            let begun = begun.map(Attempt::boxed);
            let start = || {
                let (methods, body) = (Arc::clone(methods), body.clone());
                let answer = async move { attempt_and_encode(&methods, info, &body).outcome().await };
                keep_record(Span::current().instrument(answer).boxed())
            };
            work.complete_or_restart(begun, start).await
        }
    };
    match handled {
        Err(Failure::Forward(target)) => {
            methods.services().calls.forward_through_cache(target, methods, info, &call).outcome().await
        }
        handled => handled,
    }
}

/// Encoding a large reply is part of the call's work, so it happens within the budget.
fn attempt_and_encode(methods: &Methods, info: CallInfo, body: &[u8]) -> Attempt<Answer> {
    methods.attempt(Call::new(info, body)).map(|answer| match answer? {
        Answer::Now(Reply::Value(value)) => Ok(Answer::Now(Reply::Encoded(encoded(&*value)?))),
        answer => Ok(answer),
    })
}

fn work_of(row: &MethodRow, index: u16, request_bytes: usize) -> Work {
    if row.changes_nothing() { Work::read(index, request_bytes) } else { Work::write(index, request_bytes) }
}

/// Tries a call on this server, and forwards it if it must be. Without `methods`, the connected [`Entrance`](crate::Entrance) does both.
pub(super) async fn call<M: Callable>(
    calls: &OwnCalls,
    methods: Option<&Arc<Methods>>,
    origin: Origin,
    request: M::Request,
) -> Result<M::Reply, Failure> {
    let request = Arc::new(Typed::<M>(request));
    match start(calls, methods, call_info(M::ROW, M::INDEX, origin), request).outcome().await? {
        Replied::Typed(reply) => match reply.downcast() {
            Ok(reply) => Ok(*reply),
            Err(_) => Err(Fault::answer("the handler's reply is not of its method's type").into()),
        },
        Replied::Encoded(reply) => Ok(proconsul_msgpack::from_bytes(&reply).map_err(undecodable_reply)?),
    }
}

#[cold]
fn undecodable_reply(error: DecodeError) -> Fault {
    Fault::answer(error.to_string())
}

/// A typed request, without its type.
trait AnyRequest: Send + Sync {
    fn encoded(&self) -> Result<Bytes, Fault>;

    /// Passes the request to its handler. `None` if the handler needs the encoded request.
    fn attempt(&self, methods: &Methods, info: &CallInfo) -> Option<Attempt<Response>>;
}

struct Typed<M: Method>(M::Request);

impl<M: Callable> AnyRequest for Typed<M> {
    fn encoded(&self) -> Result<Bytes, Fault> {
        encoded(&self.0)
    }

    fn attempt(&self, methods: &Methods, info: &CallInfo) -> Option<Attempt<Response>> {
        let blocks = self.0.query_options().is_some_and(|options| options.min_query_index > 0);
        let endpoint = methods.typed::<M>().filter(|_| !blocks)?;
        Some(endpoint.attempt(&|| Ok(self.0.clone()), None, info))
    }
}

/// Reply to a typed call.
enum Replied {
    Typed(Box<dyn Any + Send>),
    Encoded(Bytes),
}

/// Starts the call on the caller's thread. A read that proves costly starts again on the pool.
#[inline(never)]
fn start(
    calls: &OwnCalls,
    methods: Option<&Arc<Methods>>,
    info: CallInfo,
    request: Arc<dyn AnyRequest>,
) -> Attempt<Replied> {
    let Some(methods) = methods else {
        let answer = request.encoded().map_or_else(Attempt::failed, |body| calls.through_entrance(info, &body));
        return Attempt::pending(async { Ok(Replied::Encoded(reply_bytes(answer.outcome().await?).await?)) });
    };
    let mut work = work_of(info.method, info.method_index, 0);
    let begun = match work.begin(|| attempt(methods, info, &*request)) {
        Some(Attempt::Ready(Ok(Response::Typed(reply)))) => return Attempt::Ready(Ok(Replied::Typed(reply))),
        begun => begun,
    };
    let (calls, methods) = (calls.clone(), Arc::clone(methods));
    Attempt::pending(async move {
        let restart = || {
            let (methods, request) = (Arc::clone(&methods), Arc::clone(&request));
            let response = async move { attempt(&methods, info, &*request).outcome().await };
            keep_record(Span::current().instrument(response).boxed())
        };
        let handled = match begun {
            Some(Attempt::Ready(result)) => result,
            // Boxed, so that a parked query does not keep the state of this step.
            begun => Box::pin(work.complete_or_restart(begun.map(Attempt::boxed), restart)).await,
        };
        let answer = match handled {
            Ok(Response::Typed(reply)) => return Ok(Replied::Typed(reply)),
            Ok(Response::Wire(answer)) => answer,
            Err(Failure::Forward(target)) => {
                let mut origin = Origin::client(info.peer);
                origin.deadline = info.deadline;
                let call = EncodedCall::from_row(info.method, info.method_index, origin, request.encoded()?);
                calls.forward_through_cache(target, &methods, info, &call).outcome().await?
            }
            Err(refused) => return Err(refused),
        };
        Ok(Replied::Encoded(reply_bytes(answer).await?))
    })
}

fn attempt(methods: &Methods, info: CallInfo, request: &dyn AnyRequest) -> Attempt<Response> {
    request.attempt(methods, &info).unwrap_or_else(|| match request.encoded() {
        Ok(body) => methods.attempt(Call::new(info, &body)).map(|answer| answer.map(Response::Wire)),
        Err(fault) => Attempt::failed(fault),
    })
}

pub(crate) fn call_info(method: &'static MethodRow, method_index: u16, origin: Origin) -> CallInfo {
    CallInfo { method, method_index, peer: origin.peer, received: Instant::now(), deadline: origin.deadline }
}

/// Returns the encoded reply. A blocking query is parked until it has one.
pub(crate) async fn reply_bytes(answer: Answer) -> Result<Bytes, Fault> {
    let parking = match answer {
        Answer::Now(Reply::Encoded(reply)) => return Ok(reply),
        Answer::Now(Reply::Value(value)) => return encoded(&*value),
        Answer::Later(parking) => parking,
    };
    let (sender, receiver) = oneshot::channel();
    let parked = parking.park(reply_to(Arc::new(ReplySender(Mutex::new(Some(sender)))), 0));
    let reply = receiver.await.map_err(|_| WireText::SHUTTING_DOWN)?;
    parked.done(reply.is_ok());
    reply
}

/// Takes the place of a connection for one parked query.
struct ReplySender(Mutex<Option<oneshot::Sender<Result<Bytes, Fault>>>>);

impl SendAnswer for ReplySender {
    fn send(&self, _: u64, reply: Result<Bytes, Fault>) {
        if let Some(sender) = self.0.lock().take() {
            let _caller_went = sender.send(reply);
        }
    }
}
