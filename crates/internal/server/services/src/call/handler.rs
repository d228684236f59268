//! The three forms of a handler: [`query`](super::query), [`write()`] and [`future`].
use std::{any::Any, sync::Arc, time::Instant};

use bytes::Bytes;
use metrics::Histogram;
use proconsul_netrpc::{Answer, Encode, Fault, Reply, encoded};
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{Method, RpcInfo};
use proconsul_types::internal::metric::Metric;
use serde::{Serialize, de::DeserializeOwned};

use super::{Attempt, Failure};
use crate::{Caller, Context, Rights, Services, acl::authorize};

/// Method that a server can have a handler for. It is implemented for every such [`Method`].
pub trait Servable:
    Method<Request: DeserializeOwned + RpcInfo + Send + 'static, Reply: Serialize + Send + 'static> + 'static
{
}

impl<M> Servable for M where
    M: Method<Request: DeserializeOwned + RpcInfo + Send + 'static, Reply: Serialize + Send + 'static> + 'static
{
}

/// Decision of a method's [routing hook](Handler::routed).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Route {
    /// The request is unchanged, and the method's row chooses the server.
    AsSent,
    /// The hook has changed the request, which may now be for another datacenter. The row chooses the server.
    Rewritten,
    /// The leader handles the request, even if it allows a stale read.
    Leader,
    /// Any server of the request's datacenter handles it, even a server that has never heard of a leader.
    Datacenter,
    /// This server handles the request, whichever datacenter it names.
    Here,
}

/// Rejects, rewrites or redirects a request on every server that it reaches, before the server is chosen.
pub(super) type RoutingHook<M> = fn(&Services, &mut <M as Method>::Request) -> Result<Route, Fault>;
type Encoder<M> = fn(&<M as Method>::Request) -> Result<Bytes, Fault>;
type ArgumentCheck<M> = Box<dyn Fn(&<M as Method>::Request) -> Option<Fault> + Send + Sync>;

/// Code that handles the method `M`, with the ways in which the method differs from its row. Register it with
/// [`Methods::add`](super::Methods::add).
pub struct Handler<M: Method> {
    pub(super) form: Box<dyn Form<M>>,
    /// The encoder is kept here so that only methods with a hook compile one for their request.
    pub(super) hook: Option<(RoutingHook<M>, Encoder<M>)>,
    pub(super) needs_acls: bool,
    pub(super) needs_token: bool,
    pub(super) argument_check: Option<ArgumentCheck<M>>,
    pub(super) timer: Option<Histogram>,
}

/// The part of a handler that runs once this server is chosen and the token is resolved.
pub(crate) trait Form<M: Method>: Send + Sync {
    /// Runs first in every call, before the request is decoded.
    fn arrive(&self, _: &Context) {}

    /// False if this request's token is not resolved.
    fn needs_token(&self, _: &M::Request) -> bool {
        true
    }

    fn run(&self, call: Admitted<'_>, request: M::Request) -> Attempt<Response>;
}

/// Call that this server handles.
pub(crate) struct Admitted<'a> {
    pub(crate) services: &'a Arc<Services>,
    pub(crate) rights: Rights,
    pub(crate) deadline: Option<Instant>,
    /// The encoded request, by which queries are cached and parked. A typed call that does not block has none.
    pub(crate) body: Option<&'a [u8]>,
}

/// Successful result of a handler.
///
/// It does not name the reply's type, so that the code between a handler and its caller is compiled once for all methods.
pub(crate) enum Response {
    Typed(Box<dyn AnyReply>),
    /// A reply in the form for net/rpc: cached, parked, or received from another server.
    Wire(Answer),
}

/// A reply that net/rpc encodes, and that a typed caller takes back as its type.
pub(crate) trait AnyReply: Encode + Any + Send {}

impl<R: Serialize + Send + 'static> AnyReply for R {}

impl Response {
    /// Wraps the reply of a handler's method.
    #[inline]
    pub(crate) fn typed(reply: impl Serialize + Send + 'static) -> Self {
        Self::Typed(Box::new(reply))
    }

    #[inline]
    pub(super) fn into_answer(self) -> Answer {
        match self {
            Self::Typed(reply) => Answer::Now(Reply::Value(reply)),
            Self::Wire(answer) => answer,
        }
    }
}

impl<M: Servable> Handler<M> {
    pub(crate) fn new(form: impl Form<M> + 'static) -> Self {
        let form = Box::new(form);
        Self { form, hook: None, needs_acls: false, needs_token: true, argument_check: None, timer: None }
    }

    /// Lets `hook` reject, rewrite or redirect each request before the server is chosen.
    #[must_use]
    pub fn routed(self, hook: fn(&Services, &mut M::Request) -> Result<Route, Fault>) -> Self
    where
        M::Request: Serialize,
    {
        Self { hook: Some((hook, |request| encoded(request))), ..self }
    }

