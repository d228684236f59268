//! The steps in front of every handler: choose the server, confirm leadership, resolve the token, count the call for that token.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, OptionFuture};
use proconsul_backend::Origin;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::{Answer, Fault};
use proconsul_structs::Token;
use proconsul_trace::{
    ErrorType, Span,
    internal::{ContextExt as _, Hops},
};
use proconsul_types::{AnsweredBy, Category, MethodRow, Outcome, Rejected, internal::token_limit};

use super::{Admitted, Attempt, Consistency, Failure, Response, Route, backend::call_info, record};
use crate::{
    Confirmation, Context, Rights, Services,
    acl::{ResolvedCall, Ticket},
};

/// What the method, its routing hook and the request's options ask of these steps.
#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub(super) row: &'static MethodRow,
    /// Position of the row in the method table.
    pub(super) index: u16,
    pub(super) route: Route,
    pub(super) consistency: Consistency,
    pub(super) needs_token: bool,
    pub(super) peer: SocketAddr,
}

/// Result of the steps, for a call that is neither refused nor for its caller to forward.
pub(super) enum Admission<'a> {
    /// The handler runs now, with these permissions. Its result goes to [`settle`].
    Granted(Rights, Option<Ticket<'a>>),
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
    /// The hops that the caller has asked for, if the decision on them waits for the token too.
    hops: Option<Arc<Hops>>,
    /// The first audit event, if it waits for the name of the token.
    first_event: Option<BoxFuture<'static, ()>>,
}

/// Runs the handler with its request.
type Run = Box<dyn FnOnce(Admitted<'_>) -> Attempt<Response> + Send>;

/// Takes the steps for a request with this datacenter and token. `rewritten` is the encoded request, if the routing hook has changed it.
#[inline(never)]
pub(super) fn admit<'a>(
    services: &'a Arc<Services>,
    plan: Plan,
    datacenter: &GoStr,
    token: Option<&Token>,
    rewritten: Option<&Bytes>,
) -> Result<Admission<'a>, Failure> {
    let context = &*services.context;
    let first_event = if plan.row.changes_nothing() { None } else { record::start() };
    let hops = proconsul_trace::Context::current_hops().filter(|hops| is_undecided(context, hops, token));
    if let Some(rewritten) = rewritten.filter(|_| !context.is_own_datacenter(datacenter)) {
        // The caller could forward only the original request, so the new request is a separate call.
        let info = call_info(plan.row, plan.index, Origin::local());
        let reply = services.calls.forward_rewritten(info, rewritten.clone());
        return Ok(Admission::Forwarded(Attempt::pending(async {
            OptionFuture::from(first_event).await;
            reply.outcome().await.map(Response::Wire)
        })));
    }

    let mut confirmation = None;
    if hops.is_none() && first_event.is_none() {
        confirmation = plan.choose_server(context, datacenter)?;
        // A consistent read resolves its token after the confirmation, so that it sees a token that was revoked before the call.
        if confirmation.is_none()
            && let Some((rights, ticket)) = plan.resolve_and_count(context, token)?
        {
            return Ok(Admission::Granted(rights, ticket));
        }
    }
    let services = Arc::clone(services);
    Ok(Admission::Waiting(Waiting {
        services,
        plan,
        datacenter: datacenter.clone(),
        token: token.cloned(),
        confirmation,
        hops,
        first_event,
    }))
}

/// Decides whether the caller may see its hops, on every server that the call passes. Returns true if its token must be fetched for that.
#[cold]
fn is_undecided(context: &Context, hops: &Hops, token: Option<&Token>) -> bool {
    let resolved = hops.claim().then(|| context.authorizers.resolve_locally(token));
    if let Some(Ok(Some(rights))) = &resolved {
        context.decide_on_hops(hops, rights);
    }
    matches!(resolved, Some(Ok(None)))
}

/// Ends a call of `peer` that was not admitted. If it has exceeded its token's rate, it is held back first.
#[cold]
pub(super) fn refuse(context: &Context, peer: SocketAddr, failure: Failure) -> Attempt<Response> {
    let is_limited = matches!(&failure, Failure::Refused(fault) if token_limit::is_error(&fault.text));
    let Some(callers) = context.authorizers.callers().filter(|_| is_limited) else { return Attempt::failed(failure) };
    let held = callers.hold_refusal(peer);
    Attempt::pending(async {
        held.await;
        Err(failure)
    })
}

/// Counts the end of a call for its token: a denial, or the time for which a blocking query is parked.
#[inline]
pub(super) fn settle(ticket: Option<Ticket<'_>>, attempt: Attempt<Response>) -> Attempt<Response> {
    match ticket {
        None => attempt,
        Some(ticket) => count_result(ticket, attempt),
    }
}

#[inline(never)]
fn count_result(ticket: Ticket<'_>, attempt: Attempt<Response>) -> Attempt<Response> {
    let token_use = ticket.keep();
    // An encoded reply that is ready has no denial within it, and does not wait.
    if matches!(attempt, Attempt::Ready(Ok(Response::Wire(Answer::Now(_))))) || !token_use.is_counted() {
        return attempt;
    }
    attempt.map(move |result| match result {
        Ok(Response::Wire(parked @ Answer::Later(_))) => {
            let open = token_use.open();
            Ok(Response::Wire(parked.when_done(move |_| drop(open))))
        }
        ended => {
            record::error_of(&ended).inspect(|text| token_use.count_error(text));
            ended
        }
    })
}

