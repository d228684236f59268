//! Serves net/rpc calls: takes each from its connection, through authorization (the guard) and the user's tower layers, to its handler.
//!
//! ```text
//! the connection's task:  header ─▶ metrics, span, panic, deadline  ─▶ guard ─┐                      ┌─▶ one write for many replies
//! the call's task:                                                            └▶ layers ─▶ decode ─▶ handler ─▶ encode
//! ```
//!
//! The steps from `layers` to `encode` are a single future. It is spawned as a task, unless the user has marked the method as inline, in
//! which case the connection's task polls it. The deadline and the caller's cancellation are enforced in the connection's task, so they
//! take effect even while a spawned handler is busy computing. If a connection has only one call in flight, the call's task also polls the
//! connection once when it has finished, and so writes the reply itself.
mod measured; // metrics by method and status
mod memory; // counts requests against the server's memory limit
mod request; // a request on its way through the layers
mod streams; // streaming calls
mod tasks; // the tasks of calls

use std::{
    collections::BTreeMap,
    convert::identity,
    future::ready,
    pin::Pin,
    sync::{Arc, LazyLock},
    task::{self, Poll},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use proconsul_layers::internal::{ConnectionMemory, RpcType, Stack, StackLayer};
use proconsul_netrpc::{
    Answer, Call, Fault, Park, Parked, Registry, ReplyTo,
    internal::{Arity, CallExt as _, FaultExt as _, Form, RegistryExt as _, ReplyToExt as _, ServerExt as _},
    server::Server,
};
use proconsul_trace::Span;
use proconsul_types::{Listener, MethodRow, Operation, Stop};
use tokio::sync::watch;
use tower_layer::Layer;

pub(crate) use self::request::NetRpcRequest;
pub use self::streams::Requests;
use self::{
    measured::{Measured, Series},
    memory::CallCharge,
    request::outcome,
    streams::{Allowance, StreamCall},
    tasks::{ConnectionTasks, RespondingTask, ServerTasks},
};
use crate::{
    BuildError, Context, Incoming, Limits, MESSAGE_BYTES_MAX, Method, Next, Schema,
    context::{Caller, RequestHead},
    error_texts,
    layers::{FOREIGN_RESPONSE, Reply},
    method::{HandlerFailure, NoArgument, Returns},
    schema::SCHEMA_METHOD,
};

/// Default of [`ServerBuilder::netrpc_streams_max`](crate::ServerBuilder::netrpc_streams_max).
const STREAMS_MAX: usize = 1024;

/// The method that clients call to check a server's health.
const PING: &str = "Status.Ping";

/// The builder's settings for net/rpc.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) message_bytes_max: usize,
    pub(super) streams_max: usize,
    pub(super) has_schema: bool,
    /// The net/rpc and gRPC methods whose calls run in their connection's task instead of a spawned task.
    pub(super) inline: super::inline::InlineNames,
    /// The server-wide budget for the memory of requests. gRPC uses the same budget.
    pub(super) memory: Arc<proconsul_layers::internal::RequestMemory>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            message_bytes_max: MESSAGE_BYTES_MAX,
            streams_max: STREAMS_MAX,
            has_schema: true,
            inline: Default::default(),
            memory: Arc::default(),
        }
    }
}

/// What all net/rpc connections of a server share: the protocol's server, the built-in middleware and the methods with their handlers.
pub(super) struct NetRpc {
    server: Server<()>,
    stack: StackLayer,
    methods: Arc<Methods>,
}

struct Methods {
    /// The methods with their handlers, indexed by the `method_index` of an incoming call.
    ///
    /// The built-in ping has the index after the last handler. It bypasses the user's tower layers, because a client would consider the
    /// server down if a layer rejected the ping.
    handlers: Vec<Arc<Method>>,
    settings: Settings,
    /// Returns whether the named service is serving, where the empty name stands for the whole server.
    ///
    /// The built-in ping reports the result, so that clients prefer other servers while this one is not serving.
    is_serving: Box<dyn Fn(&str) -> bool + Send + Sync>,
    layers: Option<Next<Incoming>>,
    stop: watch::Receiver<Stop>,
    tasks: ServerTasks,
    series: Arc<Series>,
}