    /// Rejects every call while ACLs are disabled, before the routing hook runs.
    #[must_use]
    pub fn only_with_acls(self) -> Self {
        Self { needs_acls: true, ..self }
    }

    /// Leaves the token unresolved, so that an unknown token is no error. The handler gets permissions that allow nothing. This is for
    /// public methods, and for handlers that call [`Context::rights`] at the point where Consul resolves the token.
    #[must_use]
    pub fn without_token(self) -> Self {
        Self { needs_token: false, ..self }
    }

    /// Reports a bad argument in preference to any other error, such as an unknown token, as Consul does for this method. `check` runs
    /// only after a call has failed, so the handler must make the same check.
    #[must_use]
    pub(crate) fn arguments_first<Checked: 'static, Refusal: Into<Fault> + 'static>(
        self,
        check: fn(&M::Request) -> Result<Checked, Refusal>,
    ) -> Self {
        Self { argument_check: Some(Box::new(move |request| check(request).err().map(Into::into))), ..self }
    }

    /// Records the milliseconds that each call takes on this server, whatever its result.
    #[must_use]
    pub fn timed(self, metric: &'static Metric) -> Self {
        Self { timer: Some(metrics::histogram!(metric.name)), ..self }
    }
}

/// Reason why a write appends nothing: `Ok` is a reply that needs no log entry, `Err` is the error.
pub type Refused<Reply> = Result<Reply, Fault>;

/// Creates the handler of a method that appends one log entry. `prepare` checks the request and makes the entry. The entry is authorized
/// by the records that it changes, and appended. `finish` converts its outcome to the reply.
pub fn write<M: Servable>(
    prepare: impl Fn(Caller<'_>, M::Request) -> Result<Entry, Refused<M::Reply>> + Send + Sync + 'static,
    finish: fn(Outcome) -> Result<M::Reply, Fault>,
) -> Handler<M> {
    write_with(move |caller, request| match prepare(caller, request) {
        Ok(entry) => authorize::append(caller, entry).map(move |outcome| Ok(Response::typed(finish(outcome?)?))),
        Err(refused) => Attempt::Ready(refused.map(Response::typed).map_err(Failure::from)),
    })
}

/// Like [`write()`], for a method that appends its entry itself, through [`authorize`].
pub(crate) fn write_with<M: Servable>(
    append: impl Fn(Caller<'_>, M::Request) -> Attempt<Response> + Send + Sync + 'static,
) -> Handler<M> {
    Handler::new(Write(append))
}

struct Write<F>(F);

impl<M: Method, F: Fn(Caller<'_>, M::Request) -> Attempt<Response> + Send + Sync> Form<M> for Write<F> {
    fn arrive(&self, context: &Context) {
        context.log.guarded().inspect(|log| log.wait_for_turn());
    }

    fn run(&self, call: Admitted<'_>, request: M::Request) -> Attempt<Response> {
        (self.0)(Caller { context: &call.services.context, rights: &call.rights }, request)
    }
}

/// Creates the handler of a method that waits for several log entries, for other servers or for outside services. The future is dropped
/// when the client disconnects. If it fails with [`Failure::NOT_LEADER`], the next leader runs the call from its start.
pub fn future<M: Servable, Fut, Error>(
    run: impl Fn(Arc<Services>, Rights, M::Request) -> Fut + Send + Sync + 'static,
) -> Handler<M>
where
    Fut: Future<Output = Result<M::Reply, Error>> + Send + 'static,
    Error: Into<Failure>,
{
    use futures_util::FutureExt;
    asynchronous(move |call, request| {
        let reply = run(Arc::clone(call.services), call.rights, request);
        Attempt::pending(reply.map(|reply| reply.map(Response::typed).map_err(Into::into)))
    })
}

/// Shorthand for a [`future`] that is ready at once. The call is answered in its connection's turn, and no future is allocated.
pub fn immediate<M: Servable>(
    run: impl Fn(Caller<'_>, M::Request) -> Result<M::Reply, Fault> + Send + Sync + 'static,
) -> Handler<M> {
    asynchronous(move |call, request| {
        let reply = run(Caller { context: &call.services.context, rights: &call.rights }, request);
        Attempt::Ready(reply.map(Response::typed).map_err(Failure::from))
    })
}

fn asynchronous<M: Servable>(
    start: impl Fn(Admitted<'_>, M::Request) -> Attempt<Response> + Send + Sync + 'static,
) -> Handler<M> {
    Handler::new(Async(start))
}

/// The async form: a function whose attempt is ready or pending.
struct Async<F>(F);

impl<M: Method, F: Fn(Admitted<'_>, M::Request) -> Attempt<Response> + Send + Sync> Form<M> for Async<F> {
    fn run(&self, call: Admitted<'_>, request: M::Request) -> Attempt<Response> {
        (self.0)(call, request)
    }
}