impl Waiting {
    /// Takes the remaining steps, and then runs the handler.
    #[inline(never)]
    pub(super) fn then(self, body: Option<&[u8]>, deadline: Option<Instant>, run: Run) -> Attempt<Response> {
        let body = body.map(<[u8]>::to_vec);
        let Self { services, plan, datacenter, token, mut confirmation, hops, first_event } = self;
        Attempt::pending(async move {
            let context = &*services.context;
            let fetch =
                || Span::child("fetch token").instrument_fallible(context.authorizers.fetch_or_forward(token.as_ref()));
            let is_server_chosen = hops.is_none() && first_event.is_none();
            OptionFuture::from(first_event).await;
            if let Some(hops) = hops {
                fetch().await.iter().for_each(|rights| context.decide_on_hops(&hops, rights));
            }
            if !is_server_chosen {
                confirmation = plan.choose_server(context, &datacenter)?;
            }
            if let Some(confirmation) = confirmation {
                let confirmed = Span::child("confirm leadership").instrument_fallible(confirmation).await;
                confirmed.map_err(|_| Failure::NOT_LEADER)?;
            }
            let granted = async {
                if let Some(granted) = plan.resolve_and_count(context, token.as_ref())? {
                    return Ok(granted);
                }
                let rights = fetch().await.map_err(|failure| {
                    failure.map_refusal(|fault| plan.count_refusal(context, token.as_ref(), fault))
                })?;
                // Leadership may have moved during the fetch.
                plan.check_destination(context, &datacenter)?;
                let ticket = plan.count(context, token.as_ref(), Ok(&rights))?;
                Ok((rights, ticket))
            };
            let (rights, ticket) = match granted.await {
                Ok(granted) => granted,
                Err(failure) => return refuse(context, plan.peer, failure).outcome().await,
            };
            let attempt =
                settle(ticket, run(Admitted { services: &services, rights, deadline, body: body.as_deref() }));
            attempt.outcome().await
        })
    }
}

impl Plan {
    /// Checks that this server handles the call, and begins the confirmation of its leadership if the call needs one.
    #[inline]
    fn choose_server(&self, context: &Context, datacenter: &[u8]) -> Result<Option<Confirmation>, Failure> {
        self.check_destination(context, datacenter)?;
        let consistency = match (self.route, self.consistency) {
            (Route::Leader, Consistency::Stale { .. }) => Consistency::Default,
            (_, requested) => requested,
        };
        let is_for_leader = self.row.answered_by == AnsweredBy::Leader && self.route != Route::Here;
        Ok(if is_for_leader { context.confirmation(consistency) } else { None })
    }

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

    /// Returns the caller's permissions and the call's ticket, or `None` if the token must be fetched from another server first.
    #[inline]
    fn resolve_and_count<'a>(
        &self,
        context: &'a Context,
        token: Option<&Token>,
    ) -> Result<Option<(Rights, Option<Ticket<'a>>)>, Fault> {
        if !self.needs_token {
            return Ok(Some((Rights::none(), self.count_unchecked(context, token)?)));
        }
        let mut span = Span::child("resolve token");
        let resolved = context.authorizers.resolve_for_admission(token);
        if span.is_recording() {
            describe_token(&mut span, &resolved);
        }
        drop(span);
        match resolved {
            Ok(Some(rights)) => self.count(context, token, Ok(&rights)).map(|ticket| Some((rights, ticket))),
            Ok(None) => Ok(None),
            Err(fault) => Err(self.count_refusal(context, token, fault)),
        }
    }

    /// Makes the record of the call, and accounts for it.
    #[inline]
    fn count<'a>(
        &self,
        context: &'a Context,
        token: Option<&Token>,
        rights: Result<&Rights, &Fault>,
    ) -> Result<Option<Ticket<'a>>, Fault> {
        let call = ResolvedCall { method: self.row, peer: self.peer, token, rights };
        context.authorizers.account_for(&call).map_err(over_limit)
    }

    /// Counts a call whose handler resolves the token itself, or not at all. An unknown token is the handler's to refuse.
    fn count_unchecked<'a>(&self, context: &'a Context, token: Option<&Token>) -> Result<Option<Ticket<'a>>, Fault> {
        if token.is_none() || self.row.category == Category::Status || context.authorizers.callers().is_none() {
            return Ok(None);
        }
        let resolved = context.authorizers.resolve_for_admission(token).transpose();
        resolved.map_or(Ok(None), |rights| self.count(context, token, rights.as_ref()))
    }

    /// Counts a call whose token was refused, and returns its error.
    #[cold]
    fn count_refusal(&self, context: &Context, token: Option<&Token>, fault: Fault) -> Fault {
        self.count(context, token, Err(&fault)).err().unwrap_or(fault)
    }
}

/// Unlike the refusal of a layer, this one leaves the stream open: the request has been read.
fn over_limit(rejected: Rejected) -> Fault {
    Fault::answer(String::from(token_limit::error(rejected)))
}

#[cold]
fn describe_token(span: &mut Span, resolved: &Result<Option<Rights>, Fault>) {
    match resolved {
        Ok(rights) => rights
            .iter()
            .filter_map(Rights::accessor)
            .for_each(|id| span.set("consul.token.accessor_id", id.to_string())),
        Err(fault) => span.set_error(Some(fault.error_type())),
    }
}