impl NetRpc {
    pub(super) fn new(
        mut methods: Vec<Method>,
        layers: Option<Next<Incoming>>,
        limits: Limits,
        settings: Settings,
        is_serving: Box<dyn Fn(&str) -> bool + Send + Sync>,
        stop: watch::Receiver<Stop>,
    ) -> Result<Self, BuildError> {
        for (position, method) in methods.iter().enumerate() {
            if !method.name().contains('.') {
                return Err(BuildError::MethodName(method.name()));
            }
            if method.name() == PING {
                tracing::warn!(
                    "clients call {PING} to test a server, about once a second, and so run this handler: rename it if it has another purpose"
                );
            }
            if methods[..position].iter().any(|earlier| earlier.name() == method.name()) {
                return Err(BuildError::DuplicateMethod(method.name()));
            }
        }
        if settings.has_schema && methods.iter().all(|method| method.name() != SCHEMA_METHOD) {
            methods.push(schema_of(&methods));
        }
        for method in &mut methods {
            let (service, name) = method.name().rsplit_once('.').unwrap_or_default();
            method.is_inline |= settings.inline.contains(service, name);
        }
        let rows = rows(&methods);
        let series = Series::new(&methods);
        let of_refusals = Arc::clone(&series);
        let handlers = methods.into_iter().map(Arc::new).collect();
        let registry = Registry::new(rows, Listener::Rpc).for_own_services(settings.message_bytes_max);
        Ok(Self {
            server: Server::new((), Arc::new(registry), limits)
                .always_ready()
                .on_refusal(move |method, text| of_refusals.record_refusal(method, text)),
            stack: StackLayer::new(rows.len(), RpcType::NetRpc, Arc::default(), Arc::default()),
            methods: Arc::new(Methods {
                handlers,
                settings,
                is_serving,
                layers,
                stop,
                tasks: ServerTasks::default(),
                series,
            }),
        })
    }

    /// Waits until the tasks of all calls have dropped their handlers.
    pub(super) async fn calls_ended(&self) {
        self.methods.tasks.ended().await;
    }

    /// Creates the net/rpc server that serves one connection, whose peer is `caller`.
    pub(super) fn server_for(&self, caller: Caller) -> Server<Measured<Stack<Dispatch>>> {
        let memory = self.methods.settings.memory.connection();
        let account = memory::account(memory.clone(), self.methods.settings.message_bytes_max);
        let inner = self.stack.layer(Dispatch {
            methods: Arc::clone(&self.methods),
            caller,
            allowance: None,
            tasks: None,
            memory,
        });
        self.server.with_service(Measured { inner, series: Arc::clone(&self.methods.series) }).with_memory(account)
    }
}

/// Returns the built-in method `Rpc.Schema`, which describes `methods`. The schema is computed lazily, when that method is first called.
fn schema_of(methods: &[Method]) -> Method {
    let signatures: Vec<_> = methods.iter().map(|method| method.signature).collect();
    let text = LazyLock::new(move || Schema::of_methods(&signatures).to_string());
    Method::repeatable(SCHEMA_METHOD, move |_, _: NoArgument| ready(Ok(String::clone(&text))))
}

/// Returns the method table for `methods`, plus the built-in ping.
///
/// The table must be `'static`, so it is leaked. Tables are interned, so that starting the same server repeatedly does not leak more
/// memory.
fn rows(methods: &[Method]) -> &'static [MethodRow] {
    type Key = Vec<(&'static str, bool)>;
    static TABLES: Mutex<BTreeMap<Key, &[MethodRow]>> = Mutex::new(BTreeMap::new());
    let mut key: Key = methods.iter().map(|method| (method.name(), method.signature.is_repeatable)).collect();
    if key.iter().all(|(name, _)| *name != PING) {
        key.push((PING, true));
    }
    TABLES.lock().entry(key).or_insert_with_key(|key| {
        let row = |&(name, is_repeatable): &(&'static str, bool)| MethodRow {
            operation: if is_repeatable { Operation::Read } else { Operation::Write },
            ..MethodRow::bare(name)
        };
        key.iter().map(row).collect::<Vec<_>>().leak()
    })
}

/// The tower service that dispatches the calls of one connection. It runs inside the built-in layers, and starts the user's layers and the
/// handler.
#[derive(Clone)]
pub(super) struct Dispatch {
    methods: Arc<Methods>,
    caller: Caller,
    /// Limits the connection's open streaming calls. It is created when the first streaming call arrives.
    allowance: Option<Arc<Allowance>>,
    /// Spawns the tasks of the connection's calls. It is created when the first task is needed.
    tasks: Option<ConnectionTasks>,
    memory: ConnectionMemory,
}

