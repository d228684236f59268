//! Handlers by method.
use std::{any::Any, sync::Arc};

use proconsul_msgpack::{DecodeError, GoStr};
use proconsul_netrpc::{self as netrpc, Answer, Call, Fault, HandlerFuture, Registry, Unknown};
use proconsul_structs::{RpcInfo, Token};

use super::{Attempt, Handler, Servable, decode::decode_request, endpoint::Endpoint};
use crate::{Context, Services};

/// The handlers of one server, by the index of their method.
pub struct Methods {
    services: Arc<Services>,
    endpoints: Vec<Option<Box<dyn AnyEndpoint>>>,
}

impl Methods {
    /// Creates a table without handlers.
    pub fn new(services: &Arc<Services>) -> Self {
        Self { services: Arc::clone(services), endpoints: Vec::new() }
    }

    /// Returns the context that the handlers run with.
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    /// Registers the handler of the method `M`, in place of an earlier one.
    ///
    /// ```
    /// use proconsul_services::call::{Handler, Methods};
    /// use proconsul_structs::methods::kvs::{Get, List};
    /// fn register(methods: &mut Methods, handler: Handler<Get>) {
    ///     methods.add::<Get>(handler);
    /// }
    /// ```
    ///
    /// The handler of another method does not compile, even if the two methods have the same request and reply:
    ///
    /// ```compile_fail,E0308
    /// use proconsul_services::call::{Handler, Methods};
    /// use proconsul_structs::methods::kvs::{Get, List};
    /// fn register(methods: &mut Methods, handler: Handler<Get>) {
    ///     methods.add::<List>(handler);
    /// }
    /// ```
    pub fn add<M: Servable>(&mut self, handler: Handler<M>) {
        self.set(M::INDEX, Box::new(Arc::new(Endpoint { services: Arc::clone(&self.services), handler })));
    }

    /// Registers a handler that reads the request's bytes itself, for an extension that the method's types do not describe. It is never
    /// forwarded, and no token is resolved for it.
    pub fn add_untyped(&mut self, index: u16, handler: impl netrpc::Handler + 'static) {
        self.set(index, Box::new(Untyped(handler)));
    }

    /// Decodes a request and tries the call on this server.
    #[inline]
    pub fn attempt(&self, call: Call<'_>) -> Attempt<Answer> {
        match self.get(call.info.method_index) {
            Some(endpoint) => endpoint.attempt_encoded(call),
            None => Attempt::failed(unknown_method(call)),
        }
    }

    /// Returns the datacenter and the token of a call that must be forwarded, by the decoder of its method. Any other decoder could be made
    /// to see other values than the handler does.
    ///
    /// # Errors
    /// The method has no typed handler, or the request does not decode.
    pub fn datacenter_and_token(&self, call: Call<'_>) -> Result<(GoStr, Token), Fault> {
        self.get(call.info.method_index).ok_or_else(|| unknown_method(call))?.datacenter_and_token(call)
    }

    /// Adds these handlers to a net/rpc registry. Its dispatch forwards nothing: a call for another server gets Consul's error text.
    pub fn install(self: &Arc<Self>, registry: &mut Registry) {
        for index in (0..).take(self.endpoints.len()).filter(|index| self.get(*index).is_some()) {
            registry.insert(index, Installed { methods: Arc::clone(self), index });
        }
    }

    /// Adds the handlers that `register` makes to a net/rpc registry.
    pub(crate) fn install_with(services: &Arc<Services>, registry: &mut Registry, register: impl FnOnce(&mut Self)) {
        let mut methods = Self::new(services);
        register(&mut methods);
        Arc::new(methods).install(registry);
    }

    pub(crate) fn context(&self) -> Arc<Context> {
        Arc::clone(&self.services.context)
    }

    /// Returns the handler of `M`, unless it has none or an untyped one.
    pub(super) fn typed<M: Servable>(&self) -> Option<&Arc<Endpoint<M>>> {
        let endpoint: &dyn Any = self.get(M::INDEX)?;
        endpoint.downcast_ref()
    }

    #[inline]
    fn get(&self, index: u16) -> Option<&dyn AnyEndpoint> {
        self.endpoints.get(usize::from(index))?.as_deref()
    }

    fn set(&mut self, index: u16, endpoint: Box<dyn AnyEndpoint>) {
        let index = usize::from(index);
        if self.endpoints.len() <= index {
            self.endpoints.resize_with(index + 1, || None);
        }
        self.endpoints[index] = Some(endpoint);
    }
}

#[cold]
fn unknown_method(call: Call<'_>) -> Fault {
    Fault::closing(Unknown::Method.text(call.info.method.name.as_bytes()))
}

/// An [`Endpoint`] without its types.
trait AnyEndpoint: Any + Send + Sync {
    fn attempt_encoded(&self, call: Call<'_>) -> Attempt<Answer>;

    fn datacenter_and_token(&self, call: Call<'_>) -> Result<(GoStr, Token), Fault> {
        Err(unknown_method(call))
    }

    /// See [`netrpc::Handler::probe`].
    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError>;
}

impl<M: Servable> AnyEndpoint for Arc<Endpoint<M>> {
    fn attempt_encoded(&self, Call { info, body, .. }: Call<'_>) -> Attempt<Answer> {
        let decode = || decode_request(M::ROW, M::INDEX, body);
        self.attempt(&decode, Some(body), &info).into_answer()
    }

    fn datacenter_and_token(&self, call: Call<'_>) -> Result<(GoStr, Token), Fault> {
        let request: M::Request = decode_request(M::ROW, M::INDEX, call.body)?;
        Ok((request.datacenter().clone(), request.token().cloned().unwrap_or_default()))
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        netrpc::probe::<M::Request>(partial)
    }
}

struct Untyped<H>(H);

impl<H: netrpc::Handler + 'static> AnyEndpoint for Untyped<H> {
    fn attempt_encoded(&self, call: Call<'_>) -> Attempt<Answer> {
        match self.0.handle(call) {
            HandlerFuture::Ready(Some(answer)) => Attempt::Ready(answer.map_err(Into::into)),
            pending => Attempt::pending(async { Ok(pending.await?) }),
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        self.0.probe(partial)
    }
}

/// One method of a table, as a handler of a net/rpc registry.
struct Installed {
    methods: Arc<Methods>,
    index: u16,
}

impl netrpc::Handler for Installed {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        self.methods.attempt(call).into()
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        self.methods.get(self.index).map_or(Ok(()), |endpoint| endpoint.probe(partial))
    }
}
