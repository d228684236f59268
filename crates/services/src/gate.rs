//! Steps that the methods of ACLs and of the mesh share: checks and the choice of a datacenter before a call is passed on, and the write
//! to the log.
use std::{fmt::Display, sync::Arc, time::SystemTime};

use proconsul_msgpack::{DecodeError, Decoder, GoStr, Time, decoding_request};
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Reply};
use proconsul_state::Entry;
use proconsul_structs::{Method, RpcInfo, methods, newer};
use proconsul_types::{Operation, WireText};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Access, Elsewhere, Services};

/// State of a request after its router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The request is unchanged.
    AsSent,
    /// The request has changed, and may be for another datacenter.
    Rewritten,
}

/// Refuses or rewrites a request on the first server that gets it.
pub(crate) type Router<M> = fn(&Services, &mut <M as Method>::Request) -> Result<Route, Fault>;

/// Handler that refuses calls while ACLs are off, and lets `router` see the others before `inner`.
pub(crate) fn gated<M: Method>(services: &Arc<Services>, router: Router<M>, inner: impl Handler + 'static) -> Gate<M> {
    Gate { services: Arc::clone(services), needs_acls: true, router, inner: Box::new(inner) }
}

/// See [`gated`].
pub(crate) struct Gate<M: Method> {
    services: Arc<Services>,
    needs_acls: bool,
    router: Router<M>,
    inner: Box<dyn Handler>,
}

impl<M> Gate<M>
where
    M: Method<
            Request: Serialize + DeserializeOwned + RpcInfo + Send + Sync,
            Reply: Serialize + DeserializeOwned + Send,
        > + 'static,
{
    /// Lets calls pass while ACLs are off.
    pub(crate) fn also_without_acls(self) -> Self {
        Self { needs_acls: false, ..self }
    }

    fn begin(&self, call: Call<'_>) -> Result<HandlerFuture, Fault> {
        let mut request = decode_request::<M>(call.body)?;
        if self.needs_acls {
            check_enabled(&self.services)?;
        }
        if (self.router)(&self.services, &mut request)? == Route::AsSent {
            return Ok(self.inner.handle(call));
        }
        if self.services.context.check_datacenter(&request).is_ok() {
            let body = proconsul_msgpack::to_vec(&request).map_err(|error| Fault::unencodable(&error))?;
            return Ok(self.inner.handle(Call { info: call.info, body: &body }));
        }
        let calls = self.services.calls.clone();
        Ok(HandlerFuture::pending(async move { Ok(Answer::Now(Reply::value(calls.call::<M>(&request).await?))) }))
    }
}

impl<M> Handler for Gate<M>
where
    M: Method<
            Request: Serialize + DeserializeOwned + RpcInfo + Send + Sync,
            Reply: Serialize + DeserializeOwned + Send,
        > + 'static,
{
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        self.begin(call).unwrap_or_else(|fault| HandlerFuture::ready(Err(fault)))
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        self.inner.probe(partial)
    }
}

/// Decodes the request of a method, and refuses a write with an unknown field that would be lost: see [`newer::check_write`].
pub(crate) fn decode_request<M: Method<Request: DeserializeOwned>>(body: &[u8]) -> Result<M::Request, Fault> {
    decode_request_of(M::INDEX, body)
}

/// As [`decode_request`], for the method at this position of the method table.
pub(crate) fn decode_request_of<Request: DeserializeOwned>(method: u16, body: &[u8]) -> Result<Request, Fault> {
    let mut decoder = Decoder::new(body);
    let request = decoding_request(|| decoder.decode()).map_err(|error| Fault::undecodable(&error))?;
    if !decoder.remaining().is_empty() {
        return Err(Fault::undecodable(&DecodeError::Trailing(decoder.remaining().len())));
    }
    if decoder.saw_unknown_fields() {
        check_unknown_fields(method, body)?;
    }
    Ok(request)
}

#[cold]
fn check_unknown_fields(method: u16, body: &[u8]) -> Result<(), WireText> {
    // The parameters of a login are not stored.
    let stores =
        methods::METHODS[usize::from(method)].operation == Operation::Write && method != methods::acl::Login::INDEX;
    let marker = stores.then(|| methods::markers().find(|marker| marker.index == method)).flatten();
    marker.map_or(Ok(()), |marker| newer::check_write((marker.request)(), body))
}

/// Router of a method that every datacenter answers.
pub(crate) fn as_sent<Request>(_: &Services, _: &mut Request) -> Result<Route, Fault> {
    Ok(Route::AsSent)
}

/// Addresses a request to the primary datacenter.
pub(crate) fn to_primary(services: &Services, datacenter: &mut GoStr) -> Route {
    if *datacenter == services.primary {
        return Route::AsSent;
    }
    *datacenter = services.primary.clone();
    Route::Rewritten
}

/// Addresses a request to the primary datacenter if this one is a secondary.
pub(crate) fn from_secondary(services: &Services, datacenter: &mut GoStr) -> Route {
    if services.is_primary() { Route::AsSent } else { to_primary(services, datacenter) }
}

/// Addresses a request to the primary datacenter if this one stores no tokens.
pub(crate) fn to_tokens(services: &Services, datacenter: &mut GoStr) -> Route {
    if local_tokens_enabled(services) { Route::AsSent } else { to_primary(services, datacenter) }
}

/// Refuses while ACLs are off.
pub(crate) fn check_enabled(services: &Services) -> Result<(), Fault> {
    if services.features.acl.enabled { Ok(()) } else { Err(WireText::ACL_DISABLED.into()) }
}

/// True if this datacenter stores tokens: it is the primary one, or replicates them.
pub(crate) fn local_tokens_enabled(services: &Services) -> bool {
    services.is_primary()
        || (services.features.acl.enable_token_replication && !services.acl.tokens().replication.is_anonymous())
}

/// Requires `acl = "write"` of a request's token.
pub(crate) async fn demand_write(services: &Services, request: &impl RpcInfo) -> Result<(), Fault> {
    services.context.rights(request.token()).await?.demand(Access::AclWrite)
}

/// Appends an entry. Errors begin with `failed`, but for the one after which the call goes to the next leader.
pub(crate) async fn apply(services: &Services, entry: Entry, failed: &str) -> Result<(), Fault> {
    match services.apply(entry).await {
        Err(fault) if Elsewhere::of(&fault).is_none() => Err(because(failed)(fault)),
        outcome => outcome.map(drop),
    }
}

/// Puts `failed` in front of a cause.
pub(crate) fn because<Cause: Display>(failed: impl Display) -> impl FnOnce(Cause) -> Fault {
    move |cause| Fault::answer(format!("{failed}: {cause}"))
}

/// Error that Go clients take for a missing record.
pub(crate) fn not_found(what: &str) -> Fault {
    because(what)(WireText::ACL_NOT_FOUND)
}

/// Time of this server's clock.
pub(crate) fn now() -> Time {
    SystemTime::now().into()
}

/// Returns a fault with the formatted text unless the condition holds.
macro_rules! require {
    ($condition:expr, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(proconsul_netrpc::Fault::answer(format!($($text)+)));
        }
    };
}
pub(crate) use require;
