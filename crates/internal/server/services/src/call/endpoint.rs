//! The part of a call that knows its method's types: the request is decoded, routed by the hook, and passed to the handler.
//!
//! This code is compiled for every method. The steps that need no types are in [`admission`](super::admission).
use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use metrics::Histogram;
use proconsul_netrpc::{Answer, Fault};
use proconsul_structs::{Method, RpcInfo};
use proconsul_types::{CallInfo, WireText};

use super::{
    Admitted, Attempt, Consistency, Failure, Handler, Response, Route, Servable,
    admission::{Admission, Plan, admit, refuse, settle},
    record,
};
use crate::Services;

/// A registered handler.
pub(super) struct Endpoint<M: Method> {
    pub(super) services: Arc<Services>,
    pub(super) handler: Handler<M>,
}

/// Decodes or clones a request. It is called a second time only to word an error.
type MakeRequest<'a, M> = &'a dyn Fn() -> Result<<M as Method>::Request, Fault>;

impl<M: Servable> Endpoint<M> {
    /// Tries a call on this server.
    #[inline]
    pub(super) fn attempt(
        self: &Arc<Self>,
        request: MakeRequest<'_, M>,
        body: Option<&[u8]>,
        info: &CallInfo,
    ) -> Attempt<Response> {
        // Most reads have neither, and their result is not moved on its way out.
        if self.handler.timer.is_none() && self.handler.argument_check.is_none() {
            return self.begin(request, body, info);
        }
        let begin = || self.begin(request, body, info);
        timed_and_checked(self.handler.timer.as_ref(), &begin, &|| self.bad_argument(request))
    }

    /// Returns the error of the handler's argument check. Errors of the routing hook take precedence over a bad argument.
    fn bad_argument(&self, request: MakeRequest<'_, M>) -> Option<Fault> {
        let check = self.handler.argument_check.as_ref()?;
        let mut request = request().ok()?;
        self.route(&mut request).ok().and_then(|_| check(&request))
    }

    #[inline]
    fn route(&self, request: &mut M::Request) -> Result<Route, Fault> {
        if self.handler.needs_acls && !self.services.features.acl.enabled {
            return Err(WireText::ACL_DISABLED.into());
        }
        self.handler.hook.map_or(Ok(Route::AsSent), |(hook, _)| hook(&self.services, request))
    }

    /// Returns the route of a request, and its new encoding if the routing hook has changed it.
    #[inline]
    fn route_and_encode(&self, request: &mut M::Request) -> Result<(Route, Option<Bytes>), Fault> {
        let route = self.route(request)?;
        match self.handler.hook {
            Some((_, encode)) if route == Route::Rewritten => Ok((route, Some(encode(request)?))),
            _ => Ok((route, None)),
        }
    }

    #[inline(never)]
    fn begin(self: &Arc<Self>, request: MakeRequest<'_, M>, body: Option<&[u8]>, info: &CallInfo) -> Attempt<Response> {
        let Self { services, handler } = &**self;
        handler.form.arrive(&services.context);
        let mut request = match request() {
            Ok(request) => request,
            Err(fault) => return Attempt::failed(fault),
        };
        let row = record::note_request::<M>(&request);
        let (route, rewritten) = match self.route_and_encode(&mut request) {
            Ok(routed) => routed,
            Err(fault) => return Attempt::failed(fault),
        };
        let body = body.map(|original| rewritten.as_deref().unwrap_or(original));
        let needs_token = handler.needs_token && handler.form.needs_token(&request);
        let CallInfo { peer, deadline, .. } = *info;
        let plan = Plan { row, index: M::INDEX, route, consistency: Consistency::of(&request), needs_token, peer };
        match admit(services, plan, request.datacenter(), request.token(), rewritten.as_ref()) {
            Ok(Admission::Granted(rights, ticket)) => {
                settle(ticket, handler.form.run(Admitted { services, rights, deadline, body }, request))
            }
            Ok(Admission::Forwarded(attempt)) => attempt,
            Ok(Admission::Waiting(waiting)) => {
                let endpoint = Arc::clone(self);
                waiting.then(body, deadline, Box::new(move |call| endpoint.handler.form.run(call, request)))
            }
            Err(failure) => refuse(&services.context, peer, failure),
        }
    }
}

/// Begins a call, and records its duration in `timer`. If the call is refused at once, the error of `bad_argument` takes the place of
/// the refusal.
#[inline(never)]
fn timed_and_checked(
    timer: Option<&Histogram>,
    begin: &dyn Fn() -> Attempt<Response>,
    bad_argument: &dyn Fn() -> Option<Fault>,
) -> Attempt<Response> {
    let timer = timer.map(|timer| (timer.clone(), Instant::now()));
    let mut attempt = begin();
    if let Attempt::Ready(Err(Failure::Refused(fault))) = &mut attempt
        && let Some(bad_argument) = bad_argument()
    {
        *fault = bad_argument;
    }
    let Some((timer, started)) = timer else { return attempt };
    attempt.map(move |response| {
        // The server that handles a forwarded call records it.
        if !matches!(response, Err(Failure::Forward(_))) {
            timer.record(started.elapsed().as_secs_f64() * 1000.0);
        }
        response
    })
}

impl Attempt<Response> {
    /// Returns the attempt for net/rpc.
    #[inline(never)]
    pub(super) fn into_answer(self) -> Attempt<Answer> {
        self.map(|response| response.map(Response::into_answer))
    }
}
