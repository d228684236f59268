//! net/rpc calls, from their connection through the user's layers to their handlers.
use std::{
    collections::BTreeMap,
    future::ready,
    sync::Arc,
    task::{self, Poll},
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_layers::{RpcType, Stack, StackLayer, Trace, TraceLayer};
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Registry, server::Server};
use proconsul_router::ErrorChain;
use proconsul_trace::Span;
use proconsul_types::{Listener, MethodRow, Operation, Secret, Stop};
use tokio::sync::watch;
use tower_layer::Layer;

use super::incoming::{Incoming, Request};
use crate::{
    BuildError, Context, Limits, Method, Next,
    context::Caller,
    error_texts,
    layers::{Reply, Stopped},
    method::{Handler, NoArgument},
};

/// The method by which a router tests a server.
const PING: &str = "Status.Ping";

/// The net/rpc side of a server.
pub(super) struct NetRpc {
    server: Server<()>,
    stack: StackLayer,
    methods: Arc<Methods>,
}

struct Methods {
    /// In the order of the rows.
    handlers: Vec<Handler>,
    /// The built-in ping comes after the user's methods, and does not pass the layers: a refused ping would make a server look lost.
    of_the_user: usize,
    layers: Option<Next<Incoming>>,
    stop: watch::Receiver<Stop>,
}

impl NetRpc {
    pub(super) fn new(
        mut methods: Vec<Method>,
        layers: Option<Next<Incoming>>,
        limits: Limits,
        stop: watch::Receiver<Stop>,
    ) -> Result<Self, BuildError> {
        for (position, method) in methods.iter().enumerate() {
            if !method.name.contains('.') {
                return Err(BuildError::MethodName(method.name));
            }
            if methods[..position].iter().any(|earlier| earlier.name == method.name) {
                return Err(BuildError::DuplicateMethod(method.name));
            }
        }
        let of_the_user = methods.len();
        if methods.iter().all(|method| method.name != PING) {
            methods.push(Method::repeatable(PING, |_, _: NoArgument| ready(Ok(NoArgument))));
        }
        let rows = rows(&methods);
        let handlers = methods.into_iter().map(|method| method.handler).collect();
        Ok(Self {
            server: Server::new((), Arc::new(Registry::new(rows, Listener::Rpc)), limits),
            stack: StackLayer::new(rows.len(), RpcType::NetRpc, Arc::default(), Arc::default()),
            methods: Arc::new(Methods { handlers, of_the_user, layers, stop }),
        })
    }

    /// Returns the server for the connection of `caller`.
    pub(super) fn server_for(&self, caller: Caller) -> Server<Trace<Stack<Dispatch>>> {
        let stack = self.stack.layer(Dispatch { methods: Arc::clone(&self.methods), caller });
        self.server.with_service(TraceLayer::new(RpcType::NetRpc).layer(stack))
    }
}

/// Returns the table of these methods. A table must be `'static`, so each distinct one is allocated once and never freed.
fn rows(methods: &[Method]) -> &'static [MethodRow] {
    type Key = Vec<(&'static str, bool)>;
    static TABLES: Mutex<BTreeMap<Key, &[MethodRow]>> = Mutex::new(BTreeMap::new());
    let key: Key = methods.iter().map(|method| (method.name, method.is_repeatable)).collect();
    TABLES.lock().entry(key).or_insert_with_key(|key| {
        let row = |&(name, is_repeatable): &(&'static str, bool)| MethodRow {
            operation: if is_repeatable { Operation::Read } else { Operation::Write },
            ..MethodRow::bare(name)
        };
        key.iter().map(row).collect::<Vec<_>>().leak()
    })
}

/// The service of one connection, behind the layers that every server has.
#[derive(Clone)]
pub(super) struct Dispatch {
    methods: Arc<Methods>,
    caller: Caller,
}

impl tower_service::Service<Call<'_>> for Dispatch {
    type Response = Answer;
    type Error = Fault;
    type Future = HandlerFuture;

    /// Is always ready. Each call waits for the user's layers by itself, and the streams of a session bound the number of such calls.
    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Fault>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call<'_>) -> HandlerFuture {
        let index = usize::from(call.info.method_index);
        let Some(handler) = self.methods.handlers.get(index) else {
            return HandlerFuture::ready(Err(error_texts::refused("the method has no handler")));
        };
        let context = Context {
            method: call.info.method.name.into(),
            caller: self.caller.clone(),
            is_repeatable: call.info.method.operation == Operation::Read,
            deadline: call.info.deadline.map(Into::into),
            token: call.token().and_then(|token| str::from_utf8(token.as_bytes()).ok().map(Secret::new)),
            values: Vec::new(),
        };
        match handler {
            Handler::Call(start) if self.methods.layers.is_none() || index >= self.methods.of_the_user => {
                start(context, call.body)
            }
            _ => {
                HandlerFuture::pending(Arc::clone(&self.methods).respond(handler.clone(), context, call.body_to_keep()))
            }
        }
    }
}

impl Methods {
    async fn respond(self: Arc<Self>, handler: Handler, context: Context, body: Bytes) -> Result<Answer, Fault> {
        let reply = match self.run(&handler, &context, &body).await? {
            // A blocking query waits outside the layers, so that it uses up neither their time nor their permits.
            Reply::Watched(subscription) if !subscription.has_news() => {
                let mut stop = self.stop.clone();
                tokio::select! {
                    () = Span::child("blocking query").instrument(subscription.wait()) => {}
                    _ = stop.wait_for(|stop| *stop != Stop::No) => {}
                }
                // The caller may have lost its permission meanwhile.
                self.run(&handler, &context, &body).await?
            }
            reply => reply,
        };
        let reply = match reply {
            Reply::NetRpc(reply) => reply,
            Reply::Watched(subscription) => subscription.reply()?,
            #[cfg(feature = "grpc")]
            Reply::Grpc(_) => return Err(error_texts::aborted(crate::layers::FOREIGN_RESPONSE)),
        };
        Ok(Answer::Now(proconsul_netrpc::Reply::Encoded(reply)))
    }

    async fn run(&self, handler: &Handler, context: &Context, body: &Bytes) -> Result<Reply, Fault> {
        let request = Request::NetRpc(handler.clone(), body.clone());
        // Boxed, because this future would otherwise be most of the memory of a waiting query.
        let Stopped { error, passes } =
            match Box::pin(Incoming::run(self.layers.clone(), context.clone(), request)).await {
                Ok(response) => return Ok(response.0),
                Err(stopped) => stopped,
            };
        Err(match error.downcast::<Fault>() {
            Ok(fault) => *fault,
            Err(error) if passes == 0 => error_texts::refused(ErrorChain(&*error)),
            Err(error) => error_texts::aborted(ErrorChain(&*error)),
        })
    }
}
