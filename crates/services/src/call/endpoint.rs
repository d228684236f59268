//! The steps in front of every handler: choose the server, confirm leadership, resolve the token.
use std::{sync::Arc, time::Instant};

use proconsul_backend::Origin;
use proconsul_netrpc::Fault;
use proconsul_structs::{Method, RpcInfo};
use proconsul_types::{AnsweredBy, WireText};

use super::{Admitted, Attempt, Consistency, Failure, Handler, Response, Route, Servable, backend::call_info};
use crate::{Confirmation, Rights, Services};

/// A registered handler.
pub(super) struct Endpoint<M: Method> {
    pub(super) services: Arc<Services>,
    pub(super) handler: Handler<M>,
}

impl<M: Servable> Endpoint<M> {
    /// Tries a call on this server. `request` decodes or clones the request; it is called a second time only to word an error. `convert`
    /// gives the response the form that the caller needs.
    #[inline]
    pub(super) fn attempt<T: Send + 'static>(
        self: &Arc<Self>,
        request: impl Fn() -> Result<M::Request, Fault>,
        body: Option<&[u8]>,
        deadline: Option<Instant>,
        convert: impl FnOnce(Response<M::Reply>) -> T + Send + 'static,
    ) -> Attempt<T> {
        let timer = self.handler.timer.as_ref().map(|timer| (timer.clone(), Instant::now()));
        self.handler.form.arrive(&self.services.context);
        let begun = request().map_err(Failure::from).and_then(|request| self.begin(request, body, deadline));
        let mut attempt = begun.unwrap_or_else(Attempt::failed);
        if let Attempt::Ready(Err(Failure::Refused(fault))) = &mut attempt
            && let Some(check) = &self.handler.argument_check
            && let Some(bad_argument) = request().ok().and_then(|request| self.bad_argument(check, request))
        {
            *fault = bad_argument;
        }
        attempt.map(move |response| {
            if let Some((timer, started)) = timer {
                timer.record(started.elapsed().as_secs_f64() * 1000.0);
            }
            response.map(convert)
        })
    }

    /// Errors of the routing hook take precedence over a bad argument.
    #[cold]
    fn bad_argument(&self, check: impl Fn(&M::Request) -> Option<Fault>, mut request: M::Request) -> Option<Fault> {
        self.route(&mut request).ok().and_then(|_| check(&request))
    }

    #[inline]
    fn route(&self, request: &mut M::Request) -> Result<Route, Fault> {
        if self.handler.needs_acls && !self.services.features.acl.enabled {
            return Err(WireText::ACL_DISABLED.into());
        }
        self.handler.hook.map_or(Ok(Route::AsSent), |(hook, _)| hook(&self.services, request))
    }

    fn begin(
        self: &Arc<Self>,
        mut request: M::Request,
        body: Option<&[u8]>,
        deadline: Option<Instant>,
    ) -> Result<Attempt<Response<M::Reply>>, Failure> {
        let context = &*self.services.context;
        let route = self.route(&mut request)?;
        let rewritten = match self.handler.hook {
            Some((_, encode)) if route == Route::Rewritten => Some(encode(&request)?),
            _ => None,
        };
        if let Some(rewritten) = rewritten.as_ref().filter(|_| !context.is_own_datacenter(request.datacenter())) {
            // The caller could forward only the original request, so the new one is a call of its own.
            let info = call_info(M::ROW, M::INDEX, Origin::local());
            let reply = self.services.calls.forward_rewritten(info, rewritten.clone());
            return Ok(reply.map(|reply| reply.map(Response::Wire)));
        }
        let body = body.map(|original| rewritten.as_deref().unwrap_or(original));

        self.check_destination(route, &request)?;
        let is_consistent = M::ROW.answered_by == AnsweredBy::Leader
            && route != Route::Here
            && Consistency::of(&request) == Consistency::Consistent;
        let confirmation = if is_consistent { context.leadership.confirm() } else { None };
        // A consistent read resolves its token after the confirmation, so that it sees a token that was revoked before the call.
        if confirmation.is_none()
            && let Some(rights) = self.resolve_token(&request)?
        {
            return Ok(self.handler.form.run(Admitted { services: &self.services, rights, deadline, body }, request));
        }
        let body = body.map(<[u8]>::to_vec);
        Ok(Attempt::pending(Arc::clone(self).wait_and_run(confirmation, route, request, body, deadline)))
    }

    /// The rest of [`begin`](Self::begin), for a call that waits for a quorum, or for a token that only another server knows.
    async fn wait_and_run(
        self: Arc<Self>,
        confirmation: Option<Confirmation>,
        route: Route,
        request: M::Request,
        body: Option<Vec<u8>>,
        deadline: Option<Instant>,
    ) -> Result<Response<M::Reply>, Failure> {
        if let Some(confirmation) = confirmation {
            confirmation.await.map_err(|_| Failure::NOT_LEADER)?;
        }
        let rights = match self.resolve_token(&request)? {
            Some(rights) => rights,
            None => {
                let token = request.token().cloned();
                let rights = self.services.context.authorizers.fetch_or_forward(token.as_ref()).await?;
                // Leadership may have moved during the fetch.
                self.check_destination(route, &request)?;
                rights
            }
        };
        let call = Admitted { services: &self.services, rights, deadline, body: body.as_deref() };
        self.handler.form.run(call, request).outcome().await
    }

    #[inline]
    fn check_destination(&self, route: Route, request: &M::Request) -> Result<(), Failure> {
        let (answered_by, consistency) = match route {
            Route::AsSent | Route::Rewritten => (M::ROW.answered_by, Consistency::of(request)),
            Route::Leader => (AnsweredBy::Leader, Consistency::Default),
            Route::Datacenter => (AnsweredBy::Datacenter, Consistency::Default),
            Route::Here => (AnsweredBy::AnyServer, Consistency::Default),
        };
        let target = self.services.context.forward_target(answered_by, request.datacenter(), consistency);
        target.map_or(Ok(()), |target| Err(Failure::Forward(target)))
    }

    /// Returns the caller's permissions, or `None` if the token must be fetched from another server first.
    #[inline]
    fn resolve_token(&self, request: &M::Request) -> Result<Option<Rights>, Fault> {
        if self.handler.needs_token && self.handler.form.needs_token(request) {
            self.services.context.authorizers.resolve_locally(request.token())
        } else {
            Ok(Some(Rights::none()))
        }
    }
}
