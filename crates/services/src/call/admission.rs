//! The steps in front of every handler: choose the server, confirm leadership, resolve the token.
use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use proconsul_backend::Origin;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::Token;
use proconsul_types::{AnsweredBy, MethodRow};

use super::{Admitted, Attempt, Consistency, Failure, Response, Route, backend::call_info};
use crate::{Confirmation, Context, Rights, Services};

/// What the method, its routing hook and the request's options ask of these steps.
#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub(super) row: &'static MethodRow,
    /// Position of the row in the method table.
    pub(super) index: u16,
    pub(super) route: Route,
    pub(super) consistency: Consistency,
    pub(super) needs_token: bool,
}

/// Result of the steps, for a call that is neither refused nor for its caller to forward.
pub(super) enum Admission {
    /// The handler runs now, with these permissions.
    Granted(Rights),
    /// The rewritten request is on its way to another datacenter.
    Forwarded(Attempt<Response>),
    Waiting(Waiting),
}

/// A call that waits for a quorum, or for a token that only another server knows.
pub(super) struct Waiting {
    services: Arc<Services>,
    plan: Plan,
    datacenter: GoStr,
    token: Option<Token>,
    confirmation: Option<Confirmation>,
}

/// Runs the handler with its request.
type Run = Box<dyn FnOnce(Admitted<'_>) -> Attempt<Response> + Send>;

/// Takes the steps for a request with this datacenter and token. `rewritten` is the encoded request, if the routing hook has changed it.
#[inline(never)]
pub(super) fn admit(
    services: &Arc<Services>,
    plan: Plan,
    datacenter: &GoStr,
    token: Option<&Token>,
    rewritten: Option<&Bytes>,
) -> Result<Admission, Failure> {
    let context = &*services.context;
    if let Some(rewritten) = rewritten.filter(|_| !context.is_own_datacenter(datacenter)) {
        // The caller could forward only the original request, so the new request is a separate call.
        let info = call_info(plan.row, plan.index, Origin::local());
        let reply = services.calls.forward_rewritten(info, rewritten.clone());
        return Ok(Admission::Forwarded(reply.map(|reply| reply.map(Response::Wire))));
    }

    plan.check_destination(context, datacenter)?;
    let is_consistent = plan.row.answered_by == AnsweredBy::Leader
        && plan.route != Route::Here
        && plan.consistency == Consistency::Consistent;
    let confirmation = if is_consistent { context.leadership.confirm() } else { None };
    // A consistent read resolves its token after the confirmation, so that it sees a token that was revoked before the call.
    if confirmation.is_none()
        && let Some(rights) = plan.resolve_token(context, token)?
    {
        return Ok(Admission::Granted(rights));
    }
    let (services, datacenter, token) = (Arc::clone(services), datacenter.clone(), token.cloned());
    Ok(Admission::Waiting(Waiting { services, plan, datacenter, token, confirmation }))
}

impl Waiting {
    /// Takes the remaining steps, and then runs the handler.
    #[inline(never)]
    pub(super) fn then(self, body: Option<&[u8]>, deadline: Option<Instant>, run: Run) -> Attempt<Response> {
        let body = body.map(<[u8]>::to_vec);
        let Self { services, plan, datacenter, token, confirmation } = self;
        Attempt::pending(async move {
            if let Some(confirmation) = confirmation {
                confirmation.await.map_err(|_| Failure::NOT_LEADER)?;
            }
            let context = &*services.context;
            let rights = match plan.resolve_token(context, token.as_ref())? {
                Some(rights) => rights,
                None => {
                    let rights = context.authorizers.fetch_or_forward(token.as_ref()).await?;
                    // Leadership may have moved during the fetch.
                    plan.check_destination(context, &datacenter)?;
                    rights
                }
            };
            run(Admitted { services: &services, rights, deadline, body: body.as_deref() }).outcome().await
        })
    }
}

impl Plan {
    #[inline]
    fn check_destination(&self, context: &Context, datacenter: &[u8]) -> Result<(), Failure> {
        let (answered_by, consistency) = match self.route {
            Route::AsSent | Route::Rewritten => (self.row.answered_by, self.consistency),
            Route::Leader => (AnsweredBy::Leader, Consistency::Default),
            Route::Datacenter => (AnsweredBy::Datacenter, Consistency::Default),
            Route::Here => (AnsweredBy::AnyServer, Consistency::Default),
        };
        let target = context.forward_target(answered_by, datacenter, consistency);
        target.map_or(Ok(()), |target| Err(Failure::Forward(target)))
    }

    /// Returns the caller's permissions, or `None` if the token must be fetched from another server first.
    #[inline]
    fn resolve_token(&self, context: &Context, token: Option<&Token>) -> Result<Option<Rights>, Fault> {
        if self.needs_token { context.authorizers.resolve_locally(token) } else { Ok(Some(Rights::none())) }
    }
}
