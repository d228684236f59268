//! Maps each method of a server to its handler, and provides the tower service that dispatches a call to that handler.
use std::{
    future::Future,
    marker::PhantomData,
    sync::Arc,
    task::{Context, Poll},
};

use proconsul_msgpack::{
    DecodeError, GoStr, from_slice,
    internal::{decoding_request, decoding_within},
};
use proconsul_types::{CallInfo, Listener, MethodRow};
use serde::de::DeserializeOwned;

use crate::{Answer, Call, Fault, HandlerFuture, MethodTable, Reply, Unknown, methods::Mode};

/// Limit on the memory that [`probe`] may allocate while it trial-decodes an incomplete request body to detect errors early.
///
/// That decoding runs on the connection's thread. Without a limit, 64 KiB of empty structures could decode to 64 MiB, and delay other
/// connections for tens of milliseconds.
pub const PROBE_MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Answers one method.
pub trait Handler: Send + Sync {
    /// Starts a call. If the response is available immediately, it returns a ready future. Otherwise it returns a pending future, or parks
    /// the call with `Answer::Later`.
    fn handle(&self, call: Call<'_>) -> HandlerFuture;

    /// Trial-decodes the beginning of a body to find errors early.
    ///
    /// Go's decoder reports errors as it reads, so a caller whose body is invalid expects the error even before the body is complete. An
    /// error for which [`DecodeError::is_incomplete`] is true means only that more bytes are needed. [`DecodeError::TooLarge`] means that
    /// the check was too costly to finish.
    ///
    /// # Errors
    /// The decoder's error for the bytes so far.
    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError>;
}

/// The methods of a listener and their handlers. Read-only once built. [`Registry::into_service`] makes it a tower service.
pub struct Registry {
    methods: MethodTable,
    handlers: Vec<Option<Box<dyn Handler>>>,
}

impl Registry {
    /// Creates a registry without handlers, for those methods in `rows` that belong to `listener`.
    pub fn new(rows: &'static [MethodRow], listener: Listener) -> Self {
        let handlers = rows.iter().map(|_| None).collect();
        Self { methods: MethodTable::new(rows, listener), handlers }
    }

    /// Creates a registry that accepts every method name, for a service that routes calls by name itself.
    #[cfg(feature = "tokio")]
    pub(crate) fn for_any_name() -> Self {
        static ANY: [MethodRow; 1] = [MethodRow::bare("*.*")];
        let mut registry = Self::new(&ANY, Listener::Rpc);
        registry.methods.mode = Mode::AnyName;
        registry
    }

    /// Sets the handler of the method at `index` in the method table, replacing any earlier handler. An index beyond the table is ignored,
    /// because nothing could call it.
    pub fn insert(&mut self, index: u16, handler: impl Handler + 'static) -> &mut Self {
        if let Some(slot) = self.handlers.get_mut(usize::from(index)) {
            *slot = Some(Box::new(handler));
        }
        self
    }

    /// Returns the methods that the listener offers.
    pub fn methods(&self) -> &MethodTable {
        &self.methods
    }

    /// Returns the entries of the method table that have a handler.
    pub fn served(&self) -> impl Iterator<Item = &'static MethodRow> {
        self.methods.rows().iter().zip(&self.handlers).filter_map(|(row, handler)| handler.as_ref().map(|_| row))
    }

    /// Converts the registry into a tower service that passes each call to its method's handler. Middleware layers can wrap that service.
    pub fn into_service(self) -> Dispatch {
        Dispatch { registry: Arc::new(self) }
    }

    fn handler(&self, index: u16) -> Option<&dyn Handler> {
        self.handlers.get(usize::from(index))?.as_deref()
    }

    /// Checks the beginning of a body, see [`Handler::probe`]. A method without a handler reports no error.
    ///
    /// # Errors
    /// The decoder's error for the bytes so far.
    pub fn probe(&self, index: u16, partial: &[u8]) -> Result<(), DecodeError> {
        self.handler(index).map_or(Ok(()), |handler| handler.probe(partial))
    }
}

/// An extension trait with [`Registry`] functions that only the crate `proconsul-rpc` needs.
pub trait RegistryExt {
    /// Configures the registry for `proconsul-rpc` services instead of Consul's methods. A body is then in standard MessagePack or the
    /// compact encoding, and has at most `body_bytes_max` bytes.
    #[must_use]
    fn for_own_services(self, body_bytes_max: usize) -> Self;
}

impl RegistryExt for Registry {
    fn for_own_services(mut self, body_bytes_max: usize) -> Self {
        self.methods.mode = Mode::OwnServices { body_bytes_max };
        self
    }
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.served().map(|row| row.name)).finish()
    }
}

