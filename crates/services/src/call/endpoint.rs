//! The part of a call that knows its method's types: the request is decoded, routed by the hook, and passed to the handler.
//!
//! This code is compiled for every method. The steps that need no types are in [`admission`](super::admission).
use std::{sync::Arc, time::Instant};

use metrics::Histogram;
use proconsul_netrpc::{Answer, Fault};
use proconsul_structs::{Method, RpcInfo};
use proconsul_types::WireText;

use super::{
    Admitted, Attempt, Consistency, Failure, Handler, Response, Route, Servable,
    admission::{Admission, Plan, admit},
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
    #[inline(never)]
    pub(super) fn attempt(
        self: &Arc<Self>,
        request: MakeRequest<'_, M>,
        body: Option<&[u8]>,
        deadline: Option<Instant>,
    ) -> Begun {
        let begin = || {
            self.handler.form.arrive(&self.services.context);
            self.begin(request()?, body, deadline)
        };
        Begun::new(self.handler.timer.as_ref(), &begin, &|| self.bad_argument(request))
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

    #[inline]
    fn begin(
        self: &Arc<Self>,
        mut request: M::Request,
        body: Option<&[u8]>,
        deadline: Option<Instant>,
    ) -> Result<Attempt<Response>, Failure> {
        let Self { services, handler } = &**self;
        let route = self.route(&mut request)?;
        let rewritten = match handler.hook {
            Some((_, encode)) if route == Route::Rewritten => Some(encode(&request)?),
            _ => None,
        };
        let body = body.map(|original| rewritten.as_deref().unwrap_or(original));
        let needs_token = handler.needs_token && handler.form.needs_token(&request);
        let plan = Plan { row: M::ROW, index: M::INDEX, route, consistency: Consistency::of(&request), needs_token };
        Ok(match admit(services, plan, request.datacenter(), request.token(), rewritten.as_ref())? {
            Admission::Granted(rights) => handler.form.run(Admitted { services, rights, deadline, body }, request),
            Admission::Forwarded(attempt) => attempt,
            Admission::Waiting(waiting) => {
                let endpoint = Arc::clone(self);
                waiting.then(body, deadline, Box::new(move |call| endpoint.handler.form.run(call, request)))
            }
        })
    }
}

/// A call that was tried, with the histogram that takes its duration and the time of its start.
pub(super) struct Begun {
    attempt: Attempt<Response>,
    timer: Option<(Histogram, Instant)>,
}

impl Begun {
    /// Begins a call. If it is refused at once, the error of `bad_argument` takes the place of the refusal.
    #[inline(never)]
    fn new(
        timer: Option<&Histogram>,
        begin: &dyn Fn() -> Result<Attempt<Response>, Failure>,
        bad_argument: &dyn Fn() -> Option<Fault>,
    ) -> Self {
        let timer = timer.map(|timer| (timer.clone(), Instant::now()));
        let mut attempt = begin().unwrap_or_else(Attempt::failed);
        if let Attempt::Ready(Err(Failure::Refused(fault))) = &mut attempt
            && let Some(bad_argument) = bad_argument()
        {
            *fault = bad_argument;
        }
        Self { attempt, timer }
    }

    /// Returns the attempt for a typed caller.
    #[inline(never)]
    pub(super) fn into_response(self) -> Attempt<Response> {
        self.finish(|response| response)
    }

    /// Returns the attempt for net/rpc.
    #[inline(never)]
    pub(super) fn into_answer(self) -> Attempt<Answer> {
        self.finish(Response::into_answer)
    }

    fn finish<T: Send + 'static>(self, convert: impl FnOnce(Response) -> T + Send + 'static) -> Attempt<T> {
        let Self { attempt, timer } = self;
        attempt.map(move |response| {
            if let Some((timer, started)) = timer {
                timer.record(started.elapsed().as_secs_f64() * 1000.0);
            }
            response.map(convert)
        })
    }
}