/// The future of a call's response. The call either runs in its own task, or inline as a part of this future.
///
/// Keep this type small, because each built-in layer moves it.
pub(super) enum Dispatched {
    InTask(RespondingTask),
    Inline(BoxFuture<'static, Result<Answer, Fault>>),
}

impl Future for Dispatched {
    type Output = Result<Answer, Fault>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Self::InTask(task) => task.poll_unpin(cx),
            Self::Inline(responding) => responding.poll_unpin(cx),
        }
    }
}

impl tower_service::Service<Call<'_>> for Dispatch {
    type Response = Answer;
    type Error = Fault;
    type Future = Dispatched;

    /// Always returns ready. Each call waits separately until the user's layers are ready, and the limit on a yamux session's streams
    /// bounds how many calls can wait.
    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Fault>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call<'_>) -> Dispatched {
        self.start(call).unwrap_or_else(|fault| Dispatched::Inline(ready(Err(fault)).boxed()))
    }
}

impl Dispatch {
    fn start(&mut self, call: Call<'_>) -> Result<Dispatched, Fault> {
        let Some(method) = self.methods.handlers.get(usize::from(call.info.method_index)) else {
            return Ok(Dispatched::Inline(ready(self.methods.ping()).boxed()));
        };
        self.caller.check_trusted().map_err(error_texts::refused)?;
        let Form { arguments, streams } = call.form();
        if streams != method.signature.streams() {
            return Err(other_streams(method, streams));
        }
        let context = Context {
            head: RequestHead::NetRpc {
                method: call.info.method.name,
                token: call.token_text(),
                metadata: call.take_metadata(),
            },
            caller: self.caller.clone(),
            is_repeatable: call.info.method.operation == Operation::Read,
            deadline: call.info.deadline.map(Into::into),
            values: Vec::new(),
        };
        context.authorize().map_err(error_texts::refused)?;
        let message_bytes_max = self.methods.settings.message_bytes_max;
        let charge = Some(CallCharge::new(&self.memory, &call, &context)?);
        let body = call.body_to_keep();
        let mut request = NetRpcRequest {
            method: Arc::clone(method),
            body,
            requests: Requests::default(),
            message_bytes_max,
            charge,
        };
        let methods = Arc::clone(&self.methods);
        if streams != 0 {
            let allowance = self.allowance.get_or_insert_with(|| Allowance::new(&methods.settings));
            let stream;
            (stream, request.requests) = StreamCall::admit(allowance, method, call.info.method, context.deadline)?;
            let opening = stream.start(
                self.tasks.get_or_insert_with(|| self.methods.tasks.for_connection()),
                self.methods.series.of(call.info.method_index).cloned(),
                call.info.received,
                context.revoked(),
                methods.respond(request, arguments, context, identity).boxed(),
            );
            return Ok(Dispatched::Inline(Box::pin(
                opening.map(|opened| opened.or_else(|failure| answer(Err(failure)))),
            )));
        }
        let responding = methods.respond(request, arguments, context, answer);
        if method.is_inline {
            return Ok(Dispatched::Inline(responding.boxed()));
        }
        let tasks = self.tasks.get_or_insert_with(|| self.methods.tasks.for_connection());
        Ok(Dispatched::InTask(tasks.spawn_responding(responding)))
    }
}

impl Methods {
    fn ping(&self) -> Result<Answer, Fault> {
        if !(self.is_serving)("") {
            return Err(Fault::answer("rpc: not serving"));
        }
        let mut services: Vec<_> = self.handlers.iter().filter_map(|it| Some(it.name().rsplit_once('.')?.0)).collect();
        services.dedup();
        services.retain(|service| !(self.is_serving)(service));
        if !services.is_empty() {
            let report = BTreeMap::from([(proconsul_router::internal::NOT_SERVING_KEY, services)]);
            return Ok(Answer::Now(proconsul_netrpc::Reply::value(report)));
        }
        Ok(Answer::Now(proconsul_netrpc::Reply::value(NoArgument)))
    }

