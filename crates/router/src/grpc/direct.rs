//! The picker of a channel without a router: it has one server at a time, and Consul's service config is its policy.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use http::{Request, Response};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tonic::{Status, body::Body};

use super::{
    GrpcChannel, GrpcOptions,
    routed::{error_in, status_of},
    span,
};
use crate::{
    CALL_BACKOFF, Cause, HOLD, NoRoute, Persistence,
    attempts::{CallRules, DialPause, Driver, FailedAttempt, Picker},
    budget::RetryBudget,
    http2::{answer::AnswerBody, connections::Connections, overload::Overload, transport::GrpcRequest},
    liveness::{Liveness, now},
    policy::service_config::ServiceConfig,
    pool::Progress,
};

struct DirectCall<'a, N> {
    next_server: N,
    options: &'a GrpcOptions,
    budget: &'a Mutex<RetryBudget>,
    request: &'a GrpcRequest,
}

/// An attempt at the server of a channel that was made by [`GrpcChannel::new`]. It fails at once during the pause after a failed dial.
pub(super) struct DirectAttempt<'a> {
    pub(super) connections: &'a Arc<Connections>,
    pub(super) dial_pause: &'a Mutex<Option<DialPause>>,
    pub(super) options: &'a GrpcOptions,
    pub(super) was_sent: AtomicBool,
    /// The call may be a write, which must not overtake an earlier write on a silent connection.
    pub(super) is_ordered: bool,
}

/// Makes a call: until its deadline, and as often as `options` allow. `next_server` returns the channel for each attempt, with the signal
/// that is told when its server sheds load, or `None` if there is none soon.
///
/// # Errors
/// No server has responded, or the last response was one that is retried.
pub async fn call_direct<F: Future<Output = Option<(GrpcChannel, Overload)>> + Send>(
    next_server: impl Fn() -> F + Sync,
    options: &GrpcOptions,
    budget: &Mutex<RetryBudget>,
    request: Request<Body>,
) -> Result<Response<AnswerBody>, Status> {
    let (mut parts, body) = request.into_parts();
    let span = span::begin(&mut parts, true);
    let request = GrpcRequest::new(parts, body);
    let (policy, is_repeatable) =
        ServiceConfig::policy(request.parts.uri.path(), request.is_repeatable, options.retries);
    let timeout = request.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
    let (persistence, hold, backoff) = (Persistence::Hold, HOLD, CALL_BACKOFF);
    let driver =
        Driver::new(CallRules { policy: &policy, is_repeatable, waits: false, persistence, hold, backoff, timeout });
    budget.lock().deposit();
    let call = DirectCall { next_server, options, budget, request: &request };
    let mut result = driver.run(&call).await.map_err(|error| status_of(error, policy));
    request.body.settle();
    span::end(span, &mut result);
    result
}

impl<N: Sync> DirectCall<'_, N> {
    /// Returns the result of `step`, unless the call's deadline passes first.
    async fn in_time<T>(&self, step: impl Future<Output = Result<T, Cause>>) -> Result<T, Cause> {
        match self.request.deadline {
            None => step.await,
            Some(deadline) => timeout_at(deadline, step).await.unwrap_or(Err(Cause::TimedOut(Duration::ZERO))),
        }
    }
}

impl<N: Fn() -> F + Sync, F: Future<Output = Option<(GrpcChannel, Overload)>> + Send> Picker for DirectCall<'_, N> {
    type Reply = Response<AnswerBody>;

    async fn attempt(&self, driver: &Driver<'_>) -> Result<Self::Reply, FailedAttempt> {
        let unsent = |cause: Cause| FailedAttempt { was_sent: false, ..FailedAttempt::from(cause) };
        let chosen = async {
            let (channel, overload) = (self.next_server)().await.ok_or(Cause::NoRoute(NoRoute::NoServer))?;
            Ok((channel.permit().await, channel, overload))
        };
        let (permit, channel, overload) = self.in_time(chosen).await.map_err(unsent)?;
        let attempt = channel.direct_attempt(!driver.rules.is_repeatable).ok_or(Cause::Closed).map_err(unsent)?;
        let result = self.in_time(Box::pin(self.request.attempt(attempt.connections, &attempt))).await;
        let failed =
            |cause: Cause| FailedAttempt { was_sent: attempt.was_sent.load(Relaxed), ..FailedAttempt::from(cause) };
        let mut response = attempt.record(result).map_err(failed)?;
        if let Some(cause) = error_in(&response) {
            if let Cause::Grpc(_, status) = &cause {
                overload.ended_with(status.code());
            }
            if !driver.rules.policy.is_result(&cause) {
                return Err(failed(cause));
            }
        }
        let body = response.body_mut();
        body.detach_upload();
        body.overload = Some(overload);
        body.permit = permit;
        Ok(response)
    }

    fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T {
        use_budget(&mut self.budget.lock())
    }

    fn random(&self) -> u64 {
        (self.options.random)()
    }

    fn can_send_again(&self) -> bool {
        self.request.body.is_whole()
    }
}

impl DirectAttempt<'_> {
    /// Starts or ends the pause between dials.
    pub(super) fn record<T>(&self, result: Result<T, Cause>) -> Result<T, Cause> {
        let mut pause = self.dial_pause.lock();
        match &result {
            Err(cause @ Cause::Dial(_)) => {
                *pause =
                    Some(DialPause::after(pause.take(), cause, self.options.redial, now(), (self.options.random)()));
            }
            Ok(_) => *pause = None,
            Err(_) => {}
        }
        result
    }
}

impl Progress for DirectAttempt<'_> {
    fn is_ordered(&self) -> bool {
        self.is_ordered
    }

    fn may_dial(&self) -> Result<(), Cause> {
        let pause = self.dial_pause.lock();
        pause.as_ref().filter(|pause| now() < pause.until).map_or(Ok(()), |pause| Err(pause.cause.clone()))
    }

    fn sending(&self, _: Option<&Arc<Liveness>>) -> Result<(), Cause> {
        self.was_sent.store(true, Relaxed);
        Ok(())
    }
}