/// The tower service at the bottom of a server's middleware stack. It passes each call to the handler of the call's method.
#[derive(Clone, Debug)]
pub struct Dispatch {
    registry: Arc<Registry>,
}

impl Dispatch {
    /// Returns the registry of methods and handlers to which this service dispatches calls.
    pub fn registry(&self) -> Arc<Registry> {
        Arc::clone(&self.registry)
    }

    /// Returns true if the method at `index` in the method table has a handler.
    pub fn serves(&self, index: u16) -> bool {
        self.registry.handler(index).is_some()
    }
}

impl<'b> tower_service::Service<Call<'b>> for Dispatch {
    type Response = Answer;
    type Error = Fault;
    type Future = HandlerFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call<'b>) -> HandlerFuture {
        match self.registry.handler(call.info.method_index) {
            Some(handler) => handler.handle(call),
            // The method's name is known, but no handler was registered for it. The caller gets the same error as for an unknown method.
            None => {
                let name = call.info.method.name.as_bytes();
                HandlerFuture::ready(Err(Fault::closing(Unknown::Method.text(name))))
            }
        }
    }
}

/// A handler that decodes the request and calls a synchronous function. [`answering`] creates it.
pub struct Answering<Request, F> {
    answer: F,
    request: PhantomData<fn(Request)>,
}

/// Returns a handler that calls the synchronous function `answer` in the connection's task, so `answer` must not block.
pub fn answering<Request, F>(answer: F) -> Answering<Request, F>
where
    Request: DeserializeOwned,
    F: Fn(&CallInfo, Request, &[u8]) -> Result<Answer, Fault> + Send + Sync,
{
    Answering { answer, request: PhantomData }
}

impl<Request, F> Handler for Answering<Request, F>
where
    Request: DeserializeOwned,
    F: Fn(&CallInfo, Request, &[u8]) -> Result<Answer, Fault> + Send + Sync,
{
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        HandlerFuture::ready(decode(call.body).and_then(|request| (self.answer)(&call.info, request, call.body)))
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<Request>(partial)
    }
}

/// A handler made of an `async fn` from a decoded request to a reply.
pub struct Waiting<Request, F> {
    answer: F,
    request: PhantomData<fn(Request)>,
}

/// Returns a handler that calls an async function of the form `async fn(CallInfo, Request) -> Result<Value, Fault>`.
///
/// The future is polled as soon as the request arrives. If it is pending, the connection stores it and polls it in the connection's task.
/// It is dropped if its stream is reset or its session closes.
pub fn waiting<Request, F, Fut, Value>(answer: F) -> Waiting<Request, F>
where
    Request: DeserializeOwned,
    F: Fn(CallInfo, Request) -> Fut + Send + Sync,
    Fut: Future<Output = Result<Value, Fault>> + Send + 'static,
    Value: crate::Encode + Send + 'static,
{
    Waiting { answer, request: PhantomData }
}

impl<Request, F, Fut, Value> Handler for Waiting<Request, F>
where
    Request: DeserializeOwned,
    F: Fn(CallInfo, Request) -> Fut + Send + Sync,
    Fut: Future<Output = Result<Value, Fault>> + Send + 'static,
    Value: crate::Encode + Send + 'static,
{
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        match decode(call.body) {
            Err(fault) => HandlerFuture::ready(Err(fault)),
            Ok(request) => {
                let future = (self.answer)(call.info, request);
                HandlerFuture::pending(async move { Ok(Answer::Now(Reply::value(future.await?))) })
            }
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<Request>(partial)
    }
}

/// Decodes a whole body, for custom handlers.
///
/// # Errors
/// The body cannot be decoded. The `Fault` is the error to send to the caller.
pub fn decode<Request: DeserializeOwned>(body: &[u8]) -> Result<Request, Fault> {
    decoding_request(|| from_slice(body)).map_err(|error| Fault::undecodable(&error))
}

/// Decodes the beginning of a body to check it for errors, as [`Handler::probe`] requires.
///
/// # Errors
/// The decoder's error for the bytes so far, or [`DecodeError::TooLarge`] if the check stopped at [`PROBE_MEMORY_BYTES_MAX`].
pub fn probe<Request: DeserializeOwned>(partial: &[u8]) -> Result<(), DecodeError> {
    decoding_within(PROBE_MEMORY_BYTES_MAX, &|| from_slice::<Request>(partial).map(drop))
}

impl From<proconsul_types::Rejected> for Fault {
    fn from(rejected: proconsul_types::Rejected) -> Self {
        let text = GoStr::from(rejected.to_string());
        if rejected.closes() { Self::closing(text) } else { Self::answer(text) }
    }
}