    /// Returns a future that runs a whole call: it prepares the request, runs the layers and the handler, and converts the result with
    /// `finish`.
    ///
    /// The request and its context are moved into the future unboxed. The call's task therefore makes the allocations that the layers need,
    /// and usually frees them in the same poll. That is faster, because freeing memory on another thread takes a lock in the allocator.
    #[expect(
        clippy::manual_async_fn,
        reason = "an `async fn` would keep its arguments twice, and tokio moves it often"
    )]
    fn respond<T>(
        self: Arc<Self>,
        mut request: NetRpcRequest,
        arguments: Option<Arity>,
        context: Context,
        finish: impl FnOnce(Result<Reply, HandlerFailure>) -> T,
    ) -> impl Future<Output = T> {
        async move {
            if let Err(fault) = request.prepare(arguments, self.layers.is_some()) {
                return finish(Err(fault.into()));
            }
            if request.method.signature.returns == Returns::Watched {
                return finish(Box::pin(self.watch(request, context)).await);
            }
            finish(outcome(request.run(self.layers.as_ref(), context)).await)
        }
    }

    /// Serves one long poll of a watch. It runs the layers and the handler, waits for a change if the client is up to date, and then runs
    /// them again for the reply.
    async fn watch(&self, mut request: NetRpcRequest, context: Context) -> Result<Reply, HandlerFailure> {
        // The handler may run twice, before and after the wait for a change. Only the run before the wait counts against the request memory
        // limit, so that a long poll does not count while it waits.
        let charge = request.charge.take();
        let run =
            |charge| outcome(NetRpcRequest { charge, ..request.again() }.run(self.layers.as_ref(), context.clone()));
        let subscription = match run(charge).await? {
            Reply::Watched(subscription) if !subscription.has_news() => subscription,
            reply => return Ok(reply),
        };
        // Wait for a change after the user's tower layers have returned, so that a long poll neither triggers a timeout layer nor occupies
        // a slot of a concurrency limit. `permitted` is the value from before the wait, which the caller has already been authorized to
        // see.
        let permitted = subscription.reply();
        let mut stop = self.stop.clone();
        tokio::select! {
            () = Span::child("blocking query").instrument(subscription.wait()) => {}
            _ = stop.wait_for(|stop| *stop != Stop::No) => {}
            _ = context.revoked() => {}
        }
        // The caller may have lost its permission while this long poll waited for a change. A rejection would wrongly claim that the
        // handler has not run. So reply with the value from before the wait (`permitted`), and let the caller's next poll be rejected.
        if context.authorize().is_err() {
            return Ok(Reply::NetRpc(permitted?));
        }
        match run(None).await {
            Err(failure) if failure.fault.is_refusal() => Ok(Reply::NetRpc(permitted?)),
            result => result,
        }
    }
}

/// Returns the error that rejects a call if the caller and the server disagree on whether the method streams its requests or its replies.
fn other_streams(method: &Method, expected: u8) -> Fault {
    let in_words = |streams| match streams {
        0 => "no stream",
        Form::REPLIES => "a stream of replies",
        Form::REQUESTS => "a stream of requests",
        _ => "streams of requests and of replies",
    };
    let own = method.signature.streams();
    error_texts::refused(format_args!(
        "{} has {} (Streams: {own}), but the caller expects {} (Streams: {expected})",
        method.name(),
        in_words(own),
        in_words(expected)
    ))
}

/// Converts the result of a unary call to its response.
#[inline]
fn answer(result: Result<Reply, HandlerFailure>) -> Result<Answer, Fault> {
    use proconsul_netrpc::Reply::Encoded;
    match result {
        Ok(Reply::NetRpc(reply)) => Ok(Answer::Now(Encoded(reply))),
        Ok(Reply::Watched(subscription)) => Ok(Answer::Now(Encoded(subscription.reply()?))),
        Ok(_) => Err(error_texts::aborted(FOREIGN_RESPONSE)),
        Err(HandlerFailure { fault, value: None }) => Err(fault),
        Err(HandlerFailure { fault, value: Some(value) }) => Ok(Answer::Later(Box::new(TypedFailure(fault, value)))),
    }
}

/// A typed error: the error's text together with its encoded value.
///
/// An immediate error response, a [`Fault`], can carry only text. The interface for deferred responses (`Park`) can also send a body, so
/// this type uses that interface, but responds without delay.
struct TypedFailure(Fault, Bytes);

impl Park for TypedFailure {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        to.fail_with(self.0.clone(), self.1.clone());
        self
    }
}

impl Parked for TypedFailure {
    fn done(self: Box<Self>, _ok: bool) {}
}
